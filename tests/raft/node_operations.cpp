// Operating a group: administrative calls, and the faults that a node reports.
#include "raft/node_group.hpp"

#include "lockstep/raft/recover.hpp"

namespace lockstep::raft::test {
namespace {

bool applied_there(const group& of, std::size_t i, const std::string& command) {
  const std::vector<std::string>& applied = of.machines[i]->applied;
  return of.nodes[i] && std::find(applied.begin(), applied.end(), command) != applied.end();
}

bool has_address(const group& of, std::size_t i, node_id whose, const std::string& where) {
  if (!of.nodes[i] || of.nodes[i]->core().members_index() > of.nodes[i]->core().commit()) return false;
  const auto& addresses = of.nodes[i]->core().members().addresses;
  const auto found = addresses.find(whose);
  return found != addresses.end() && found->second == where;
}

TEST(raft_operations, a_call_without_a_time_limit_waits_for_its_outcome) {
  group of(1);
  ASSERT_TRUE(of.goes_on(5));
  outcome done;
  error_code read, applied, changed;
  change_error why{};
  of.run_on(of.leader(), [&](sim::env& on, node_type& node) -> awaitable<void> {
    done = co_await node.propose(as_bytes("endless"), time_point::max() - on.now());
    read = co_await node.read_barrier(duration::max());
    applied = co_await node.applied(done.at.index, duration::max());
    changed = co_await node.change_address(1, "n1:7000", duration::max(), why);
  });
  EXPECT_TRUE(done.ok()) << done.error.message();
  EXPECT_FALSE(read) << read.message();
  EXPECT_FALSE(applied) << applied.message();
  EXPECT_FALSE(changed) << changed.message();
}

TEST(raft_operations, a_leader_that_stops_hands_over_before) {
  node_options options;
  options.core.election_timeout = 20s;
  group of(2, options);
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t old = of.leader();
  error_code ended;
  duration took{};
  of.run_on(old, [&](sim::env& on, node_type& node) -> awaitable<void> {
    const time_point begun = on.now();
    ended = co_await node.hand_over(10s);
    took = on.now() - begun;
  });
  EXPECT_FALSE(ended) << ended.message();
  EXPECT_LT(took, 2s);
  of.world.nodes()[old]->crash();
  const std::size_t before = of.acknowledged.size();
  EXPECT_TRUE(of.world.run_until([&] { return of.acknowledged.size() > before + 5; }, 3s))
      << "the group does not wait for it";
}

TEST(raft_operations, a_member_can_move_also_while_it_leads) {
  group of(3);
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t moved = of.leader();
  const node_id id = moved + 1;
  const std::string where = "n" + std::to_string(id) + ":7001";
  of.world.nodes()[moved]->crash();
  of.ports[moved] = 7001;
  of.start(moved);
  ASSERT_TRUE(of.goes_on(20));
  const auto lead = [id](sim::env&, node_type& node) -> awaitable<void> { (void)co_await node.transfer(id); };
  of.run_on(of.leader(), lead);
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[moved]->core().role() == role::leader; }, 30s));
  ASSERT_TRUE(of.goes_on(5));
  error_code changed;
  of.run_on(moved, [&](sim::env&, node_type& node) -> awaitable<void> {
    change_error why{};
    changed = co_await node.change_address(id, where, 10s, why);
  });
  EXPECT_FALSE(changed) << changed.message();
  for (std::size_t i = 0; i < of.size; ++i) {
    EXPECT_TRUE(of.world.run_until([&] { return has_address(of, i, id, where); }, 30s)) << i;
  }
  EXPECT_TRUE(of.nodes[moved]->core().members().voters.contains(id));
  EXPECT_TRUE(of.goes_on(20));
}

