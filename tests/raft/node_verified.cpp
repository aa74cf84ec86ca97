// Bytes are verified before they get a new checksum, and what is unreadable, cut or missing counts as damage.
#include "lockstep/raft/recover.hpp"

#include "raft/node_faults.hpp"

#include <gmock/gmock.h>

namespace lockstep::raft::test::verified {
namespace {

using testing::HasSubstr;

struct raft_verified : testing::Test {
  node_options small() {
    node_options options = with_segments_of(16384);
    options.snapshot_after_bytes = 0;
    options.keep_log_bytes = 0;
    options.on_damage = [this](const std::string& text) { warnings += text + "\n"; };
    return options;
  }
  void SetUp() override { of.command_bytes = 100; }

  sim::node& machine(std::size_t i) { return *of.world.nodes()[i]; }
  sim::disk& disk(std::size_t i) { return machine(i).storage; }

  /// @return its path.
  std::string snapshot(std::size_t i) {
    of.run_on(i, [](sim::env&, node_type& node) -> awaitable<void> { (void)co_await node.snapshot(5s); });
    return "/data/snapshots/" + log_files::numbered(of.nodes[i]->snapshot_index(), ".snap");
  }
  void cut_at(std::size_t i, index_t index, bool leaves_zeros) {
    const record_in_file where = find_record(machine(i), index);
    std::vector<std::byte> bytes = *disk(i).bytes(where.path);
    const std::size_t size = bytes.size();
    bytes.resize(where.offset);
    if (leaves_zeros) bytes.resize(size);
    disk(i).replace(where.path, bytes);
  }
  void make_unreadable(const std::string& path, std::uint64_t byte) {
    disk(0).inject({.kinds = {sim::op_kind::pread, sim::op_kind::map},
                    .path_contains = path,
                    .how_often = sim::times::from_then_on,
                    .touching = byte});
  }

  /// Recovers node 1, or restores `backup` on its machine. @return the failure.
  std::string found_again(const std::string& backup = "") {
    recovery_options alone;
    alone.cluster = "test";
    alone.id = 1;
    alone.directory = backup.empty() ? "/data" : "/restored";
    alone.members = {{1, "n1:7000"}};
    machine(0).start([&](sim::env& on) -> awaitable<void> {
      if (backup.empty()) (void)co_await recover_group(on, alone);
      if (!backup.empty()) (void)co_await restore_group(on, backup, alone);
    });
    EXPECT_TRUE(of.world.run_until([&] { return !machine(0).running(); }, 60s));
    return machine(0).failure() ? machine(0).failure_text() : "";
  }
  void expect_refusal(const std::string& why, const std::string& backup = "") {
    const auto files = [this] {
      std::map<std::string, std::vector<std::byte>> all;
      for (const std::string& path : disk(0).files()) {
        if (!path.ends_with("LOCK") && !path.ends_with("hard_state")) all[path] = *disk(0).bytes(path);
      }
      return all;
    };
    const auto before = files();
    EXPECT_THAT(found_again(backup), HasSubstr(why));
    EXPECT_TRUE(files() == before);
  }

