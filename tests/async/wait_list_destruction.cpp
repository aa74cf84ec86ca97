// A wait_list and its io_context may be destroyed in either order.
#include "lockstep/async/wait_list.hpp"

#include "wait_list_fixture.hpp"

namespace lockstep::wait_list_tests {
namespace {

// --- destruction

TEST(wait_list_end, destroying_the_list_destroys_the_coroutines_that_wait) {
  int destroyed = 0;
  asio::io_context io;
  std::optional<wait_list> list(io.get_executor());
  start(io, wait_in_marked_frame(*list, destroyed));
  start(io, wait_in_marked_frame(*list, destroyed));
  poll(io);
  list.reset();
  poll(io);
  EXPECT_EQ(destroyed, 2);
}

TEST(wait_list_end, destroying_the_list_keeps_those_that_were_notified) {
  asio::io_context io;
  numbers woken;
  std::optional<wait_list> list(io.get_executor());
  start(io, wait_and_note(*list, 1, woken));
  poll(io);
  list->notify_all();
  list.reset();
  poll(io);
  EXPECT_EQ(woken, numbers{1});
}

TEST(wait_list_end, destroying_the_list_keeps_those_that_were_cancelled) {
  asio::io_context io;
  std::optional<wait_list> list(io.get_executor());
  auto waiter = start(io, wait(*list));
  poll(io);
  waiter.cancel();
  list.reset();
  poll(io);
  EXPECT_EQ(waiter.result(), asio::error::operation_aborted);
}

TEST(wait_list_end, a_cancellation_after_the_list_is_destroyed_has_no_effect) {
  int destroyed = 0;
  asio::io_context io;
  std::optional<wait_list> list(io.get_executor());
  auto waiter = start(io, wait_in_marked_frame(*list, destroyed));
  poll(io);
  list.reset();
  waiter.cancel();
  poll(io);
  waiter.cancel();
  EXPECT_EQ(destroyed, 1);
  EXPECT_FALSE(waiter.done());
}

TEST(wait_list_end, waiters_end_with_an_io_context_that_ends_after_the_list) {
  int destroyed = 0;
  {
    asio::io_context io;
    wait_list list(io.get_executor());
    start(io, wait_in_marked_frame(list, destroyed));
    poll(io);
  }
  EXPECT_EQ(destroyed, 1);
}

TEST(wait_list_end, an_undelivered_batch_ends_with_the_io_context) {
  int destroyed = 0;
  {
    asio::io_context io;
    wait_list list(io.get_executor());
    start(io, wait_in_marked_frame(list, destroyed));
    start(io, wait_in_marked_frame(list, destroyed));
    poll(io);
    list.notify_all();
  }
  EXPECT_EQ(destroyed, 2);
}

TEST(wait_list_end, an_undelivered_cancellation_ends_with_the_io_context) {
  int destroyed = 0;
  {
    asio::io_context io;
    wait_list list(io.get_executor());
    auto waiter = start(io, wait_in_marked_frame(list, destroyed));
    poll(io);
    waiter.cancel();
  }
  EXPECT_EQ(destroyed, 1);
}

awaitable<void> wait_on_own_list(int& destroyed) {
  wait_list own(co_await this_coro::executor);
  const frame_mark mark(destroyed);
  (void)co_await own.wait();
}

TEST(wait_list_end, a_coroutine_that_waits_on_a_list_of_its_own_ends_with_the_io_context) {
  int destroyed = 0;
  {
    asio::io_context io;
    start(io, wait_on_own_list(destroyed));
    poll(io);
  }
  EXPECT_EQ(destroyed, 1);
}

awaitable<void> wait_on_shared_list(std::shared_ptr<wait_list> list, int& destroyed) {
  const frame_mark mark(destroyed);
  (void)co_await list->wait();
}

TEST(wait_list_end, coroutines_that_keep_the_list_alive_on_which_they_wait_end_with_the_io_context) {
  int destroyed = 0;
  {
    asio::io_context io;
    {
      const auto list = std::make_shared<wait_list>(io.get_executor());
      start(io, wait_on_shared_list(list, destroyed));
      start(io, wait_on_shared_list(list, destroyed));
    }
    poll(io);
  }
  EXPECT_EQ(destroyed, 2);
}

TEST(wait_list_end, the_list_may_outlive_the_io_context) {
  int destroyed = 0;
  std::optional<asio::io_context> io(std::in_place);
  const auto list = std::make_unique<wait_list>(io->get_executor());
  start(*io, wait_in_marked_frame(*list, destroyed));
  poll(*io);
  io.reset();
  EXPECT_EQ(destroyed, 1);
  EXPECT_TRUE(list->empty());
}

}  // namespace
}  // namespace lockstep::wait_list_tests
