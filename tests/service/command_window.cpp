#include "lockstep/service/detail/command_window.hpp"

#include "lockstep/env/real.hpp"

#include "leftovers.hpp"
#include "run.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <vector>

namespace lockstep::raft::command_window_test {
namespace {

using namespace std::chrono_literals;

struct raft_command_window : testing::Test {
  using window_type = detail::command_window<real::env>;

  asio::io_context io;
  real::env env{io.get_executor()};
  window_type window{env, 3};
  std::vector<int> order;

  awaitable<void> enter(int who, duration patience, std::unique_ptr<window_type::number>& held) {
    const std::uint64_t value = co_await window.enter(env.now() + patience);
    held = std::make_unique<window_type::number>(window, value);
    if (value != 0) order.push_back(who);
  }
};

// AddressSanitizer sees what the destructors touch.
TEST_F(raft_command_window, numbers_and_waits_may_be_destroyed_after_their_window) {
  lockstep::test::leftovers left;
  {
    asio::io_context own_io;
    real::env own_env(own_io.get_executor());
    auto small = std::make_unique<window_type>(own_env, 1);
    for (int i = 0; i < 2; ++i) asio::co_spawn(own_io, left.watch(small->enter(time_point::max())), asio::detached);
    lockstep::test::poll(own_io);
    const window_type::number first(*small, 1);
    EXPECT_EQ(small->queued(), 1U);
    small.reset();
    EXPECT_EQ(left.count(), 1);
  }
  EXPECT_EQ(left.count(), 0);
}

TEST_F(raft_command_window, waiters_get_their_numbers_in_fifo_order) {
  std::vector<std::unique_ptr<window_type::number>> held(9);
  std::vector<lockstep::test::started<void>> all;
  for (int i = 0; i < 8; ++i) all.push_back(lockstep::test::start(io, enter(i, 1h, held[static_cast<std::size_t>(i)])));
  lockstep::test::poll(io);
  EXPECT_EQ(order, (std::vector<int>{0, 1, 2}));
  EXPECT_EQ(window.queued(), 5U);
  held[1].reset();
  lockstep::test::poll(io);
  EXPECT_EQ(order.size(), 3U) << "the oldest keeps the window where it is";
  held[0].reset();
  // A new caller must not overtake the waiters.
  all.push_back(lockstep::test::start(io, enter(8, 1h, held[8])));
  lockstep::test::poll(io);
  EXPECT_EQ(order, (std::vector<int>{0, 1, 2, 3, 4}));
  EXPECT_EQ(held[4]->value(), 5U);
  for (std::size_t i = 2; i < held.size(); ++i) {
    held[i].reset();
    lockstep::test::poll(io);
  }
  EXPECT_EQ(order, (std::vector<int>{0, 1, 2, 3, 4, 5, 6, 7, 8}));
  for (auto& each : all) EXPECT_TRUE(each.done());
}

TEST_F(raft_command_window, a_waiter_that_gives_up_leaves_the_queue_without_a_number) {
  std::vector<std::unique_ptr<window_type::number>> held(6);
  for (std::size_t i = 0; i < 3; ++i) lockstep::test::run(io, enter(static_cast<int>(i), 1h, held[i]));
  lockstep::test::run(io, enter(3, 1ms, held[3]));
  EXPECT_EQ(held[3]->value(), 0U);
  auto cancelled = lockstep::test::start(io, enter(4, 1h, held[4]));
  auto last = lockstep::test::start(io, enter(5, 1h, held[5]));
  lockstep::test::poll(io);
  cancelled.cancel();
  lockstep::test::poll(io);
  EXPECT_EQ(cancelled.error(), asio::error::operation_aborted);
  held[0].reset();
  lockstep::test::poll(io);
  EXPECT_TRUE(last.done());
  EXPECT_EQ(held[5]->value(), 4U);
}

TEST_F(raft_command_window, a_cancelled_waiter_releases_the_number_that_it_was_assigned) {
  std::vector<std::unique_ptr<window_type::number>> held(5);
  for (std::size_t i = 0; i < 3; ++i) lockstep::test::run(io, enter(static_cast<int>(i), 1h, held[i]));
  auto cancelled = lockstep::test::start(io, enter(3, 1h, held[3]));
  lockstep::test::poll(io);
  held[0].reset();  // the waiter has its number, but has not resumed yet
  cancelled.cancel();
  lockstep::test::poll(io);
  held[3].reset();
  held[1].reset();
  held[2].reset();
  lockstep::test::run(io, enter(4, 1h, held[4]));
  EXPECT_EQ(window.acknowledged() + 1, held[4]->value()) << "nothing else is under way";
}

}  // namespace
}  // namespace lockstep::raft::command_window_test
