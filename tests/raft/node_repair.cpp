// Nodes replace damaged records by each other's copies, without a leader and while they run.
#include "raft/node_faults.hpp"
#include "stride.hpp"

#include <gmock/gmock.h>

namespace lockstep::raft::test {
namespace {

using testing::HasSubstr;

TEST(raft_repair, three_stopped_nodes_with_different_damage_lose_nothing) {
  // A length, an index, a chain, a payload, and a range that takes several messages.
  const std::array<std::pair<std::size_t, std::size_t>, 5> kinds{{{0, 1}, {8, 1}, {24, 1}, {50, 1}, {0, 3000}}};
  for (const std::uint64_t segment_bytes : {8192U, 1U << 20}) {
    for (const auto& [from, count] : kinds) {
      SCOPED_TRACE(std::to_string(segment_bytes) + " " + std::to_string(from) + " " + std::to_string(count));
      group of(21, with_segments_of(segment_bytes));
      of.command_bytes = 100;
      ASSERT_TRUE(of.goes_on(150));
      crash_all(of);
      for (std::size_t i = 0; i < 3; ++i) damage(*of.world.nodes()[i], 20 + 40 * i, from, count);
      ASSERT_TRUE(recovers(of));
      EXPECT_TRUE(of.agrees());
    }
  }
}

TEST(raft_repair, one_intact_copy_is_enough_also_after_a_snapshot) {
  node_options options;
  options.snapshot_after_bytes = 0;
  group of(22, options);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(20));
  for (std::size_t i = 0; i < 3; ++i) {
    of.run_on(i, [](sim::env&, node_type& node) -> awaitable<void> { (void)co_await node.snapshot(5s); });
  }
  ASSERT_TRUE(of.goes_on(20));
  const index_t shared = of.nodes[0]->applied() - 5;
  crash_all(of);
  damage(*of.world.nodes()[0], shared);
  damage(*of.world.nodes()[1], shared);
  damage(*of.world.nodes()[2], 1, 40);  // the configuration, which the snapshot also has
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
  for (const node_type* each : of.nodes) EXPECT_EQ(each->status().repairs, 1U);
}

TEST(raft_repair, two_nodes_with_damaged_snapshots_and_compacted_logs_take_that_of_the_third) {
  for (const std::uint64_t byte : {10U, 300U}) {  // in the header, and in the state
    node_options options = with_segments_of(8192);
    options.snapshot_after_bytes = 0;
    options.keep_log_bytes = 0;
    options.snapshots.block_bytes = 1024;
    group of(28, options);
    of.command_bytes = 100;
    ASSERT_TRUE(of.goes_on(150));
    for (std::size_t i = 0; i < 3; ++i) {
      of.run_on(i, [](sim::env&, node_type& node) -> awaitable<void> { (void)co_await node.snapshot(5s); });
    }
    ASSERT_TRUE(of.goes_on(20));
    ASSERT_NE(of.nodes[0]->log().base().index, 0U);
    crash_all(of);
    for (std::size_t i = 0; i < 2; ++i) {
      sim::disk& disk = of.world.nodes()[i]->storage;
      for (const std::string& path : disk.files()) {
        if (path.ends_with(".snap")) disk.flip_bit(path, byte);
      }
    }
    ASSERT_TRUE(recovers(of));
    EXPECT_TRUE(of.agrees());
    EXPECT_EQ(of.nodes[0]->status().repairs + of.nodes[1]->status().repairs, 2U);
  }
}

TEST(raft_repair, a_copy_that_takes_long_on_a_slow_link_is_sent_once) {
  constexpr std::size_t bytes = 500'000;
  group of(23);
  of.command_bytes = bytes;
  ASSERT_TRUE(of.goes_on(1));
  of.command_bytes = 100;
  const index_t large = of.nodes[of.leader()]->applied();
  ASSERT_TRUE(of.goes_on(10));
  crash_all(of);
  sim::node &damaged = *of.world.nodes()[0], &source = *of.world.nodes()[1];
  damage(damaged, large);
  of.world.net().limit_bandwidth(source, damaged, bytes / 5);
  const std::uint64_t before = of.world.net().bytes_sent(source, damaged);
  of.start(0);
  of.start(1);
  ASSERT_TRUE(of.world.run_until([&] { return damaged.failure() != nullptr; }, 5s));
  of.start(0);
  ASSERT_TRUE(of.goes_on(3));
  EXPECT_LT(of.world.net().bytes_sent(source, damaged) - before, bytes * 3 / 2);
}

TEST(raft_repair, no_node_votes_if_a_record_is_damaged_on_all) {
  group of(23);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(20));
  crash_all(of);
  for (const auto& each : of.world.nodes()) damage(*each, 10);
  EXPECT_FALSE(restarting_until(of, [&] { return of.leader(1ms) != of.size; }));
  for (const node_type* each : of.nodes) EXPECT_THAT(each->status().not_ready, HasSubstr("lost records"));
}

TEST(raft_repair, a_record_that_only_the_damaged_node_had_is_left_to_the_leader) {
  group of(24);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t old = of.leader();
  for (const std::size_t step : {1U, 2U}) of.world.nodes()[(old + step) % 3]->crash();
  of.world.run_for(500ms);
  const index_t uncommitted = of.nodes[old]->log().acked().index;
  ASSERT_GT(uncommitted, of.nodes[old]->core().commit());
  of.world.nodes()[old]->crash();
  for (const std::size_t step : {1U, 2U}) of.start((old + step) % 3);
  ASSERT_TRUE(of.goes_on(20));
  damage(*of.world.nodes()[old], uncommitted);
  std::vector<std::string> warnings;
  of.like.on_damage = [&](const std::string& text) { warnings.push_back(text); };
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
  EXPECT_THAT(warnings, testing::ElementsAre("the log is repaired from the leader"));
  crash_all(of);
}