TEST(raft_operations, all_members_can_move_at_once) {
  group of(4);
  ASSERT_TRUE(of.goes_on(20));
  const std::string last = of.acknowledged.back();
  std::map<node_id, std::string> moved;
  for (std::size_t i = 0; i < of.size; ++i) {
    of.world.nodes()[i]->crash();
    of.ports[i] = 7001;
    moved[i + 1] = "n" + std::to_string(i + 1) + ":7001";
  }
  for (std::size_t i = 0; i < of.size; ++i) {
    of.run_alone(i, [&moved](sim::env& on) { return move_members(on, "/data", moved); });
  }
  for (std::size_t i = 0; i < of.size; ++i) of.start(i);
  ASSERT_TRUE(of.goes_on(20));
  for (std::size_t i = 0; i < of.size; ++i) {
    const auto knows_all = [&] {
      return applied_there(of, i, last) && std::all_of(moved.begin(), moved.end(), [&](const auto& each) {
               return has_address(of, i, each.first, each.second);
             });
    };
    EXPECT_TRUE(of.world.run_until(knows_all, 30s)) << i;
    EXPECT_TRUE(of.world.run_until([&] { return !of.world.nodes()[i]->storage.exists("/data/moved"); }, 30s)) << i;
  }
}

TEST(raft_operations, a_removed_node_learns_of_it_also_after_a_restart) {
  group of(5);
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t gone = (of.leader() + 1) % 3;
  of.world.nodes()[gone]->crash();  // so that it does not get the record
  of.run_on(of.leader(), [&](sim::env&, node_type& node) -> awaitable<void> {
    change_error why{};
    (void)co_await node.remove(gone + 1, 10s, why);
  });
  for (int start = 0; start < 2; ++start) {
    of.start(gone);
    EXPECT_TRUE(of.world.run_until([&] { return of.nodes[gone] && of.nodes[gone]->status().removed; }, 30s)) << start;
    of.world.nodes()[gone]->crash();
  }
  for (std::size_t i = 0; i < of.size; ++i) EXPECT_TRUE(i == gone || !of.nodes[i]->status().removed);

  of.start(gone);
  of.run_on(of.leader(), [&](sim::env&, node_type& node) -> awaitable<void> {
    change_error why{};
    (void)co_await node.add(gone + 1, "n" + std::to_string(gone + 1) + ":7000", 10s, why);
  });
  EXPECT_TRUE(of.world.run_until([&] { return of.nodes[gone] && !of.nodes[gone]->status().removed; }, 30s));
}

// --- space

node_options with_small_files() {
  node_options options;
  options.log.segment_bytes = 64 << 10;
  options.log.reserve_bytes = 16 << 10;
  options.log.prewrite_bytes = 0;
  return options;
}

TEST(raft_space, a_follower_that_cannot_append_reports_it_until_it_can) {
  group of(1, with_small_files());
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t full = (of.leader() + 1) % 3;
  sim::disk& disk = of.world.nodes()[full]->storage;
  disk.set_capacity(disk.used());
  of.command_bytes = 4000;
  ASSERT_TRUE(of.goes_on(50));
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[full] && !of.nodes[full]->status().trouble.empty(); }, 30s));
  EXPECT_NE(of.nodes[full]->status().trouble.find("No space left"), std::string::npos)
      << of.nodes[full]->status().trouble;
  disk.set_capacity(std::uint64_t{1} << 40);
  const std::string last = of.acknowledged.back();
  EXPECT_TRUE(of.world.run_until(
      [&] { return applied_there(of, full, last) && of.nodes[full]->status().trouble.empty(); }, 30s));
}

// Some file systems report a full disk only at the sync, and some report an exceeded quota instead.
TEST(raft_space, a_snapshot_that_does_not_fit_neither_stops_the_node_nor_leaves_files) {
  for (const int error : {ENOSPC, EDQUOT}) {
    for (const sim::op_kind kind : {sim::op_kind::pwrite, sim::op_kind::datasync}) {
      SCOPED_TRACE(std::to_string(error) + (kind == sim::op_kind::pwrite ? " at a write" : " at a sync"));
      group of(2, node_options(), 1);
      ASSERT_TRUE(of.goes_on(20));
      sim::disk& disk = of.world.nodes()[0]->storage;
      sim::fault full;
      full.kinds = {kind};
      full.path_contains = "/snapshots/";
      full.error = sim::disk_error(error);
      full.how_often = sim::times::from_then_on;
      disk.inject(full);
      error_code taken;
      const auto take = [&](sim::env&, node_type& node) -> awaitable<void> { taken = co_await node.snapshot(2s); };
      of.run_on(0, take);
      EXPECT_EQ(taken, errc::timed_out);
      ASSERT_TRUE(of.goes_on(20));
      for (const std::string& path : disk.files()) EXPECT_EQ(path.find("/snapshots/"), std::string::npos) << path;
      disk.clear_faults();
      EXPECT_TRUE(of.world.run_until([&] { return of.nodes[0]->snapshot_index() != 0; }, 5s)) << "it is still taken";
      of.run_on(0, take);
      EXPECT_FALSE(taken) << taken.message();
    }
  }
}

