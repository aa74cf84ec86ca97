#include "lockstep/async/close_once.hpp"

#include "support/run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <memory>
#include <stdexcept>

namespace lockstep::close_once_tests {
namespace {

using test::poll;
using test::start;

struct store {
  explicit store(asio::io_context& io) : disk(io.get_executor()), closing(io.get_executor()) {}
  awaitable<void> close() { return closing.run(close_parts()); }
  awaitable<void> close_parts() {
    ++runs;
    (void)co_await disk.wait();
    if (fails) throw std::runtime_error("the disk has failed");
  }

  wait_list disk;
  close_once closing;
  int runs = 0;
  bool fails = false;
};

awaitable<void> close_and_destroy(std::unique_ptr<store>& it) {
  co_await it->close();
  it.reset();
}

struct closing_once : testing::Test {
  asio::io_context io;
  std::unique_ptr<store> it = std::make_unique<store>(io);
};

TEST_F(closing_once, a_second_call_waits_for_the_first_and_a_later_one_returns_at_once) {
  EXPECT_FALSE(it->closing.has_begun());
  auto first = start(io, it->close());
  auto second = start(io, it->close());
  poll(io);
  EXPECT_TRUE(it->closing.has_begun());
  EXPECT_FALSE(first.done() || second.done());
  it->disk.notify_all();
  poll(io);
  EXPECT_TRUE(first.done() && second.done());
  test::run(io, it->close());
  EXPECT_EQ(it->runs, 1);
}

TEST_F(closing_once, either_caller_may_destroy_the_object) {
  for (const bool is_first : {true, false}) {
    it = std::make_unique<store>(io);
    auto first = start(io, is_first ? close_and_destroy(it) : it->close());
    auto second = start(io, is_first ? it->close() : close_and_destroy(it));
    poll(io);
    it->disk.notify_all();
    poll(io);
    EXPECT_TRUE(first.done() && second.done());
    EXPECT_EQ(it, nullptr);
  }
}

TEST_F(closing_once, only_the_first_call_throws) {
  it->fails = true;
  auto first = start(io, it->close());
  auto second = start(io, it->close());
  poll(io);
  it->disk.notify_all();
  poll(io);
  EXPECT_THROW(first.result(), std::runtime_error);
  EXPECT_NO_THROW(second.result());
}

}  // namespace
}  // namespace lockstep::close_once_tests
