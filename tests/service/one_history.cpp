// Empty, removed and new members, and the log time that they continue with.
#include "group.hpp"

#include "lockstep/raft/recover.hpp"

namespace lockstep::raft::test::one_history {
namespace {

struct add {
  std::int64_t amount = 0;
  std::string filler{};
};
struct show {};
struct moment {
  std::int64_t total = 0;
  log_time time{};
};

// Version 1 counts in cents, and version 2 in tenths of them. Neither keeps the code of version 0, which had a bonus.
template <unsigned Version>
struct till {
  static constexpr unsigned version = Version;
  using change = std::int64_t;
  std::int64_t total = 0;

  moment apply(const add& it, const context& now, publisher<change>& out) {
    total += it.amount * (Version == 0 ? 2 : 1);
    out.publish(total);
    return {total, now.time};
  }
  [[nodiscard]] std::int64_t read(const show&) const { return total; }
  void upgraded(unsigned from, const context&) {
    total *= (from < 1 ? 100 : 1) * (Version == 2 ? std::int64_t{10} : 1);
  }
};
template <unsigned Version>
using tills = service<till<Version>, add, show>;

class service_history : public service_fixture {
 protected:
  struct running {
    const basic_node_base<sim::env>* node;
  };

  static cluster listing(const id_set& ids) {
    cluster made("bank", {});
    for (const node_id id : ids) made.members[id] = "bank" + std::to_string(id) + ":7101";
    return made;
  }
  sim::node& machine(node_id id) const { return id == 4 ? spare_ : group.member(id); }

  /// Starts or restarts these nodes. Without founders they join.
  template <unsigned Version = 0>
  void launch(const id_set& ids, const id_set& founders = {}) {
    for (const node_id id : ids) {
      if (machine(id).running()) machine(id).crash();
      run.run(machine(id),
              [this, id, founders](sim::env& on) { return program<Version>::live(on, *this, id, founders); });
    }
  }
  void found() {
    launch({1, 2, 3}, {1, 2, 3});
    (void)write(0);
    lead(1);
  }
  void crash(const id_set& ids) const {
    for (const node_id id : ids) machine(id).crash();
  }
  void wipe(node_id id) const {
    crash({id});
    machine(id).storage.lose("/data");
  }
  void recover(node_id id, const id_set& voters) {
    recovery_options options;
    options.cluster = "bank";
    options.id = id;
    options.directory = "/data";
    options.members = listing(voters).members;
    machine(id).crash();
    machine(id).on_end = nullptr;
    machine(id).start([options](sim::env& on) { return run_recovery(on, options); });
    wait_until([&] { return !machine(id).running(); });
  }

  node_status status(node_id id) { return nodes_[id].expired() ? node_status() : nodes_[id].lock()->node->status(); }
  bool any_leads_soon(const id_set& ids) {
    const auto leads = [this](node_id id) { return status(id).core.role == role::leader; };
    return run.in().run_until([&] { return std::any_of(ids.begin(), ids.end(), leads); }, 8s);
  }
  void lead(node_id id) {
    wait_until([&] { return status(id).core.leader != 0 && status(id).not_ready.empty(); });
    ASSERT_TRUE(get(client.untyped().transfer(id, 10s)).ok());
    ASSERT_TRUE(any_leads_soon({id}));
    wait_until([&] { return status(id).applied == status(id).core.last; });
  }
  group_answer ask(change_type how, node_id id) {
    const change one{how, id, how == change_type::add_learner ? listing({id}).members.at(id) : ""};
    return get(client.untyped().change(one, 10s));
  }
  void admit(node_id id) {
    EXPECT_EQ(ask(change_type::add_learner, id).error, error_code());
    EXPECT_EQ(ask(change_type::add_voter, id).error, error_code());
  }
  moment write(std::int64_t amount, std::size_t bytes = 0) {
    return get(client.apply(add{amount, std::string(bytes, 'x')}, 30s));
  }
  /// Log time less real time, in seconds.
  double offset() {
    const log_time time = write(0).time;
    return std::chrono::duration<double>(time.time_since_epoch() - run.in().elapsed()).count();
  }
  template <unsigned Version>
  void upgrade_all() {
    const index_t before = status(1).core.last;
    launch<Version>({1, 2, 3});
    for (const node_id id : {1U, 2U, 3U}) wait_until([&] { return status(id).snapshot > before; });
  }

  tills<0>::client<sim::env> client = client_of<tills<0>>();
  std::int64_t skew_of_3 = 0;
  std::map<node_id, std::weak_ptr<int>> working;  // valid during while_leading() work