TEST(raft_space, a_vote_that_does_not_fit_waits_for_room) {
  group of(3);
  ASSERT_TRUE(of.goes_on(20));
  sim::fault full;
  full.kinds = {sim::op_kind::pwrite};
  full.path_contains = "/hard_state";
  full.error = sim::disk_error(ENOSPC);
  full.how_often = sim::times::from_then_on;
  for (const auto& each : of.world.nodes()) each->storage.inject(full);
  const std::size_t old = of.leader();
  of.world.nodes()[old]->pause();
  of.world.run_for(10s);
  for (const auto& each : of.world.nodes()) EXPECT_TRUE(each->running()) << each->failure_text();
  for (const auto& each : of.world.nodes()) each->storage.clear_faults();
  of.world.nodes()[old]->resume();
  EXPECT_TRUE(of.goes_on(20));
}

TEST(raft_space, snapshots_are_taken_in_proportion_to_the_state) {
  node_options options;
  options.snapshot_after_bytes = 10'000;
  group of(4, options, 1);
  of.command_bytes = 1000;
  std::size_t taken = 0;
  index_t newest = 0;
  const auto count = [&] {
    if (of.nodes[0] && std::exchange(newest, of.nodes[0]->snapshot_index()) != newest) ++taken;
    return of.acknowledged.size() >= 640;
  };
  ASSERT_TRUE(of.world.run_until(count, 300s));
  EXPECT_GE(taken, 5U);
  EXPECT_LE(taken, 8U) << "10, 20, 40 and so on to 640 commands, and not each 10";
  of.world.nodes()[0]->crash();
  const index_t before = newest;
  of.start(0);
  const std::size_t restarted_at = of.acknowledged.size();
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= restarted_at + 100; }, 300s));
  EXPECT_EQ(of.nodes[0]->snapshot_index(), before) << "after a restart its size is known";
}

TEST(raft_space, an_idle_node_whose_directory_is_removed_stops_with_the_reason) {
  group of(5);
  ASSERT_TRUE(of.goes_on(20));
  of.proposes = false;
  of.world.run_for(1s);
  for (const std::size_t lost : {(of.leader() + 1) % 3, of.leader()}) {
    sim::node& machine = *of.world.nodes()[lost];
    machine.storage.lose("/data");
    EXPECT_TRUE(of.world.run_until([&] { return !machine.running(); }, 5s));
    EXPECT_NE(machine.failure_text().find("were removed"), std::string::npos) << machine.failure_text();
  }
}

// --- time

