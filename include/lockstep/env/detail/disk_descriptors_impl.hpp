// The function bodies of lockstep/env/disk_descriptors.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/disk_descriptors.hpp"

namespace lockstep::real::detail {

LOCKSTEP_DECL void descriptor_reserve::keep(std::size_t count) {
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

LOCKSTEP_DECL void descriptor_reserve::release(std::size_t count) noexcept {
  const std::lock_guard lock(mutex_);
  wanted_ -= count;
  while (kept_.size() > target()) close_last();
  missing_ = kept_.size() < target();
}

LOCKSTEP_DECL int descriptor_reserve::open(const char* path, int flags, mode_t mode) noexcept {
  for (;;) {
    const int fd = ::open(path, flags, mode);
    if (fd >= 0 || (errno != EMFILE && errno != ENFILE) || !spend()) return fd;
  }
}

LOCKSTEP_DECL void descriptor_reserve::close_last() noexcept {
  ::close(kept_.back());
  kept_.pop_back();
}

LOCKSTEP_DECL bool descriptor_reserve::spend() noexcept {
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

LOCKSTEP_DECL bool descriptor_reserve::refill(int fd) noexcept {
  const std::lock_guard lock(mutex_);
  if (kept_.size() >= target() || idle_ < 0 || ::dup2(idle_, fd) < 0) return false;
  ::fcntl(fd, F_SETFD, FD_CLOEXEC);
  kept_.push_back(fd);  // keep() made room for it
  missing_ = kept_.size() < target();
  return true;
}

LOCKSTEP_DECL descriptor& descriptor::operator=(descriptor&& other) noexcept {
  if (this != &other) {
    reset();
    fd_ = std::exchange(other.fd_, -1);
  }
  return *this;
}

}  // namespace lockstep::real::detail