  std::string warnings;
  group of{31, small()};
};

TEST_F(raft_verified, recovery_and_restore_refuse_a_flipped_bit_in_a_sealed_segment) {
  ASSERT_TRUE(of.goes_on(200));
  crash_all(of);
  damage(machine(0), 20);
  expect_refusal("record 20 is damaged");
  disk(0).lose("/data/hard_state");  // the rest has the layout of a log's backup
  expect_refusal("record 20 is damaged", "/data");
  damage(machine(0), 20);  // flips it back
  EXPECT_EQ(found_again("/data"), "");
}

TEST_F(raft_verified, recovery_refuses_a_damaged_or_missing_snapshot) {
  ASSERT_TRUE(of.goes_on(200));
  const std::string path = snapshot(0);
  ASSERT_TRUE(of.goes_on(10));
  crash_all(of);
  disk(0).flip_bit(path, 1000);
  expect_refusal("is damaged");
  disk(0).lose(path);
  expect_refusal("no snapshot covers");
}

TEST_F(raft_verified, recovery_refuses_a_cut_or_missing_log) {
  ASSERT_TRUE(of.goes_on(30));
  crash_all(of);
  cut_at(0, 20, false);
  disk(0).lose("/data/log/watermark");
  expect_refusal("ends at record 19");
  disk(0).lose(find_record(machine(0), 1).path);
  expect_refusal("ends at record 0");
}

TEST_F(raft_verified, a_node_that_has_lost_its_refill_file_waits_for_a_leader) {
  ASSERT_TRUE(of.goes_on(30));
  machine(0).crash();
  damage(machine(0), 10);
  ASSERT_TRUE(recovers(of));
  machine(1).crash();
  ASSERT_TRUE(of.goes_on(10));
  crash_all(of);
  disk(0).lose("/data/refill");
  of.start(0);
  of.start(1);
  of.world.run_for(1s);
  EXPECT_THAT(machine(0).failure_text(), HasSubstr("refill is missing"));
  of.start(0);
  EXPECT_EQ(of.leader(10s), of.size);
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
}

TEST_F(raft_verified, the_loss_of_a_new_refill_file_is_noticed_although_the_old_log_looks_whole) {
  ASSERT_TRUE(of.goes_on(30));
  crash_all(of);
  cut_at(0, 20, false);
  of.start(0);
  of.world.run_for(1s);
  machine(0).lose_power(sim::power_cut::seeded(1));
  for (const std::string name : {"refill", "committed", "log/watermark"}) {
    if (disk(0).exists("/data/" + name)) disk(0).lose("/data/" + name);
  }
  of.start(0);
  of.world.run_for(1s);
  ASSERT_FALSE(machine(0).running());
  EXPECT_THAT(machine(0).failure_text(), HasSubstr("refill is missing"));
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
}

TEST_F(raft_verified, a_sole_voter_that_has_lost_its_refill_file_is_recovered_from_its_newest_log) {
  ASSERT_TRUE(of.goes_on(10));
  crash_all(of);
  ASSERT_EQ(found_again(), "");
  of.start(0);
  ASSERT_TRUE(of.goes_on(10));
  const std::string last = of.acknowledged.back();
  machine(0).crash();
  disk(0).lose("/data/refill");
  of.start(0);
  of.world.run_for(1s);
  ASSERT_THAT(machine(0).failure_text(), HasSubstr("refill is missing"));
  ASSERT_EQ(found_again(), "");
  of.start(0);
  ASSERT_TRUE(of.goes_on(1));
  EXPECT_THAT(of.machines[0]->applied, testing::Contains(last));
}

TEST_F(raft_verified, the_files_of_an_interrupted_recovery_are_never_used) {
  ASSERT_TRUE(of.goes_on(30));
  machine(0).crash();
  disk(0).inject({.kinds = {sim::op_kind::datasync}, .path_contains = "committed.1"});
  ASSERT_NE(found_again(), "");
  ASSERT_TRUE(recovers(of));
  EXPECT_EQ(warnings, "");
  machine(0).crash();
  disk(0).flip_bit("/data/log/" + log_files::segment_name(1), 6000);
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(disk(0).exists("/data/committed.2"));
  EXPECT_TRUE(of.agrees());
}

TEST_F(raft_verified, a_running_node_overwrites_an_unreadable_sector) {
  ASSERT_TRUE(of.goes_on(200));
  const std::string path = find_record(machine(0), 1).path;
  for (const std::uint64_t byte : {9000U, 3000U}) {  // in a record, and in the header's padding
    make_unreadable(path, byte);
    bool is_written = false;
    disk(0).on_operation([&](const sim::op& it) {
      is_written |=
          it.kind == sim::op_kind::pwrite && it.path == path && it.offset <= byte && it.offset + it.length > byte;
    });
    EXPECT_TRUE(of.world.run_until([&] { return is_written; }, 20s)) << byte;
    disk(0).on_operation({});
  }
}

TEST_F(raft_verified, a_running_node_replaces_an_unreadable_snapshot) {
  ASSERT_TRUE(of.goes_on(30));
  make_unreadable(snapshot(0), 1000);
  of.world.run_for(5s);
  EXPECT_THAT(warnings, HasSubstr("is repaired by a new snapshot"));
}

struct raft_unreadable : raft_verified, testing::WithParamInterface<std::pair<std::string, unsigned>> {};

TEST_P(raft_unreadable, sector_is_repaired_at_the_start) {
  ASSERT_TRUE(of.goes_on(20));
  (void)snapshot(0);
  ASSERT_TRUE(of.goes_on(130));
  crash_all(of);
  make_unreadable(GetParam().first, GetParam().second);
  ASSERT_TRUE(recovers(of)) << machine(0).failure_text();
  EXPECT_TRUE(of.agrees());
}

INSTANTIATE_TEST_SUITE_P(in, raft_unreadable,
                         testing::Values(std::pair("/log/0", 10U), std::pair("/log/0", 9000U),
                                         std::pair("/log/watermark", 0U), std::pair("/snapshots/", 10U),
                                         std::pair("/snapshots/", 1000U)));

TEST_F(raft_verified, two_nodes_take_their_lost_tails_from_the_third) {
  ASSERT_TRUE(of.goes_on(30));
  crash_all(of);
  cut_at(0, 25, true);
  cut_at(1, 20, false);
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
}

TEST_F(raft_verified, a_lost_tail_may_begin_before_the_snapshot) {
  ASSERT_TRUE(of.goes_on(30));
  for (const std::size_t i : {0U, 1U}) (void)snapshot(i);
  ASSERT_TRUE(of.goes_on(5));
  crash_all(of);
  cut_at(0, 25, true);
  cut_at(1, 20, false);
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
}

TEST_F(raft_verified, an_old_watermark_does_not_prove_where_a_log_ended) {
  ASSERT_TRUE(of.goes_on(30));
  const std::vector<std::byte> watermark = *disk(0).bytes("/data/log/watermark");
  ASSERT_TRUE(of.goes_on(5));
  machine(1).crash();
  ASSERT_TRUE(of.goes_on(10));
  crash_all(of);
  disk(0).replace("/data/log/watermark", watermark);
  disk(0).lose("/data/committed");
  cut_at(0, 25, true);
  of.start(0);
  of.start(1);
  of.world.run_for(1s);
  of.start(0);
  EXPECT_EQ(of.leader(10s), of.size) << "only node 3 has the last writes";
  of.like.core.election_timeout *= 100;  // so that another node leads
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
}

TEST_F(raft_verified, another_snapshot_is_preferred_to_a_replay_from_record_1) {
  ASSERT_TRUE(of.goes_on(20));
  const std::string path = snapshot(0);
  (void)snapshot(1);
  ASSERT_TRUE(of.goes_on(10));
  machine(0).crash();
  disk(0).flip_bit(path, 1000);
  ASSERT_TRUE(recovers(of));
  EXPECT_EQ(of.nodes[0]->snapshot_index(), of.nodes[1]->snapshot_index());
}

TEST_F(raft_verified, the_log_is_replayed_if_all_snapshots_are_damaged) {
  ASSERT_TRUE(of.goes_on(20));
  const std::array paths{snapshot(0), snapshot(1), snapshot(2)};
  crash_all(of);
  for (std::size_t i = 0; i < 3; ++i) disk(i).flip_bit(paths[i], 1000);
  ASSERT_TRUE(recovers(of));
  EXPECT_TRUE(of.agrees());
}

}  // namespace
}  // namespace lockstep::raft::test::verified