TEST(raft_time, log_time_passes_evenly_when_calendars_jump) {
  group of(5);
  ASSERT_TRUE(of.goes_on(5));
  const auto time_of_next = [&] {
    std::uint64_t time = 0;
    of.run_on(of.leader(), [&](sim::env&, node_type& node) -> awaitable<void> {
      const outcome done = co_await node.propose(as_bytes("now"), 10s);
      node_type::log_type::read_place place;
      place.next = done.at.index;
      const record_batch batch = node.log().read(place, 1);
      time = load_le<std::uint64_t>((*batch.begin()).payload.data());
    });
    return static_cast<std::int64_t>(time) - of.world.elapsed().count();
  };
  const std::int64_t first = time_of_next();
  const auto differs_by = [&] { return std::abs(time_of_next() - first); };
  const std::int64_t second = duration(1s).count();
  of.world.nodes()[of.leader()]->clock.wall_offset = std::chrono::hours(24);
  EXPECT_LT(differs_by(), second);
  const std::size_t old = of.leader();
  for (const auto& each : of.world.nodes()) each->clock.wall_offset = std::chrono::hours(-24);
  of.world.nodes()[old]->crash();
  ASSERT_TRUE(of.goes_on(5));
  EXPECT_LT(differs_by(), second) << "another leader goes on from there";
  // A restarted node ignores its calendar. Otherwise a lease could end early.
  for (const auto& each : of.world.nodes()) {
    each->crash();
    each->clock.wall_offset = std::chrono::hours(24);
  }
  for (const auto& each : of.world.nodes()) each->start();
  ASSERT_TRUE(of.goes_on(5));
  EXPECT_LT(differs_by(), 5 * second) << "it stood still meanwhile";
}

TEST(raft_time, can_follow_the_calendar_of_a_group_that_was_stopped) {
  node_options options;
  options.log_time_follows_calendar = true;
  group of(5, options);
  ASSERT_TRUE(of.goes_on(5));
  const auto last_time = [&] {
    node_type& node = *of.nodes[of.leader()];
    node_type::log_type::read_place place;
    place.next = node.applied();
    const record_batch batch = node.log().read(place, 1);
    return load_le<std::uint64_t>((*batch.begin()).payload.data());
  };
  const std::uint64_t before = last_time();
  for (const auto& each : of.world.nodes()) each->crash();
  of.world.run_for(std::chrono::hours(1));
  for (const auto& each : of.world.nodes()) each->start();
  ASSERT_TRUE(of.goes_on(5));
  EXPECT_GT(last_time() - before, static_cast<std::uint64_t>(duration(std::chrono::minutes(59)).count()));
}

// --- a group founded again

recovery_options alone(node_id id) {
  recovery_options options;
  options.cluster = "test";
  options.id = id;
  options.directory = "/data";
  options.members = {{id, "n" + std::to_string(id) + ":7000"}};
  return options;
}

TEST(raft_recovery, one_survivor_founds_a_group_with_the_data_and_refuses_the_old_one) {
  for (const std::uint64_t snapshots : {0u, 500u}) {
    SCOPED_TRACE(std::to_string(snapshots));
    node_options options;
    options.snapshot_after_bytes = snapshots;
    options.keep_log_bytes = 1;
    options.log.segment_bytes = 8192;
    group of(6, options);
    ASSERT_TRUE(of.goes_on(200));
    const std::vector<std::string> before = of.acknowledged;
    ASSERT_TRUE(of.world.run_until([&] { return applied_there(of, 0, before.back()); }, 10s));
    const group_id old = of.nodes[0]->status().group;
    for (const auto& each : of.world.nodes()) each->crash();

    recovered made;
    of.run_alone(0, [&](sim::env& on) -> awaitable<void> { made = co_await recover_group(on, alone(1)); });
    EXPECT_NE(made.group, old);
    EXPECT_EQ(made.lacking, 0U);
    of.start(0);
    ASSERT_TRUE(of.goes_on(20)) << "without the others";
    for (const std::string& each : before) ASSERT_TRUE(applied_there(of, 0, each)) << each;
    EXPECT_EQ(of.nodes[0]->status().group, made.group);

    of.start(1);  // the lost nodes return
    of.start(2);
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[1] && !of.nodes[1]->status().refused.empty(); }, 30s));
    ASSERT_TRUE(of.goes_on(20));
    EXPECT_EQ(of.nodes[0]->core().members().voters.incoming, id_set{1});

    of.world.nodes()[1]->crash();
    of.world.nodes()[2]->crash();
    of.folders[1] = "/empty";
    of.named[1] = {};
    of.start(1);
    error_code added;
    of.run_on(0, [&](sim::env&, node_type& node) -> awaitable<void> {
      change_error why{};
      added = co_await node.add(2, "n2:7000", 10s, why);
      if (!added) added = co_await node.promote(2, 30s, why);
    });
    EXPECT_FALSE(added) << added.message();
    ASSERT_TRUE(of.goes_on(20));
    const std::string last = of.acknowledged.back();
    ASSERT_TRUE(of.world.run_until([&] { return applied_there(of, 1, last); }, 30s));
    EXPECT_EQ(of.machines[1]->applied, of.machines[0]->applied);
  }
}

