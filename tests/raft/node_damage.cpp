// A node detects damage to its files, and the group rebuilds it before it votes again.
#include "raft/node_group.hpp"

namespace lockstep::raft::test {
namespace {

// open() verifies only the end of the log. Without a later check, two nodes could apply different records.
TEST(raft_node, a_record_that_was_damaged_in_a_full_segment_is_not_applied) {
  for (const std::string& text : {std::string(50, '.'), std::string("n2:7000")}) {  // a command; the configuration
    SCOPED_TRACE(text);
    node_options options;
    options.log.segment_bytes = 8192;
    group of(12, options);
    of.command_bytes = 100;
    ASSERT_TRUE(of.goes_on(300));
    const std::size_t victim = (of.leader() + 1) % 3;
    sim::node& target = *of.world.nodes()[victim];
    ASSERT_GT(of.nodes[victim]->log().segment_count(), 2u);
    target.crash();
    const std::string path = "/data/log/00000000000000000001.seg";
    std::vector<std::byte> bytes = *target.storage.bytes(path);
    const auto found = std::search(bytes.begin(), bytes.end(), as_bytes(text).begin(), as_bytes(text).end());
    ASSERT_NE(found, bytes.end());
    *found = std::byte{','};
    target.storage.replace(path, bytes);
    target.start();
    ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
    EXPECT_NE(target.failure_text().find("corrupt"), std::string::npos) << target.failure_text();
    target.start();
    ASSERT_TRUE(of.goes_on(20));
    ASSERT_TRUE(of.world.run_until([&] { return of.machines[victim]->applied.size() >= of.acknowledged.size(); }, 30s));
    EXPECT_TRUE(of.agrees());
  }
}

TEST(raft_node, a_leader_survives_a_failed_read_while_it_searches_a_followers_position) {
  node_options options;
  options.log.segment_bytes = 8192;
  options.log.hot_tail_bytes = 0;
  group of(12, options);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(10));
  const std::size_t first = of.leader(), lagging = (first + 1) % 3, next = (first + 2) % 3;
  of.world.nodes()[lagging]->crash();
  ASSERT_TRUE(of.goes_on(300));
  of.run_on(first, [&](sim::env&, node_type& node) -> awaitable<void> { (void)co_await node.transfer(next + 1); });
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[next]->core().role() == role::leader; }, 10s));
  sim::fault no_memory;
  no_memory.kinds = {sim::op_kind::map};
  no_memory.path_contains = "00000000000000000001.seg";
  no_memory.error = generic_error(std::errc::not_enough_memory);
  of.world.nodes()[next]->storage.inject(no_memory);
  of.start(lagging);
  EXPECT_TRUE(of.world.run_until([&] { return of.machines[lagging]->applied.size() >= 300; }, 30s));
  EXPECT_TRUE(of.world.nodes()[next]->running()) << of.world.nodes()[next]->failure_text();
}

// `victim` is one of three nodes. It has stopped because it lacks records that it acknowledged.
void is_refilled_before_it_votes(group& of, std::size_t victim, index_t acknowledged) {
  sim::node& target = *of.world.nodes()[victim];
  // While the other nodes are down, it must neither vote nor lead.
  const std::size_t other = 3 - victim - of.leader();
  of.world.nodes()[of.leader()]->crash();
  target.start();
  of.world.run_for(20s);
  ASSERT_TRUE(target.running()) << target.failure_text();
  EXPECT_GE(of.nodes[victim]->status().refill, acknowledged);
  EXPECT_NE(of.nodes[other]->core().role(), role::leader);
  for (const auto& each : of.world.nodes()) {
    if (!each->running()) each->start();
  }
  ASSERT_TRUE(of.goes_on(20));
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[victim]->status().refill == 0; }, 60s));
  ASSERT_TRUE(of.goes_on(20));
  EXPECT_TRUE(of.agrees());
}

TEST(raft_node, after_damage_it_gets_everything_from_the_others_before_it_votes) {
  group of(11, with_small_snapshots());
  ASSERT_TRUE(of.goes_on(300));
  const std::size_t victim = (of.leader() + 1) % 3;
  sim::node& target = *of.world.nodes()[victim];
  const index_t acknowledged = of.nodes[victim]->log().acked().index;
  target.crash();
  for (const std::string& path : target.storage.files()) {
    if (!path.ends_with(".seg")) continue;
    const std::vector<std::byte> bytes = *target.storage.bytes(path);
    target.storage.replace(path, bytes_view(bytes).first(bytes.size() / 4));
  }
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
  EXPECT_NE(target.failure_text().find("corrupt"), std::string::npos) << target.failure_text();
  is_refilled_before_it_votes(of, victim, acknowledged);
}

