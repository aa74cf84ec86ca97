// descriptor: owns a file descriptor. While a directory is locked, the process keeps a few descriptors in reserve. A
// log briefly needs one for each new segment, and can then still write when connections have used up all others.
#pragma once

#include "lockstep/base/detail/process_wide.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstddef>
#include <mutex>
#include <utility>
#include <vector>

namespace lockstep::real::detail {

/// The process's reserve. Every file of real::env is opened and closed through it. Thread safety: full.
class descriptor_reserve {
 public:
  LOCKSTEP_PROCESS_WIDE static descriptor_reserve& of_process() {
    static auto* const instance = new descriptor_reserve;  // never destroyed: files may be closed after main()
    return *instance;
  }

  /// Reserves `count` more descriptors, as far as free ones exist, until release().
  void keep(std::size_t count);
  void release(std::size_t count) noexcept;

  /// Like open(2), but uses a reserved descriptor if no other is free.
  int open(const char* path, int flags, mode_t mode = 0) noexcept;

  /// Like close(2), but if the reserve is short, the descriptor joins it without becoming free in between.
  void close(int fd) noexcept {
    if (!missing_ || !refill(fd)) ::close(fd);
  }

 private:
  descriptor_reserve() = default;

  // Few directories create a file at the same moment, so a process with thousands of logs needs no more.
  [[nodiscard]] std::size_t target() const noexcept { return std::min<std::size_t>(wanted_, 64); }

  void close_last() noexcept;

  bool spend() noexcept;

  bool refill(int fd) noexcept;

  std::mutex mutex_;
  std::vector<int> kept_;
  std::size_t wanted_ = 0;
  int idle_ = -1;  // the reserved descriptors are duplicates of this one
  std::atomic<bool> missing_ = false;
};

/// Owns a file descriptor.
class descriptor {
 public:
  descriptor() = default;
  explicit descriptor(int fd) noexcept : fd_(fd) {}
  descriptor(descriptor&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  descriptor& operator=(descriptor&& other) noexcept;
  ~descriptor() { reset(); }

  /// Like open(2), with O_CLOEXEC.
  static descriptor open(const char* path, int flags, mode_t mode = 0) noexcept {
    return descriptor(descriptor_reserve::of_process().open(path, flags | O_CLOEXEC, mode));
  }

  [[nodiscard]] int get() const noexcept { return fd_; }
  [[nodiscard]] bool is_open() const noexcept { return fd_ >= 0; }
  void reset() noexcept {
    if (fd_ >= 0) descriptor_reserve::of_process().close(std::exchange(fd_, -1));
  }

 private:
  int fd_ = -1;
};

}  // namespace lockstep::real::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/disk_descriptors_impl.hpp"
#endif
