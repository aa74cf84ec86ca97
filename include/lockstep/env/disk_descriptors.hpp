// descriptor: owns a file descriptor. While a directory is locked, the process keeps a few descriptors in reserve. A
// log briefly needs one for each new segment, and can then still write when connections have used up all others.
#pragma once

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
  static descriptor_reserve& of_process() {
    static auto* const instance = new descriptor_reserve;  // never destroyed: files may be closed after main()
    return *instance;
  }

  /// Reserves `count` more descriptors, as far as free ones exist, until release().
  void keep(std::size_t count) {
    const std::lock_guard lock(mutex_);
    wanted_ += count;
    if (idle_ < 0) idle_ = ::open("/", O_RDONLY | O_CLOEXEC);
    while (kept_.size() < target() && idle_ >= 0) {
      const int fd = ::fcntl(idle_, F_DUPFD_CLOEXEC, 0);
      if (fd < 0) break;
      kept_.push_back(fd);
    }
    missing_ = kept_.size() < target();
  }
  void release(std::size_t count) noexcept {
    const std::lock_guard lock(mutex_);
    wanted_ -= count;
    while (kept_.size() > target()) close_last();
    missing_ = kept_.size() < target();
  }

  /// Like open(2), but uses a reserved descriptor if no other is free.
  int open(const char* path, int flags, mode_t mode = 0) noexcept {
    for (;;) {
      const int fd = ::open(path, flags, mode);
      if (fd >= 0 || (errno != EMFILE && errno != ENFILE) || !spend()) return fd;
    }
  }

  /// Like close(2), but if the reserve is short, the descriptor joins it without becoming free in between.
  void close(int fd) noexcept {
    if (!missing_ || !refill(fd)) ::close(fd);
  }

 private:
  descriptor_reserve() = default;

  // Few directories create a file at the same moment, so a process with thousands of logs needs no more.
  [[nodiscard]] std::size_t target() const noexcept { return std::min<std::size_t>(wanted_, 64); }

  void close_last() noexcept {
    ::close(kept_.back());
    kept_.pop_back();
  }

  bool spend() noexcept {
    const int why = errno;
    const std::lock_guard lock(mutex_);
    const bool any = !kept_.empty();
    if (any) {
      close_last();
      missing_ = true;
    }
    errno = why;
    return any;
  }

  bool refill(int fd) noexcept {
    const std::lock_guard lock(mutex_);
    if (kept_.size() >= target() || idle_ < 0 || ::dup2(idle_, fd) < 0) return false;
    ::fcntl(fd, F_SETFD, FD_CLOEXEC);
    kept_.push_back(fd);  // keep() made room for it
    missing_ = kept_.size() < target();
    return true;
  }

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
  descriptor& operator=(descriptor&& other) noexcept {
    if (this != &other) {
      reset();
      fd_ = std::exchange(other.fd_, -1);
    }
    return *this;
  }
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
