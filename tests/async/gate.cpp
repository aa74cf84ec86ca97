#include "lockstep/async/gate.hpp"

#include "support/run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <algorithm>
#include <array>
#include <memory>
#include <optional>
#include <vector>

namespace lockstep::gate_tests {
namespace {

using test::poll;
using test::start;

struct a_gate : testing::Test {
  asio::io_context io;
  gate entrance{io.get_executor()};
};

TEST_F(a_gate, without_holders_is_joined_at_once) {
  EXPECT_TRUE(entrance.empty());
  test::run(io, entrance.join());
}

TEST_F(a_gate, closes_once_and_still_admits_holders) {
  EXPECT_FALSE(entrance.is_closed());
  EXPECT_TRUE(entrance.close());
  EXPECT_FALSE(entrance.close());
  EXPECT_TRUE(entrance.is_closed());
  const gate::holder inside(entrance);
  EXPECT_FALSE(entrance.empty());
}

TEST_F(a_gate, join_waits_for_holders_that_leave_in_any_order) {
  std::array<std::size_t, 3> order = {0, 1, 2};
  do {
    std::array<std::optional<gate::holder>, 3> holders;
    for (auto& each : holders) each.emplace(entrance);
    auto joined = start(io, entrance.join());
    for (const std::size_t next : order) {
      poll(io);
      EXPECT_FALSE(joined.done());
      holders[next].reset();
    }
    poll(io);
    EXPECT_TRUE(joined.done());
  } while (std::next_permutation(order.begin(), order.end()));
}

TEST_F(a_gate, a_copied_holder_counts_and_a_moved_from_holder_does_not) {
  std::optional<gate::holder> first(entrance);
  std::optional<gate::holder> copy(*first);
  first.reset();
  EXPECT_FALSE(entrance.empty());
  std::optional<gate::holder> moved(std::move(*copy));
  EXPECT_TRUE(copy->owner_is_gone());
  EXPECT_FALSE(entrance.empty());
  moved.reset();
  EXPECT_TRUE(entrance.empty());
}

TEST_F(a_gate, cancellation_ends_wait_until_empty_but_not_join) {
  std::optional<gate::holder> inside(entrance);
  auto joined = start(io, entrance.join());
  auto waited = start(io, entrance.wait_until_empty());
  poll(io);
  joined.cancel();
  waited.cancel();
  poll(io);
  EXPECT_TRUE(is_cancelled(waited.result()));
  inside.emplace(entrance);  // the gate is empty for a moment, so the cancelled join has to wait again
  poll(io);
  EXPECT_FALSE(joined.done());
  inside.reset();
  poll(io);
  EXPECT_NO_THROW(joined.result());
}

awaitable<void> work_alone(gate& lock, int id, std::vector<int>& steps) {
  (void)co_await lock.wait_until_empty();
  const gate::holder inside(lock);
  steps.push_back(id);
  const auto executor = co_await this_coro::executor;
  for (int i = 0; i < 5; ++i) co_await asio::post(executor, use_awaitable);
  steps.push_back(id);
}

TEST_F(a_gate, serves_as_a_lock) {
  std::vector<int> steps;
  for (int id = 1; id <= 3; ++id) start(io, work_alone(entrance, id, steps));
  poll(io);
  EXPECT_EQ(steps, (std::vector<int>{1, 1, 2, 2, 3, 3}));
}

TEST_F(a_gate, may_be_destroyed_before_its_holders) {
  auto owned = std::make_unique<gate>(io.get_executor());
  const gate::holder first(*owned);
  const gate::holder second(*owned);
  EXPECT_FALSE(first.owner_is_gone());
  owned.reset();
  EXPECT_TRUE(first.owner_is_gone());
  EXPECT_TRUE(second.owner_is_gone());
  EXPECT_TRUE(gate::holder(first).owner_is_gone());
}

TEST_F(a_gate, abandon_detaches_the_holders) {
  const gate::holder inside(entrance);
  entrance.abandon();
  EXPECT_TRUE(inside.owner_is_gone());
  EXPECT_TRUE(entrance.empty());
}

}  // namespace
}  // namespace lockstep::gate_tests