 private:
  template <unsigned Version>
  struct program {
    static awaitable<void> live(sim::env& on, service_history& in, node_id id, id_set founders) {
      till<Version> state;
      state.total = id == 3 ? in.skew_of_3 : 0;
      node_options options;
      options.checks.stops_without_majority = false;
      auto opening = founders.empty() ? tills<Version>::open_to_join(on, listing({id}), id, state, "/data", options)
                                      : tills<Version>::open(on, listing(founders), id, state, "/data", options);
      const auto self = co_await std::move(opening);
      const auto shown = std::make_shared<running>(running{&self->untyped().node()});
      in.nodes_[id] = shown;
      self->while_leading([&] { return work(on, in.working[id]); });
      co_await self->run();
    }
  };
  static awaitable<void> work(sim::env& on, std::weak_ptr<int>& shown) {
    const auto token = std::make_shared<int>();
    shown = token;
    co_await sleep_for(on, 1h);
  }
  static awaitable<void> run_recovery(sim::env& on, recovery_options options) {
    (void)co_await recover_group(on, options);
  }

  sim::node& spare_ = run.in().add_node("bank4");
  std::map<node_id, std::weak_ptr<running>> nodes_;
};

// --- empty and removed nodes

TEST_F(service_history, an_empty_node_does_not_elect_one_that_has_missed_its_removal) {
  found();
  crash({3});
  ASSERT_TRUE(ask(change_type::remove, 3).ok());
  crash({1});
  wipe(2);
  launch({2, 3});
  EXPECT_FALSE(any_leads_soon({2, 3}));
}

TEST_F(service_history, an_emptied_founder_does_not_elect_a_member_that_lags) {
  found();
  crash({3});
  (void)write(5);
  crash({1});
  wipe(2);
  launch({2, 3}, {1, 2, 3});
  EXPECT_FALSE(any_leads_soon({2, 3}));
  launch({1});
  EXPECT_EQ(write(0).total, 10);
  lead(2);
}

TEST_F(service_history, a_removed_node_remembers_that_until_it_is_added_again) {
  found();
  crash({3});
  ASSERT_TRUE(ask(change_type::remove, 3).ok());
  launch({3});
  wait_until([&] { return machine(3).storage.exists("/data/removed"); });
  crash({1, 2});
  launch({3});
  EXPECT_FALSE(run.in().run_until([&] { return status(3).core.role != role::follower; }, 5s));
  EXPECT_TRUE(status(3).removed);
  launch({1, 2});
  (void)write(0);
  admit(3);
  lead(3);
}

TEST_F(service_history, a_half_filled_learner_does_not_take_an_old_configuration_for_its_own) {
  launch({1}, {1});
  for (int i = 0; i < 10; ++i) (void)write(1, 100'000);
  launch({2});
  admit(2);
  lead(2);
  ASSERT_TRUE(ask(change_type::remove, 1).ok());
  wipe(1);
  ASSERT_TRUE(ask(change_type::add_learner, 1).ok());
  launch({1});
  wait_until([&] { return status(1).durable != 0; });
  run.in().net().isolate(machine(1));
  launch({1});
  EXPECT_FALSE(any_leads_soon({1}));
  EXPECT_EQ(status(1).core.members.voters.incoming, id_set{1});
}

TEST_F(service_history, the_first_founder_is_repaired_although_the_rest_of_its_log_names_no_other_voter) {
  launch({1}, {1});
  (void)write(5, 2000);
  launch({2, 3});
  admit(2);
  admit(3);
  crash({1});
  const std::string segment = "/data/log/" + log_files::segment_name(1);
  std::vector<std::byte> bytes = *machine(1).storage.bytes(segment);
  bytes.resize(log_format::segment_header_bytes + 1000);
  machine(1).storage.replace(segment, bytes);
  launch({1});
  lead(1);
  EXPECT_EQ(write(0).total, 10);
}

TEST_F(service_history, markers_outlast_a_power_loss_and_an_older_directory_gets_them) {
  sim::disk& disk = machine(1).storage;
  launch<1>({1}, {1});
  (void)write(5);
  launch<1>({2});
  admit(2);
  ASSERT_TRUE(get(client.untyped().snapshot(10s)).ok());
  for (std::uint64_t seed = 1; seed <= 8; ++seed) {
    (void)write(0);
    machine(1).lose_power(sim::power_cut::seeded(seed));
    for (const char* path : {"/data/grown", "/data/upgraded"}) {
      ASSERT_TRUE(disk.exists(path)) << path;
      disk.lose(path);
    }
    launch<1>({1}, {1});
  }
}

TEST_F(service_history, a_disk_that_is_too_full_for_a_new_file_only_delays_a_marker) {
  sim::disk& disk = machine(1).storage;
  launch({1}, {1});
  (void)write(5);
  disk.inject(
      {.path_contains = "/data/grown", .error = sim::disk_error(ENOSPC), .how_often = sim::times::from_then_on});
  launch({2});
  admit(2);
  const auto has_marker = [&disk] { return disk.exists("/data/grown"); };
  ASSERT_FALSE(run.in().run_until(has_marker, 3s));
  EXPECT_EQ(write(0).total, 10);
  disk.clear_faults();
  EXPECT_TRUE(run.in().run_until(has_marker, 3s));
}

TEST_F(service_history, empty_founders_wait_for_a_recovered_group_to_add_them) {
  found();
  (void)write(5);
  wipe(2);
  wipe(3);
  recover(1, {1});
  launch({1, 2, 3}, {1, 2, 3});
  EXPECT_FALSE(any_leads_soon({2, 3}));
  EXPECT_THAT(status(2).not_ready, HasSubstr("has met an existing group"));
  crash({1});
  launch({2, 3}, {1, 2, 3});
  EXPECT_FALSE(any_leads_soon({2, 3}));
  launch({1});
  (void)write(0);
  admit(2);
  lead(2);
  EXPECT_EQ(write(0).total, 10);
}

TEST_F(service_history, a_recovery_with_several_voters_gives_them_their_votes) {
  found();
  (void)write(5);
  wipe(2);
  wipe(3);
  recover(1, {1, 2, 3});
  recover(1, {});  // a repetition keeps them
  launch({1, 2, 3});
  wait_until([&] { return !machine(1).storage.exists("/data/promoting"); });
  for (const node_id id : {2U, 3U}) wait_until([&] { return status(id).not_ready.empty(); });
  crash({1});
  ASSERT_TRUE(any_leads_soon({2, 3}));
  EXPECT_EQ(write(0).total, 10);
}

TEST_F(service_history, a_client_does_not_return_to_the_group_before_a_recovery) {
  found();
  crash({2, 3});
  recover(1, {1});
  launch({1});
  (void)write(5);
  crash({1});
  launch({2, 3});
  ASSERT_TRUE(any_leads_soon({2, 3}));
  (void)failure_of(client.apply(add(), 5s));
  launch({1});
  EXPECT_EQ(write(0).total, 10);
}

TEST_F(service_history, a_watch_in_a_recovered_group_trusts_only_an_index_that_was_read_there) {
  found();
  const index_t old_index = get(client.read_at(one_history::show())).index;
  crash({2, 3});
  recover(1, {1});
  launch({1});
  auto fresh = client.watch("", get(client.read_at(one_history::show())).index);
  auto stale = client.watch("", old_index);
  (void)write(5);
  EXPECT_EQ(get(fresh.next()).change, 10);
  EXPECT_EQ(get(stale.next()).change, std::nullopt);
}

TEST_F(service_history, a_deposed_leader_ends_its_work_although_its_disk_stalls) {
  found();
  wait_until([&] { return !working[1].expired(); });
  machine(1).disk_time.stalled_until = run.in().elapsed() + 30s;
  lead(2);
  EXPECT_TRUE(run.in().run_until([&] { return working[1].expired(); }, 20ms));
}

// --- divergence

TEST_F(service_history, a_diverged_member_neither_starts_again_nor_is_recovered) {
  skew_of_3 = 1;
  found();
  EXPECT_THAT(stop_of(3), HasSubstr("minority"));
  machine(3).lose_power({});
  crash({1, 2});
  stops.clear();
  EXPECT_THAT(stop_of(3, 2s), HasSubstr("/data/diverged"));
  recover(3, {3});
  EXPECT_THAT(machine(3).failure_text(), HasSubstr("/data/diverged"));
}

TEST_F(service_history, a_disputed_state_gives_no_backup) {
  skew_of_3 = 1;
  launch({1, 3}, {1, 2, 3});
  (void)write(0);
  EXPECT_THROW(get(client.untyped().back_up("/backup", 3s)), system_error);
}

// --- upgrades

TEST_F(service_history, a_new_member_does_not_replay_the_records_before_an_upgrade) {
  found();
  (void)write(5);
  for (const node_id id : {1U, 2U, 3U}) {
    lead(id);
    ASSERT_TRUE(get(client.untyped().snapshot(10s)).ok());
  }
  upgrade_all<1>();
  launch<1>({4});
  admit(4);
  lead(4);
  EXPECT_EQ(write(0).total, 1000);
}

TEST_F(service_history, a_node_that_is_added_again_does_not_replay_an_upgrade_that_it_has_missed) {
  found();
  launch({4});
  admit(4);
  ASSERT_TRUE(ask(change_type::remove, 4).ok());
  crash({4});
  (void)write(5);
  for (const node_id id : {1U, 2U, 3U}) {
    lead(id);
    ASSERT_TRUE(get(client.untyped().snapshot(10s)).ok());
  }
  upgrade_all<1>();
  launch<1>({4});
  admit(4);
  lead(4);
  EXPECT_EQ(write(0).total, 1000);
}

TEST_F(service_history, a_later_release_does_not_repeat_a_migration) {
  found();
  (void)write(5);
  upgrade_all<1>();
  const std::int64_t cents = write(0).total;
  upgrade_all<2>();
  EXPECT_EQ(write(0).total, 10 * cents);
}

TEST_F(service_history, a_member_that_has_lost_its_snapshot_does_not_replay_an_upgrade) {
  found();
  (void)write(5);
  upgrade_all<1>();
  const std::int64_t cents = write(0).total;
  lead(3);
  crash({3});
  machine(3).storage.lose("/data/snapshots");
  recover(3, {3});
  EXPECT_THAT(machine(3).failure_text(), HasSubstr("/data has lost its snapshot"));
  launch<1>({3});
  wait_until([&] { return status(3).snapshot != 0; });
  EXPECT_THAT(stops["bank3"], HasSubstr("/data has lost its snapshot"));
  lead(3);
  EXPECT_EQ(write(0).total, cents);
}

TEST_F(service_history, a_leader_sends_a_snapshot_in_place_of_records_that_it_cannot_read) {
  found();
  crash({3});
  for (int i = 0; i < 20; ++i) (void)write(1, 1000);
  ASSERT_TRUE(get(client.untyped().snapshot(10s)).ok());
  launch({1});  // so that it has no record in memory
  lead(1);
  machine(1).storage.inject({.kinds = {sim::op_kind::pread, sim::op_kind::map},
                             .path_contains = log_files::segment_name(1),
                             .how_often = sim::times::from_then_on,
                             .touching = 15'000});
  launch({3});
  EXPECT_TRUE(run.in().run_until([&] { return status(3).snapshot != 0; }, 5s));
  EXPECT_EQ(status(1).core.role, role::leader);
}

TEST_F(service_history, a_full_disk_only_delays_the_snapshot_of_an_upgrade) {
  found();
  machine(3).storage.on_operation([&disk = machine(3).storage](const sim::op& it) {
    disk.set_capacity(it.path.starts_with("/data/snapshots/") ? 0 : UINT64_MAX);
  });
  launch<1>({1, 2, 3});
  wait_until([&] { return status(1).snapshot != 0 && status(3).applied >= status(1).snapshot; });
  const auto has_snapshot = [&] { return status(3).snapshot != 0; };
  ASSERT_FALSE(run.in().run_until(has_snapshot, 3s));
  machine(3).storage.on_operation({});
  machine(3).storage.set_capacity(UINT64_MAX);
  EXPECT_TRUE(run.in().run_until(has_snapshot, 3s));
}

TEST_F(service_history, a_member_without_its_snapshot_waits_however_long_the_others_are_down) {
  found();
  (void)write(5);
  upgrade_all<1>();
  lead(3);
  wait_until([&] { return machine(3).storage.exists("/data/upgraded"); });
  crash({1, 2, 3});
  machine(3).storage.lose("/data/snapshots");
  launch<1>({3});
  const auto has_records = [&] { return status(3).core.last > 1; };
  EXPECT_FALSE(run.in().run_until(has_records, 30s));
  crash({3});
  machine(3).storage.lose("/data/upgraded");  // the operator allows the replay
  launch<1>({3});
  EXPECT_TRUE(run.in().run_until(has_records, 30s));
}

TEST_F(service_history, a_running_member_replaces_a_vanished_snapshot_when_it_needs_one) {
  sim::disk& disk = machine(1).storage;
  const auto lose_snapshots = [&disk] {
    std::vector<std::string> paths = disk.files();
    std::erase_if(paths, [](const std::string& it) { return !it.ends_with(".snap"); });
    for (const std::string& each : paths) disk.lose(each);
    return paths.size();
  };
  launch({1}, {1});
  for (const bool writes : {true, true, false}) {
    if (writes) (void)write(5);
    ASSERT_TRUE(get(client.untyped().snapshot(2s)).ok());
    ASSERT_EQ(lose_snapshots(), 1U);
  }
  get(client.untyped().back_up("/backup", 2s));
  ASSERT_EQ(lose_snapshots(), 1U);
  launch({2});
  admit(2);
  EXPECT_LT(run.in().elapsed(), node_options().scrub_pause / 2);
  EXPECT_THAT(stops, testing::IsEmpty());
}

TEST_F(service_history, a_snapshot_that_cannot_be_opened_is_not_confirmed) {
  launch({1}, {1});
  (void)write(5);
  ASSERT_TRUE(get(client.untyped().snapshot(2s)).ok());
  machine(1).storage.inject({.path_contains = ".snap", .error = sim::disk_error(EACCES)});
  EXPECT_THAT(get(client.untyped().snapshot(2s)).text, HasSubstr("Permission denied"));
  EXPECT_TRUE(get(client.untyped().snapshot(2s)).ok());
  EXPECT_THAT(stops, testing::IsEmpty());
}

TEST_F(service_history, a_recovery_reads_the_old_files_of_a_survivor_that_has_begun_a_repair) {
  found();
  (void)write(5);
  upgrade_all<1>();
  lead(3);
  const auto total = write(0).total;
  wait_until([&] { return machine(3).storage.exists("/data/upgraded"); });
  crash({1, 2, 3});
  machine(3).storage.lose("/data/snapshots");
  launch<1>({3});
  wait_until([&] { return status(3).refill != 0; });
  recover(3, {3});
  EXPECT_THAT(machine(3).failure_text(), HasSubstr("/data has lost its snapshot"));
  machine(3).storage.lose("/data/upgraded");
  recover(3, {3});
  launch<1>({3});
  EXPECT_EQ(write(0).total, total);
}

TEST_F(service_history, a_lost_snapshot_is_not_replaced_by_that_of_a_removed_node) {
  found();
  ASSERT_TRUE(get(client.untyped().snapshot(10s)).ok());
  launch({4});
  admit(4);
  crash({4});
  ASSERT_TRUE(ask(change_type::remove, 4).ok());
  (void)write(5);
  for (const node_id id : {1U, 2U, 3U}) {
    lead(id);
    ASSERT_TRUE(get(client.untyped().snapshot(10s)).ok());
  }
  upgrade_all<1>();
  lead(3);
  crash({1, 2, 3});
  machine(3).storage.lose("/data/snapshots");
  launch<1>({3, 4});
  EXPECT_FALSE(run.in().run_until([&] { return status(3).snapshot != 0; }, 5s));
  launch<1>({1, 2});
  lead(3);
  EXPECT_EQ(write(0).total, 1000);
}

TEST_F(service_history, a_learner_that_cannot_apply_gets_no_vote_and_its_reason_is_passed_on) {
  found();
  upgrade_all<1>();
  launch<0>({4});
  ASSERT_TRUE(ask(change_type::add_learner, 4).ok());
  const group_answer refusal = ask(change_type::add_voter, 4);
  EXPECT_THAT(refusal.text, HasSubstr("node 4 gets no vote: " + stops.at("bank4")));
  EXPECT_FALSE(status(1).core.members.voters.contains(4));
}

// --- log time

TEST_F(service_history, log_time_forgets_a_truncated_record) {
  found();
  crash({3});
  // Node 2 loses the idle time with its commit file, and node 1 writes a record that has it.
  run.in().run_for(30s);
  crash({2});
  machine(2).storage.lose("/data/committed");
  (void)failure_of(client.apply(add(), 300ms));
  crash({1});
  launch({2, 3});
  const double before = offset();
  launch({1});
  lead(1);
  EXPECT_NEAR(offset(), before, 0.5);
}

TEST_F(service_history, a_member_with_only_a_snapshot_ignores_its_calendar) {
  found();
  const double before = offset();
  ASSERT_TRUE(get(client.untyped().snapshot(10s)).ok());
  machine(4).clock.wall_offset = 1h;
  launch({4});
  admit(4);
  lead(4);
  EXPECT_NEAR(offset(), before, 0.5);
}

TEST_F(service_history, log_time_runs_through_a_rolling_restart_of_an_idle_group) {
  found();
  const double before = offset();
  for (const node_id id : {1U, 2U, 3U}) {
    crash({id});
    run.in().run_for(10s);
    launch({id});
    wait_until([&] { return status(id).core.leader != 0 && status(id).not_ready.empty(); });
  }
  EXPECT_NEAR(offset(), before, 0.5);
}

TEST_F(service_history, a_stop_of_all_members_costs_log_time_only_the_downtime) {
  found();
  const double before = offset();
  run.in().run_for(30s);
  crash({1, 2, 3});
  run.in().run_for(100s);
  launch({1, 2, 3});
  EXPECT_NEAR(offset(), before - 100.5, 1);
}

}  // namespace
}  // namespace lockstep::raft::test::one_history
