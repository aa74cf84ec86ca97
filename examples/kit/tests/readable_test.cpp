#include "kit/readable.hpp"

#include <atomic>
#include <chrono>

#include <sys/ioctl.h>
#include <unistd.h>

#include <gtest/gtest.h>
#include <asio/co_spawn.hpp>
#include <asio/io_context.hpp>

namespace {
std::atomic<int> scripted_terminal = -1;
std::atomic<int> looks_until_fg = 0;
}  // namespace

// Replaces the C library's function, so that a test can put an `fg` between any two looks at one descriptor.
extern "C" pid_t tcgetpgrp(int fd) noexcept {
  if (fd >= 0 && fd == scripted_terminal) return looks_until_fg-- > 0 ? ::getpgrp() + 1 : ::getpgrp();
  pid_t owner = -1;
  return ::ioctl(fd, TIOCGPGRP, &owner) == 0 ? owner : -1;
}

namespace lockstep::examples {
namespace {

TEST(readable, notices_an_fg_between_any_two_looks_at_the_terminal) {
  int silent[2];
  ASSERT_EQ(::pipe(silent), 0);
  scripted_terminal = silent[0];
  for (int looks = 0; looks < 4; ++looks) {
    looks_until_fg = looks;
    asio::io_context io(1);
    const auto keeps_running = asio::make_work_guard(io);
    readable input(io.get_executor(), silent[0]);
    bool is_noticed = false;
    asio::co_spawn(io, input.wait_for_foreground(), [&](const std::exception_ptr& thrown) {
      is_noticed = !thrown;
      io.stop();
    });
    io.run_for(std::chrono::seconds(10));
    EXPECT_TRUE(is_noticed) << "after " << looks << " looks";
  }
  scripted_terminal = -1;
  ::close(silent[0]);
  ::close(silent[1]);
}

}  // namespace
}  // namespace lockstep::examples
