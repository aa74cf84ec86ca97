// A task_group and its io_context may be destroyed in either order.
#include "lockstep/async/task_group.hpp"

#include "task_group_fixture.hpp"

namespace lockstep::task_group_tests {
namespace {

// --- destruction

TEST(task_group_end, destruction_without_join_cancels_the_tasks) {
  int ended = 0;
  asio::io_context io;
  wait_list told(io.get_executor());
  std::optional<task_group> group(io.get_executor());
  group->spawn(end_when_told_or_cancelled(told, ended));
  poll(io);
  group.reset();
  EXPECT_EQ(ended, 0);
  poll(io);
  EXPECT_EQ(ended, 1);
}

TEST(task_group_end, tasks_that_run_end_with_the_io_context) {
  int destroyed = 0;
  {
    asio::io_context io;
    wait_list told(io.get_executor());
    task_group group(io.get_executor());
    group.spawn(wait_in_marked_frame(told, destroyed));
    poll(io);
  }
  EXPECT_EQ(destroyed, 1);
}

TEST(task_group_end, tasks_that_have_not_begun_end_with_the_io_context) {
  const auto argument = std::make_shared<int>(1);
  int ended = 0;
  {
    asio::io_context io;
    task_group group(io.get_executor());
    group.spawn(count_copies(argument, ended));
  }
  EXPECT_EQ(argument.use_count(), 1);
  EXPECT_EQ(ended, 0);
}

awaitable<void> join_in_marked_frame(task_group& group, int& destroyed) {
  const frame_mark mark(destroyed);
  co_await group.join();
}

TEST(task_group_end, a_join_that_waits_ends_with_the_io_context) {
  int destroyed = 0;
  {
    asio::io_context io;
    wait_list told(io.get_executor());
    task_group group(io.get_executor());
    group.spawn(wait_in_marked_frame(told, destroyed));
    start(io, join_in_marked_frame(group, destroyed));
    poll(io);
  }
  EXPECT_EQ(destroyed, 2);
}

awaitable<void> own_everything(int& destroyed) {
  const auto executor = co_await this_coro::executor;
  const frame_mark mark(destroyed);
  wait_list told(executor);
  task_group group(executor);
  group.spawn(wait_in_marked_frame(told, destroyed));
  co_await group.join();
}

TEST(task_group_end, a_coroutine_that_owns_its_group_ends_with_the_io_context) {
  int destroyed = 0;
  {
    asio::io_context io;
    start(io, own_everything(destroyed));
    poll(io);
  }
  EXPECT_EQ(destroyed, 2);
}

awaitable<void> wait_for_timer(int& destroyed) {
  const frame_mark mark(destroyed);
  asio::steady_timer timer(co_await this_coro::executor, std::chrono::hours(1));
  co_await timer.async_wait(use_awaitable);
}

awaitable<void> own_task_with_timer(int& destroyed) {
  const frame_mark mark(destroyed);
  task_group group(co_await this_coro::executor);
  group.spawn(wait_for_timer(destroyed));
  co_await group.join();
}

TEST(task_group_end, a_group_that_goes_after_its_tasks_does_not_cancel_what_they_waited_for) {
  int destroyed = 0;
  {
    asio::io_context io;
    start(io, own_task_with_timer(destroyed));
    poll(io);
  }
  EXPECT_EQ(destroyed, 2);
}

TEST(task_group_end, the_group_may_outlive_the_io_context) {
  int destroyed = 0;
  std::optional<asio::io_context> io(std::in_place);
  const auto told = std::make_unique<wait_list>(io->get_executor());
  const auto group = std::make_unique<task_group>(io->get_executor());
  group->spawn(wait_in_marked_frame(*told, destroyed));
  poll(*io);
  io.reset();
  EXPECT_EQ(destroyed, 1);
}

}  // namespace
}  // namespace lockstep::task_group_tests
