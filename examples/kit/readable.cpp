#include "kit/readable.hpp"

#include <array>
#include <cerrno>
#include <system_error>
#include <utility>

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <asio/post.hpp>

namespace lockstep::examples {

bool has_standard_input() {
  struct stat input {};
  const int flags = ::fcntl(STDIN_FILENO, F_GETFL);
  if (flags < 0 || (flags & O_ACCMODE) == O_WRONLY || ::fstat(STDIN_FILENO, &input) != 0) return false;
  constexpr unsigned memory_devices = 1;
  const bool is_null = S_ISCHR(input.st_mode) && input.st_rdev == ::makedev(memory_devices, 3);
  return !is_null;
}

readable::readable(const asio::any_io_executor& executor, int fd)
    : fd_(fd), requests_{}, ready_(executor), self_(std::make_shared<readable*>(this)) {
  if (::pipe2(requests_, O_CLOEXEC) != 0) throw std::system_error(errno, std::system_category(), "pipe");
  thread_ = std::thread([this] { watch(); });
}

readable::~readable() {
  ::close(requests_[1]);
  thread_.join();
  ::close(requests_[0]);
}

bool readable::is_in_foreground() const {
  const pid_t owner = ::tcgetpgrp(fd_);
  if (owner < 0) return errno != EIO || !was_away_;  // no terminal, none of this session, or one that is gone
  was_away_ = owner != ::getpgrp();
  return !was_away_;
}

bool readable::is_ready() const {
  pollfd input{fd_, POLLIN, 0};
  return ::poll(&input, 1, 0) == 1 && is_in_foreground();
}

void readable::watch() {
  auto wanted = request::none;
  for (;;) {
    // Asked once a turn: with two answers, an `fg` between them would be neither reported nor looked for again.
    const bool is_away = wanted != request::none && !is_in_foreground();
    if (!is_away && (wanted == request::foreground || (wanted == request::input && is_ready()))) {
      wanted = request::none;
      asio::post(ready_.get_executor(), [weak = std::weak_ptr(self_)] {
        const std::shared_ptr<readable*> self = weak.lock();
        if (!self) return;
        (*self)->asked_ = request::none;
        (*self)->wake();
      });
    }
    const int milliseconds = is_away ? 200 : -1;  // no event tells a process that it is in the foreground again
    std::array<pollfd, 2> both{{{requests_[0], POLLIN, 0}, {fd_, POLLIN, 0}}};
    (void)::poll(both.data(), wanted == request::none || is_away ? 1 : 2, milliseconds);
    if (both[0].revents != 0 && ::read(requests_[0], &wanted, 1) == 0) return;
  }
}

awaitable<void> readable::wait_for(request what) {
  if (std::exchange(asked_, what) != what) {
    if (::write(requests_[1], &what, 1) != 1) throw std::system_error(errno, std::system_category(), "pipe");
  }
  if (const std::error_code ended = co_await ready_.wait()) throw std::system_error(ended);
}

}  // namespace lockstep::examples