TEST(raft_node, after_damage_to_its_snapshot_it_gets_everything_from_the_others_too) {
  group of(14, with_small_snapshots());
  ASSERT_TRUE(of.goes_on(300));
  const std::size_t victim = (of.leader() + 1) % 3;
  sim::node& target = *of.world.nodes()[victim];
  ASSERT_NE(of.nodes[victim]->snapshot_index(), 0u);
  target.crash();
  for (const std::string& path : target.storage.files()) {
    if (!path.ends_with(".snap")) continue;
    const std::vector<std::byte> bytes = *target.storage.bytes(path);
    target.storage.replace(path, bytes_view(bytes).first(bytes.size() - 1));
  }
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
  EXPECT_NE(target.failure_text().find("snap"), std::string::npos) << target.failure_text();
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return target.running() && of.nodes[victim]; }, 10s)) << target.failure_text();
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[victim]->status().refill == 0; }, 60s));
  EXPECT_TRUE(of.agrees());
}

TEST(raft_node, after_its_data_was_removed_it_gets_everything_from_the_others_before_it_votes) {
  group of(12);
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t victim = (of.leader() + 1) % 3;
  sim::node& target = *of.world.nodes()[victim];
  target.crash();
  target.storage = sim::disk();
  is_refilled_before_it_votes(of, victim, 0);
}

TEST(raft_node, on_an_older_copy_of_its_data_it_is_refilled_once_its_leader_reminds_it) {
  group of(12, with_small_snapshots());
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t victim = (of.leader() + 1) % 3;
  sim::node& target = *of.world.nodes()[victim];
  for (const std::string& path : target.storage.files())
    target.storage.replace("/older" + path, *target.storage.bytes(path));
  ASSERT_TRUE(of.goes_on(20));
  const index_t acknowledged = of.nodes[of.leader()]->core().progress_of(victim + 1)->match();
  target.crash();
  of.folders[victim] = "/older/data";
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
  EXPECT_NE(target.failure_text().find("has told its leader"), std::string::npos) << target.failure_text();
  is_refilled_before_it_votes(of, victim, acknowledged);
}

// Keeps the files of a stopped node for which `keeps` is true.
template <class Keeps>
void remove_files(sim::node& of, Keeps keeps) {
  sim::disk rest;
  for (const std::string& path : of.storage.files()) {
    if (keeps(path)) rest.replace(path, *of.storage.bytes(path));
  }
  of.storage = std::move(rest);
}

TEST(raft_node, after_its_log_was_removed_it_does_not_vote_even_if_no_leader_remembers_it) {
  for (const bool has_snapshot : {false, true}) {
    for (const bool keeps_more : {false, true}) {
      SCOPED_TRACE(std::to_string(has_snapshot) + std::to_string(keeps_more));
      group of(15, has_snapshot ? with_small_snapshots() : node_options());
      ASSERT_TRUE(of.goes_on(10));
      const std::size_t leader = of.leader(), victim = (leader + 1) % 3, lagging = (leader + 2) % 3;
      of.world.nodes()[lagging]->crash();
      ASSERT_TRUE(of.goes_on(200));
      of.world.nodes()[leader]->crash();
      sim::node& target = *of.world.nodes()[victim];
      target.crash();
      remove_files(target, [&](const std::string& path) {
        return keeps_more ? !path.starts_with("/data/log/") : path == "/data/hard_state";
      });
      target.start();
      ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
      EXPECT_NE(target.failure_text().find("/data/log has no records"), std::string::npos) << target.failure_text();
      target.start();
      of.start(lagging);
      EXPECT_EQ(of.leader(20s), of.size);
      of.start(leader);
      ASSERT_TRUE(of.world.run_until([&] { return of.nodes[victim]->status().refill == 0; }, 60s));

      // It also votes after a restart, before it has heard from any leader.
      of.world.nodes()[of.leader()]->crash();
      target.crash();
      target.start();
      ASSERT_TRUE(of.goes_on(20));
      EXPECT_TRUE(of.agrees());
    }
  }
}

TEST(raft_node, a_log_that_ends_before_an_applied_record_is_damaged) {
  group of(16);
  ASSERT_TRUE(of.goes_on(10));
  const std::size_t victim = (of.leader() + 1) % 3;
  sim::node& target = *of.world.nodes()[victim];
  std::map<std::string, std::vector<std::byte>> older;
  for (const std::string& path : target.storage.files()) {
    if (path.starts_with("/data/log/")) older[path] = *target.storage.bytes(path);
  }
  ASSERT_TRUE(of.goes_on(20));
  const index_t applied = of.nodes[victim]->applied();
  target.crash();
  for (const auto& [path, bytes] : older) target.storage.replace(path, bytes);
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
  EXPECT_NE(target.failure_text().find("has applied record"), std::string::npos) << target.failure_text();
  is_refilled_before_it_votes(of, victim, applied);
}

