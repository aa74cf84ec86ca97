// unique_fd: owns a file descriptor and closes it in its destructor.
#pragma once

#include <utility>

#include <unistd.h>

namespace lockstep::examples {

/// A negative number means that it owns none.
class unique_fd {
 public:
  explicit unique_fd(int fd = -1) noexcept : fd_(fd) {}
  unique_fd(unique_fd&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  unique_fd& operator=(unique_fd&& other) noexcept {
    std::swap(fd_, other.fd_);
    return *this;
  }
  ~unique_fd() { reset(); }
  [[nodiscard]] int get() const noexcept { return fd_; }
  /// Passes the descriptor to the caller without closing it.
  [[nodiscard]] int release() noexcept { return std::exchange(fd_, -1); }
  void reset() noexcept {
    if (const int fd = release(); fd >= 0) ::close(fd);
  }

 private:
  int fd_;
};

}  // namespace lockstep::examples