TEST(raft_recovery, a_crash_meanwhile_leaves_the_old_group_or_the_new_one) {
  group of(7, node_options(), 3);
  ASSERT_TRUE(of.goes_on(50));
  const std::string last = of.acknowledged.back();
  ASSERT_TRUE(of.world.run_until([&] { return applied_there(of, 0, last); }, 10s));
  for (const auto& each : of.world.nodes()) each->crash();
  sim::node& survivor = *of.world.nodes()[0];
  std::size_t founded = 0;
  for (std::uint64_t operation = 0; founded < 3; operation += 3) {
    ASSERT_LT(operation, 1000U);
    SCOPED_TRACE(operation);
    survivor.storage.crash_at(operation);
    survivor.start([](sim::env& on) -> awaitable<void> { (void)co_await recover_group(on, alone(1)); });
    of.world.run_for(1s);
    founded += survivor.running() || survivor.failure() ? 0 : 1;
    survivor.lose_power(sim::power_cut::seeded(operation));
    of.start(0);
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[0] != nullptr; }, 10s)) << survivor.failure_text();
    const bool is_new = of.nodes[0]->core().members().voters.incoming.size() == 1;
    EXPECT_TRUE(is_new || founded == 0);
    if (is_new) {
      EXPECT_TRUE(of.world.run_until([&] { return applied_there(of, 0, last); }, 30s));
    }
    survivor.crash();
  }
}

TEST(raft_recovery, invalid_requests_are_refused) {
  group of(8);
  ASSERT_TRUE(of.goes_on(5));
  for (const auto& each : of.world.nodes()) each->crash();
  const auto refused = [&](recovery_options options) {
    std::string why;
    of.run_alone(0, [&](sim::env& on) -> awaitable<void> {
      try {
        (void)co_await recover_group(on, options);
      } catch (const system_error& error) {
        why = error.what();
      }
    });
    return why;
  };
  recovery_options others = alone(1);
  others.members = {{2, "n2:7000"}};
  EXPECT_NE(refused(others).find("not among the new members"), std::string::npos);
  EXPECT_NE(refused(alone(2)).find("belongs to node 1"), std::string::npos);
  recovery_options elsewhere = alone(1);
  elsewhere.directory = "/nowhere";
  EXPECT_NE(refused(elsewhere).find("/nowhere"), std::string::npos);
  of.start(0);
  of.start(1);
  EXPECT_TRUE(of.goes_on(5)) << "nothing has changed";
}

TEST(raft_node, a_removal_that_would_leave_no_running_majority_is_refused) {
  group of(21);
  ASSERT_TRUE(of.goes_on(5));
  const std::size_t leader = of.leader(), running = (leader + 1) % 3, down = (leader + 2) % 3;
  of.world.nodes()[down]->crash();
  ASSERT_TRUE(of.goes_on(5));
  for (const std::size_t leaving : {running, leader, down}) {
    of.run_on(leader, [&](sim::env&, node_type& node) -> awaitable<void> {
      change_error why{};
      const error_code ec = co_await node.remove(leaving + 1, 10s, why);
      EXPECT_FALSE(ec);
      EXPECT_EQ(why, leaving == down ? change_error::none : change_error::no_majority_left);
    });
    ASSERT_TRUE(of.goes_on(5));
  }
}

TEST(raft_node, after_its_leaders_process_is_killed_a_group_has_another_within_150_ms) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    group of(seed);
    ASSERT_TRUE(of.goes_on(100));
    of.world.nodes()[of.leader()]->crash();
    EXPECT_NE(of.leader(150ms), of.size) << "seed " << seed;
  }
}

}  // namespace
}  // namespace lockstep::raft::test