TEST(raft_node, a_leader_sends_a_snapshot_in_place_of_a_damaged_record) {
  node_options options;
  options.log.segment_bytes = 8192;
  options.log.hot_tail_bytes = 0;
  group of(17, options);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(1));
  const std::size_t leader = of.leader(), lagging = (leader + 1) % 3;
  of.world.nodes()[lagging]->crash();
  ASSERT_TRUE(of.goes_on(300));
  sim::disk& disk = of.world.nodes()[leader]->storage;
  const std::string path = "/data/log/00000000000000000001.seg";
  std::vector<std::byte> bytes = *disk.bytes(path);
  *std::find(bytes.rbegin() + 40, bytes.rend(), std::byte{'.'}) = std::byte{','};
  disk.replace(path, bytes);
  of.start(lagging);
  ASSERT_TRUE(of.world.run_until([&] { return of.machines[lagging]->applied.size() >= 300; }, 30s));
  EXPECT_EQ(of.leader(), leader);
  EXPECT_NE(of.nodes[leader]->status().damaged, 0u);
  EXPECT_TRUE(of.agrees());
}

// The current configuration, not the founding one, decides whether another voter can supply the records.
TEST(raft_node, after_damage_the_last_configuration_decides_whether_it_can_be_rebuilt) {
  for (const bool grows : {true, false}) {
    SCOPED_TRACE(grows ? "from one to three" : "from three to one");
    group of(13, node_options(), 3);
    of.founders = grows ? 1 : 3;
    ASSERT_TRUE(of.goes_on(20));
    const std::size_t survivor = of.leader();
    of.run_on(survivor, [&](sim::env&, node_type& node) -> awaitable<void> {
      for (node_id id = 1; id <= 3; ++id) {
        if (id == survivor + 1) continue;
        change_error why{};
        error_code ec;
        if (grows) {
          ec = co_await node.add(id, "n" + std::to_string(id) + ":7000", 10s, why);
          EXPECT_FALSE(ec) << ec.message();
          ec = co_await node.promote(id, 10s, why);
        } else {
          ec = co_await node.remove(id, 10s, why);
        }
        EXPECT_FALSE(ec) << ec.message();
      }
    });
    ASSERT_TRUE(of.goes_on(20));
    sim::node& target = *of.world.nodes()[survivor];
    target.crash();
    for (const std::string& path : target.storage.files()) {
      if (!path.ends_with(".seg")) continue;
      std::vector<std::byte> bytes = *target.storage.bytes(path);
      const index_t last = of.acknowledged.size();  // the log has at least this many records; damage its second half
      std::size_t at = log_format::segment_header_bytes;
      for (index_t i = 1; i < last; ++i) at += log_codec::decode_header(bytes.data() + at)->total_bytes();
      bytes[at + log_format::record_header_bytes] ^= std::byte{1};
      target.storage.replace(path, bytes);
    }
    target.start();
    ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
    target.start();
    if (grows) {
      ASSERT_TRUE(of.goes_on(20));
      ASSERT_TRUE(of.world.run_until([&] { return target.running() && of.nodes[survivor]; }, 10s));
      ASSERT_TRUE(of.world.run_until([&] { return of.nodes[survivor]->status().refill == 0; }, 60s));
      EXPECT_TRUE(of.agrees());
    } else {
      ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
      EXPECT_NE(target.failure_text().find("corrupt"), std::string::npos) << target.failure_text();
      EXPECT_FALSE(target.storage.bytes("/data/refill"));
    }
  }
}

// Damage below a snapshot must not look like a crash during an installation. After such a crash the log ends before
// the snapshot, and open() resets it to begin there.
TEST(raft_node, damage_below_a_snapshot_is_reported_after_a_power_loss_too) {
  node_options options;
  options.snapshot_after_bytes = 20000;
  group of(11, options);
  of.command_bytes = 100;
  ASSERT_TRUE(of.goes_on(300));
  const std::size_t victim = (of.leader() + 1) % 3;
  sim::node& target = *of.world.nodes()[victim];
  ASSERT_GT(of.nodes[victim]->snapshot_index(), 100u);
  ASSERT_EQ(of.nodes[victim]->log().segment_count(), 1u) << "a sealed segment is held to what follows it";
  const index_t acknowledged = of.nodes[victim]->log().acked().index;
  ASSERT_GT(acknowledged, of.nodes[victim]->snapshot_index());
  target.lose_power({});
  const std::string path = "/data/log/00000000000000000001.seg";
  std::vector<std::byte> bytes = *target.storage.bytes(path);
  bytes[log_format::segment_header_bytes + 5000] ^= std::byte{1};
  target.storage.replace(path, bytes);
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 10s));
  EXPECT_NE(target.failure_text().find("corrupt"), std::string::npos) << target.failure_text();
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return target.running() && of.nodes[victim]; }, 10s));
  EXPECT_GE(of.nodes[victim]->status().refill, of.nodes[victim]->snapshot_index());
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[victim]->status().refill == 0; }, 60s));
  ASSERT_TRUE(of.goes_on(20));
  EXPECT_TRUE(of.agrees());
}

}  // namespace
}  // namespace lockstep::raft::test
