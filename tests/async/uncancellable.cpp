#include "lockstep/async/uncancellable.hpp"

#include "lockstep/async/wait_list.hpp"

#include "support/run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <stdexcept>

namespace lockstep::uncancellable_tests {
namespace {

using test::poll;
using test::start;

struct uncancellable_work : testing::Test {
  asio::io_context io;
  wait_list released{io.get_executor()};
  bool finished = false;
  bool caller_resumed = false;

  awaitable<void> work() {
    const error_code ec = co_await released.wait();
    finished = !ec;
  }
  awaitable<void> work_then_wait() {
    co_await uncancellable(work());
    caller_resumed = true;
    (void)co_await released.wait();
  }
  awaitable<void> wait_then_work() {
    (void)co_await released.wait();
    co_await uncancellable(work());
  }
};

awaitable<int> half_of(int number) {
  if (number % 2 != 0) throw std::invalid_argument("odd");
  co_return number / 2;
}

TEST_F(uncancellable_work, passes_on_its_result_or_exception) {
  EXPECT_EQ(test::run(io, uncancellable(half_of(4))), 2);
  EXPECT_THROW(test::run(io, uncancellable(half_of(3))), std::invalid_argument);
}

TEST_F(uncancellable_work, finishes_before_the_caller_notices_its_cancellation) {
  auto caller = start(io, work_then_wait());
  poll(io);
  caller.cancel();
  poll(io);
  EXPECT_FALSE(caller.done());
  released.notify_all();
  poll(io);
  EXPECT_TRUE(finished);
  EXPECT_TRUE(caller_resumed);
  EXPECT_TRUE(is_cancelled(caller.error()));
}

TEST_F(uncancellable_work, does_not_start_if_the_caller_is_already_cancelled) {
  auto caller = start(io, wait_then_work());
  poll(io);
  caller.cancel();
  poll(io);
  EXPECT_TRUE(is_cancelled(caller.error()));
  EXPECT_TRUE(released.empty());
}

}  // namespace
}  // namespace lockstep::uncancellable_tests