TEST(raft_repair, a_power_loss_at_any_moment_of_the_repair_loses_nothing) {
  for (int moment = 0; moment < 40; moment += int{lockstep::test::stride}) {
    SCOPED_TRACE(moment);
    node_options options;
    options.snapshot_after_bytes = 3000;
    group of(25, options);
    of.command_bytes = 100;
    ASSERT_TRUE(of.goes_on(70));
    const index_t last = of.nodes[of.leader()]->applied() - 1;
    crash_all(of);
    for (std::size_t i = 0; i < 3; ++i) damage(*of.world.nodes()[i], last - i);
    for (int starts = 0; starts < 2; ++starts) {
      for (std::size_t i = 0; i < 3; ++i) of.start(i);
      if (starts == 0) of.world.run_for(1s);
    }
    sim::disk& watched = of.world.nodes()[0]->storage;
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[0] != nullptr; }, 5s));
    const auto syncs = [&] {
      return watched.operations(sim::op_kind::datasync) + watched.operations(sim::op_kind::sync_directory);
    };
    const std::uint64_t until = syncs() + static_cast<std::uint64_t>(moment / 2);
    ASSERT_TRUE(of.world.run_until([&] { return syncs() >= until; }, 30s));
    for (const auto& each : of.world.nodes())
      each->lose_power(sim::power_cut::seeded(static_cast<std::uint64_t>(moment)));
    ASSERT_TRUE(recovers(of));
    EXPECT_TRUE(of.agrees());
  }
}

TEST(raft_repair, running_nodes_repair_their_segments_in_place) {
  std::vector<std::string> warnings;
  node_options options = with_segments_of(8192);
  options.on_damage = [&](const std::string& text) { warnings.push_back(text); };
  group of(26, options);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(150));
  of.proposes = false;
  of.world.run_for(1s);
  const term_t term = of.nodes[0]->core().term();
  std::vector<std::map<std::string, std::vector<std::byte>>> before(3);
  for (std::size_t i = 0; i < 3; ++i) {
    sim::node& machine = *of.world.nodes()[i];
    for (const std::string& path : machine.storage.files()) before[i][path] = *machine.storage.bytes(path);
    before[i].erase("/data/committed");  // it has the time
    damage(machine, 20 + 40 * i, 0, 2000);
    damage(machine, of.nodes[i]->applied() - 2 * i, 24);
  }
  of.world.run_for(10s);
  for (std::size_t i = 0; i < 3; ++i) {
    ASSERT_NE(of.nodes[i], nullptr);
    EXPECT_GE(of.nodes[i]->status().repairs, 2U);
    EXPECT_EQ(of.nodes[i]->core().term(), term);
    for (const auto& [path, bytes] : before[i]) EXPECT_TRUE(of.world.nodes()[i]->storage.bytes(path) == bytes) << path;
  }
  EXPECT_THAT(warnings, testing::Each(HasSubstr("is repaired from node")));
}

TEST(raft_repair, a_record_that_no_member_has_is_reported_once_and_covered_by_a_snapshot) {
  std::vector<std::string> warnings;
  node_options options = with_segments_of(8192);
  options.on_damage = [&](const std::string& text) { warnings.push_back(text); };
  group of(27, options, 1);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(100));
  damage(*of.world.nodes()[0], 10);
  of.world.run_for(10s);
  EXPECT_THAT(warnings, testing::ElementsAre(HasSubstr("record 10 is damaged, and no connected member has it")));
  EXPECT_EQ(of.nodes[0]->status().damaged, 10U);
  crash_all(of);
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
}

TEST(raft_repair, a_running_node_replaces_its_damaged_snapshot) {
  group of(28, with_segments_of(8192), 1);
  ASSERT_TRUE(of.goes_on(20));
  of.proposes = false;
  of.world.run_for(1s);
  of.run_on(0, [](sim::env&, node_type& node) -> awaitable<void> { (void)co_await node.snapshot(5s); });
  sim::disk& disk = of.world.nodes()[0]->storage;
  const std::string path = "/data/snapshots/" + log_files::numbered(of.nodes[0]->snapshot_index(), ".snap");
  const std::vector<std::byte> before = *disk.bytes(path);
  disk.flip_bit(path, before.size() - 60);
  of.world.run_for(10s);
  EXPECT_EQ(of.nodes[0]->status().repairs, 1U);
  EXPECT_TRUE(disk.bytes(path) == before);
}

TEST(raft_repair, compaction_and_truncation_are_no_damage) {
  node_options options = with_small_snapshots();
  options.scrub_pause = 10ms;
  options.on_damage = [](const std::string& text) { ADD_FAILURE() << text; };
  group of(29, options);
  of.command_bytes = 300;
  for (int round = 0; round < 20; ++round) {
    ASSERT_TRUE(of.goes_on(30));
    const std::size_t leader = of.leader();
    of.world.net().isolate(*of.world.nodes()[leader]);
    of.world.run_for(3s);
    of.world.net().rejoin(*of.world.nodes()[leader]);
  }
  EXPECT_TRUE(of.agrees());
}

}  // namespace
}  // namespace lockstep::raft::test
