// A node says when it cannot keep up, and does not hold up its callers or its group.
#include "raft/node_group.hpp"

#include "lockstep/raft/heal.hpp"

#include <gmock/gmock.h>

namespace lockstep::raft::test {
namespace {

using testing::HasSubstr;

void stall(group& of, std::size_t i, duration how_long) {
  of.world.nodes()[i]->disk_time.stalled_until = of.world.elapsed() + how_long;
}

TEST(raft_node_health, a_follower_with_a_stalled_disk_is_not_ready_until_the_disk_works) {
  group of(3);
  ASSERT_TRUE(of.goes_on(10));
  const std::size_t slow = (of.leader() + 1) % 3;
  of.world.run_for(1s);
  for (const node_type* each : of.nodes) EXPECT_EQ(each->status().not_ready, "");
  stall(of, slow, 5s);
  of.world.run_for(1s);
  EXPECT_EQ(of.nodes[slow]->status().not_ready, "");
  of.world.run_for(2s);
  EXPECT_THAT(of.nodes[slow]->status().not_ready, HasSubstr("disk"));
  of.world.run_for(3s);
  EXPECT_EQ(of.nodes[slow]->status().not_ready, "");
}

TEST(raft_node_health, the_first_write_after_a_pause_is_no_stall) {
  group of(3);
  ASSERT_TRUE(of.goes_on(10));
  of.proposes = false;
  of.world.run_for(30s);
  of.proposes = true;
  const auto any_stalled = [&] { return std::ranges::any_of(of.nodes, [](auto* each) { return each->is_stalled(); }); };
  EXPECT_FALSE(of.world.run_until(any_stalled, 1s));
}

TEST(raft_node_health, a_leader_with_a_stalled_disk_hands_over_and_its_calls_keep_their_limits) {
  group of(3);
  ASSERT_TRUE(of.goes_on(10));
  const std::size_t slow = of.leader();
  stall(of, slow, 60s);
  of.world.run_for(2500ms);
  EXPECT_NE(of.leader(1ms), slow);
  EXPECT_TRUE(of.goes_on(10));
  of.run_on(slow, [&](sim::env& on, node_type& node) -> awaitable<void> {  // it waits for its new term to be durable
    const time_point begun = on.now();
    const outcome done = co_await node.propose(as_bytes("1"), 100ms);
    const error_code read = co_await node.read_barrier(100ms);
    EXPECT_EQ(done.error, errc::overloaded);
    EXPECT_EQ(read, errc::timed_out);
    EXPECT_LT(on.now() - begun, 300ms);
  });
}

TEST(raft_node_health, a_leader_hands_over_only_if_its_disk_is_much_slower_than_the_quorums) {
  for (const std::size_t slow_disks : {1U, 2U, 3U}) {
    group of(3);
    ASSERT_TRUE(of.goes_on(10));
    const std::size_t leader = of.leader();
    for (std::size_t i = 0; i < slow_disks; ++i) of.world.nodes()[(leader + i) % 3]->disk_time.extra = 200ms;
    of.world.run_for(10s);
    EXPECT_EQ(of.leader() != leader, slow_disks == 1) << slow_disks;
  }
}

TEST(raft_node_health, a_leader_stays_if_all_disks_stall) {
  group of(3);
  ASSERT_TRUE(of.goes_on(10));
  const std::size_t leader = of.leader();
  const term_t term = of.nodes[leader]->core().term();
  for (std::size_t i = 0; i < of.size; ++i) stall(of, i, 5s);
  of.world.run_for(5s);
  ASSERT_TRUE(of.goes_on(10));
  EXPECT_EQ(of.nodes[leader]->core().term(), term);
}

TEST(raft_node_health, a_restarted_follower_is_not_ready_while_it_catches_up) {
  for (const std::uint64_t snapshot_after : {std::uint64_t{1} << 30, std::uint64_t{4096}}) {
    node_options options;
    options.max_batch_bytes = 1024;
    options.snapshot_after_bytes = options.keep_log_bytes = snapshot_after;
    options.log.segment_bytes = 8192;
    group of(3, options);
    of.command_bytes = 100;
    ASSERT_TRUE(of.goes_on(10));
    const std::size_t leader = of.leader(), late = (leader + 1) % 3;
    of.world.nodes()[late]->crash();
    ASSERT_TRUE(of.goes_on(300));
    const index_t committed = of.nodes[leader]->core().commit();
    of.start(late);
    const auto lags = [&] { return of.nodes[late] && of.nodes[late]->status().not_ready.ends_with("has committed"); };
    ASSERT_TRUE(of.world.run_until(lags, 10s));
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[late]->log().acked().index > committed / 3 * 2; }, 10s));
    EXPECT_TRUE(of.nodes[late]->log().acked().index >= committed || lags());
    EXPECT_TRUE(of.world.run_until([&] { return of.nodes[late]->status().not_ready.empty(); }, 10s));
  }
}

TEST(raft_node_health, two_members_that_have_moved_find_each_other_by_their_options) {
  group of(3);
  ASSERT_TRUE(of.goes_on(10));
  for (const auto& each : of.world.nodes()) each->crash();
  for (const std::size_t i : {1U, 2U}) {
    of.ports[i] = 7001;
    of.named[i] = {{1, "n1:7000"}, {2, "n2:7001"}, {3, "n3:7001"}};
    of.start(i);
  }
  EXPECT_TRUE(of.goes_on(10));
}

TEST(raft_heal, starts_over_three_times_and_warns_in_one_line) {
  int starts = 0;
  std::vector<std::string> warnings;
  const std::function<awaitable<void>()> start = [&]() -> awaitable<void> {
    ++starts;
    throw refill_begun(system_error(errc::corrupt, "a\nb"));
    co_return;
  };
  sim::world world(1);
  sim::node& machine = world.add_node("n");
  machine.start([&](sim::env&) { return heal(start, [&](const std::string& it) { warnings.push_back(it); }); });
  ASSERT_TRUE(world.run_until([&] { return !machine.running(); }, 1s));
  EXPECT_EQ(starts, 4);
  EXPECT_THAT(warnings, testing::AllOf(testing::SizeIs(3), testing::Each(testing::StartsWith("a?b"))));
  EXPECT_NE(machine.failure(), nullptr);
}

}  // namespace
}  // namespace lockstep::raft::test
