// What holds under Raft, the sequencer and a leader with followers alike. docs/engines.md has the list.
#include "state/ways.hpp"

#include "lockstep/sim.hpp"

namespace lockstep::all_ways {
namespace {

constexpr std::array<node_id, 3> ids{1, 2, 3};

template <class Way>
struct each_way : testing::Test {
  using member = typename Way::template member<sim::env>;
  struct process {
    recorder machine;
    std::unique_ptr<member> self;
    task_group jobs;
  };

  settings given;
  std::map<node_id, std::weak_ptr<process>> running;
  std::map<node_id, sim::node*> nodes;
  std::size_t refused_clients = 0;
  sim::world world{1};

  each_way() {
    for (const node_id id : ids) {
      nodes[id] = &world.add_node("n" + std::to_string(id));
      given.members.emplace(id, address("n" + std::to_string(id) + ":1"));
    }
  }

  awaitable<void> take_part(sim::env& env, node_id id) {
    settings own = given;
    own.id = id;
    const auto options = Way::options(own);
    const std::shared_ptr<process> mine(new process{{}, nullptr, task_group(env.get_executor())});
    mine->self = co_await member::open(env, options, mine->machine);
    server_options serving;
    serving.channel = mine->self->hello();
    serving.max_connections = 40;
    basic_server<sim::env> server(env, own.members.at(id), serving);
    server.on("idle", [&env](basic_channel<sim::env>&) { return sleep_for(env, duration::max()); });
    mine->self->serve_on(server);
    running[id] = mine;
    mine->jobs.spawn(server.run());
    mine->jobs.spawn(mine->self->run());
    co_await mine->jobs.join_passing_cancellation();
  }

  process* at(node_id id) { return running[id].lock().get(); }
  std::string not_ready(node_id id) { return at(id) ? at(id)->self->not_ready() : "down"; }
  bool comes_true(const std::function<bool()>& condition) {
    for (int i = 0; i < 3000 && !condition(); ++i) world.run_for(20ms);
    return condition();
  }
  void start(const std::vector<node_id>& those = {1, 2, 3}) {
    for (const node_id id : those) nodes[id]->start([this, id](sim::env& env) { return take_part(env, id); });
    for (const node_id id : those) {
      const bool is_ready = comes_true([&] { return not_ready(id).empty(); });
      sim::simulation::require(is_ready, not_ready(id) + " " + nodes[id]->failure_text());
    }
  }
  void crash_all() {
    for (const node_id id : ids) nodes[id]->crash();
  }
  node_id leader() {
    const auto leads = [this](node_id id) { return at(id) && at(id)->self->leads(); };
    sim::simulation::require(comes_true([&] { return std::any_of(ids.begin(), ids.end(), leads); }), "no leader");
    return *std::find_if(ids.begin(), ids.end(), leads);
  }
  node_id follower() { return leader() % 3 + 1; }
  /// @return the new leader.
  node_id fail_over() {
    [[maybe_unused]] const node_id next = follower();
    nodes[leader()]->crash();
    if constexpr (std::is_same_v<Way, by_shipping>) (void)finish(next, at(next)->self->promote());
    return leader();
  }

  template <class T>
  static awaitable<void> keep(awaitable<T> work, std::optional<T>& result) {
    T got = co_await std::move(work);
    result.emplace(std::move(got));
  }
  template <class T>
  T finish(node_id id, awaitable<T> work) {
    std::optional<T> result;
    at(id)->jobs.spawn(keep(std::move(work), result));
    const bool has_ended = world.run_until([&] { return result.has_value(); }, 2min);
    sim::simulation::require(has_ended, nodes[id]->failure_text());
    return std::move(*result);
  }
  raft::group_answer apply(node_id id, duration limit, std::size_t bytes = 1) {
    const std::string command(bytes, 'x');
    return finish(id, at(id)->self->apply(as_bytes(command), limit));
  }
  seen_entry write(node_id id) {
    const raft::group_answer done = apply(id, 20s);
    done.throw_if_failed();
    return read_value<seen_entry>(done.result.view()).value();
  }
  void start_and_write() {
    start();
    for (const node_id id : ids) write(id);
    world.run_for(1s);
  }
  void expect_timeout(node_id id) {
    const duration begin = world.elapsed();
    const raft::group_answer done = apply(id, 500ms);
    EXPECT_EQ(done.error, errc::timed_out);
    EXPECT_TRUE(done.outcome_unknown);
    EXPECT_LT(world.elapsed() - begin, 600ms);
  }
  void expect_everywhere(const std::vector<seen_entry>& entries) {
    for (const node_id id : ids)
      EXPECT_TRUE(comes_true([&] { return at(id) && at(id)->machine.all == entries; })) << id;
  }

  awaitable<void> fill_port(sim::env& env, node_id id) {
    channel_options hello;
    hello.purpose = "idle";
    hello.cluster = given.cluster;
    hello.keepalive = 1s;
    for (std::vector<std::shared_ptr<basic_channel<sim::env>>> held;;) {
      try {
        auto next = co_await dial_channel(env, given.members.at(id), hello, 1s);
        held.push_back(std::move(next));
      } catch (const system_error& why) {
        if (why.code() == errc::overloaded) ++refused_clients;
      }
      co_await sleep_for(env, 100ms);
    }
  }

  template <class Other>
  static awaitable<void> open_and_close(sim::env& env, settings own) {
    recorder machine;
    const auto options = Other::options(own);
    const auto opened = co_await Other::template member<sim::env>::open(env, options, machine);
    co_await opened->close();
  }
  /// Why node 1's directory does not open with these settings.
  template <class Other = Way>
  std::string refusal_of(const settings& own) {
    nodes[1]->start([own](sim::env& env) { return open_and_close<Other>(env, own); });
    EXPECT_TRUE(comes_true([&] { return !nodes[1]->running(); }));
    return nodes[1]->failure_text();
  }
  template <class... Others>
  void expect_refusals_by() {
    const auto expect = [this]<class Other>(Other) {
      if (std::is_same_v<Other, Way>) return;
      EXPECT_THAT(refusal_of<Other>(given), testing::AllOf(HasSubstr(Way::name), HasSubstr(Other::name)));
    };
    (expect(Others()), ...);
  }
};
TYPED_TEST_SUITE(each_way, three_ways);

// --- limits and readiness

TYPED_TEST(each_way, metrics_have_the_same_names) {
  this->start_and_write();
  const auto value = [this](node_id id, const std::string& name) {
    const std::string text = this->at(id)->self->metrics_text();
    const std::string line = text.substr(text.find("\nlockstep_" + name + "{"));
    return std::stoull(line.substr(line.find(' ')));
  };
  const node_id leader = this->leader();
  for (const node_id id : ids) {
    EXPECT_EQ(value(id, "is_leader"), id == leader ? 1U : 0U);
    for (const char* name : {"has_leader", "ready", "term"}) EXPECT_GE(value(id, name), 1U) << name;
    for (const char* name : {"trouble", "diverged", "repairs_total", "snapshot_index"})
      EXPECT_EQ(value(id, name), 0U) << name;
    EXPECT_GE(value(id, "applied_index"), std::max(value(id, "equal_index"), 3ULL));
  }
  this->nodes[leader]->disk_time.stalled_until = this->world.elapsed() + 20s;
  (void)this->apply(leader, 500ms);
  this->world.run_for(4s);
  EXPECT_EQ(value(leader, "trouble"), 1U);
  EXPECT_EQ(value(leader, "ready"), 0U);
}

TYPED_TEST(each_way, apply_keeps_its_limit_when_the_disks_stall) {
  this->start_and_write();
  const node_id leader = this->leader(), follower = this->follower();
  for (const node_id id : ids) this->nodes[id]->disk_time.stalled_until = this->world.elapsed() + 20s;
  this->expect_timeout(leader);
  this->expect_timeout(follower);
  this->world.run_for(25s);
  this->write(leader);
}

TYPED_TEST(each_way, an_isolated_follower_is_not_ready) {
  this->start_and_write();
  const node_id follower = this->follower();
  this->world.net().isolate(*this->nodes[follower]);
  this->world.run_for(8s);
  EXPECT_NE(this->not_ready(follower), "");
}

TYPED_TEST(each_way, apply_keeps_its_limit_on_an_isolated_member) {
  this->start_and_write();
  for (const node_id id : {this->follower(), this->leader()}) {
    this->world.net().isolate(*this->nodes[id]);
    this->expect_timeout(id);
  }
}

TYPED_TEST(each_way, apply_keeps_its_limit_when_the_followers_are_frozen) {
  this->start_and_write();
  const node_id leader = this->leader();
  for (const node_id id : ids) {
    if (id != leader) this->nodes[id]->pause();
  }
  this->expect_timeout(leader);
}

TYPED_TEST(each_way, a_member_is_not_ready_while_its_disk_stalls) {
  this->start_and_write();
  for (const node_id id : {this->follower(), this->leader()}) {
    this->nodes[id]->disk_time.stalled_until = this->world.elapsed() + 10s;
    (void)this->apply(this->leader(), 500ms);
    EXPECT_EQ(this->not_ready(id), "");
    this->world.run_for(3s);
    EXPECT_THAT(this->not_ready(id), HasSubstr("does not finish a write"));
    EXPECT_TRUE(this->comes_true([&] { return this->not_ready(id).empty(); }));
  }
}

TYPED_TEST(each_way, a_command_above_the_size_limit_returns_an_error) {
  this->start_and_write();
  for (const node_id id : {this->leader(), this->follower()}) {
    for (const std::size_t mebibytes : {9U, 17U}) {
      const raft::group_answer done = this->apply(id, 20s, mebibytes << 20);
      const bool has_client_codes = std::is_same_v<TypeParam, by_raft> && id != this->leader();
      EXPECT_TRUE(done.error == errc::record_too_large || has_client_codes) << done.error;
      EXPECT_THAT(done.message(), HasSubstr("exceeds the size limit"));
      EXPECT_EQ(done.effect(), raft::call_effect::not_applied);
    }
    this->write(id);
  }
}

TYPED_TEST(each_way, snapshot_after_0_bytes_keeps_its_released_meaning) {
  this->given.snapshots.snapshot_after_bytes = 0;
  this->given.snapshots.keep_log_bytes = 1;
  this->start_and_write();
  if constexpr (std::is_same_v<TypeParam, by_raft>) {
    EXPECT_EQ(this->at(1)->self->node().snapshot_index(), 0U);
  } else {
    EXPECT_TRUE(this->nodes[1]->storage.exists(TypeParam::snapshot));
  }
}

TYPED_TEST(each_way, clients_leave_room_for_members_on_a_full_port) {
  this->start_and_write();
  const auto for_each_path = [this](auto change) {
    for (const node_id from : ids) {
      for (const node_id to : ids) (this->world.net().*change)(*this->nodes[from], *this->nodes[to]);
    }
  };
  for_each_path(&sim::network::block);
  for (const node_id id : ids) {
    this->world.add_node("c" + std::to_string(id)).start([this, id](sim::env& env) {
      return this->fill_port(env, id);
    });
  }
  this->world.run_for(30s);
  ASSERT_GT(this->refused_clients, 100U);
  for_each_path(&sim::network::unblock);
  for (const node_id id : ids) ASSERT_TRUE(this->comes_true([&] { return this->not_ready(id).empty(); })) << id;
  this->write(this->leader());
  if constexpr (!std::is_same_v<TypeParam, by_raft>) {
    const auto& other = *this->at(2)->self;
    this->world.run_for(1s);
    EXPECT_TRUE(this->comes_true([&] { return other.equal_at() == other.at().index; }));
  }
}

// --- log time

TYPED_TEST(each_way, log_time_ignores_the_calendar_of_a_new_leader_and_keeps_the_idle_time) {
  this->start_and_write();
  const duration begin = this->world.elapsed();
  const seen_entry first = this->write(1);
  for (const node_id id : ids) this->nodes[id]->clock.wall_offset += 1h;
  this->world.run_for(10s);
  const duration passed(this->write(this->fail_over()).time_ns - first.time_ns);
  EXPECT_LE(passed, this->world.elapsed() - begin);
  EXPECT_GE(passed, 9s);
}

TYPED_TEST(each_way, log_time_stops_while_the_group_is_down) {
  for (const std::uint64_t records : {0U, 1U}) {  // from the log, then from a snapshot
    this->given.snapshots.snapshot_after_records = records;
    this->start();
    const seen_entry first = this->write(1);
    this->world.run_for(2s);
    this->crash_all();
    this->world.run_for(1h);
    this->start();
    EXPECT_LT(this->write(1).time_ns - first.time_ns, std::uint64_t{duration(1min).count()});
    this->crash_all();
  }
}

// --- sessions

TYPED_TEST(each_way, each_incarnation_of_a_member_has_its_own_session) {
  this->start();
  std::set<std::uint64_t> sessions{0};
  for (const node_id id : ids) {
    const seen_entry first = this->write(id);
    EXPECT_TRUE(sessions.insert(first.session).second);
    EXPECT_EQ(this->write(id).session, first.session);
  }
  this->nodes[2]->crash();
  this->start({2});
  EXPECT_TRUE(sessions.insert(this->write(2).session).second);
}

TYPED_TEST(each_way, a_session_outlives_the_leader) {
  this->start_and_write();
  const node_id id = this->follower();
  const seen_entry first = this->write(id);
  this->fail_over();
  EXPECT_EQ(this->write(id).session, first.session);
}

TYPED_TEST(each_way, a_new_group_has_sessions_although_a_member_has_never_been_up) {
  this->world.net().isolate(*this->nodes[3]);
  std::vector<seen_entry> entries;
  std::set<std::uint64_t> sessions{0};
  for (const std::uint64_t records : {0U, 1U, 1U}) {  // new, from the log, from a snapshot
    this->given.snapshots.snapshot_after_records = records;
    this->start({1, 2});
    for (const node_id id : {2U, 1U})
      EXPECT_TRUE(sessions.insert(entries.emplace_back(this->write(id)).session).second);
    this->world.run_for(2s);
    for (const node_id id : {1U, 2U}) this->nodes[id]->crash();
  }
  this->world.net().rejoin(*this->nodes[3]);
  this->start();
  this->expect_everywhere(entries);
}

// --- directories

TYPED_TEST(each_way, refuses_the_directory_of_another_group_node_or_way_and_leaves_it_usable) {
  this->start_and_write();
  const std::vector<seen_entry> entries = this->at(1)->machine.all;
  this->crash_all();
  settings other_group = this->given, other_node = this->given;
  other_group.cluster = "other";
  other_node.id = 2;
  EXPECT_THAT(this->refusal_of(other_group), HasSubstr("node 1 of cluster book, not to node 1 of cluster other"));
  EXPECT_THAT(this->refusal_of(other_node), HasSubstr("node 1 of cluster book, not to node 2 of cluster book"));
  this->template expect_refusals_by<by_raft, by_sequencer, by_shipping>();
  this->start();
  this->expect_everywhere(entries);
}

using shipping_directory = each_way<by_shipping>;

TEST_F(shipping_directory, of_a_release_is_refused_by_the_other_ways_and_gets_its_owner_at_the_first_start) {
  start_and_write();
  crash_all();
  nodes[1]->storage.lose("/data/identity");
  expect_refusals_by<by_raft, by_sequencer>();
  start_and_write();
  crash_all();
  given.id = 2;
  EXPECT_THAT(refusal_of(given), HasSubstr("belongs to node 1"));
}

TEST_F(shipping_directory, gets_a_new_identity_file_in_place_of_a_damaged_one) {
  start_and_write();
  crash_all();
  ASSERT_TRUE(nodes[1]->storage.exists("/data/identity/hard_state"));
  nodes[1]->storage.replace("/data/identity/hard_state", bytes_view());
  start_and_write();
}

// --- upgrades

// Version 0.3.0 serves the purpose, but not the question about senders.
awaitable<void> answer_as_release(sim::env& env) {
  const rpc_service no_methods;
  server_options serving;
  serving.channel.cluster = settings().cluster;
  serving.channel.node = 2;
  basic_server<sim::env> server(env, address("n2:1"), serving);
  server.on(detail::checks_purpose, no_methods);
  server.on(shipping::peers_purpose, [](basic_channel<sim::env>&) -> awaitable<void> { co_return; });
  co_await server.run();
}

template <class Way>
using outside_raft = each_way<Way>;
using two_ways = testing::Types<by_sequencer, by_shipping>;
TYPED_TEST_SUITE(outside_raft, two_ways);

TYPED_TEST(outside_raft, sessions_begin_once_all_members_are_upgraded_and_older_records_replay_without_them) {
  this->nodes[2]->start(answer_as_release);
  this->start({1, 3});
  std::vector<seen_entry> entries{this->write(1)};
  this->crash_all();
  this->start({1, 3});
  entries.push_back(this->write(1));
  this->world.run_for(5s);
  entries.push_back(this->write(3));
  for (const seen_entry& each : entries) EXPECT_EQ(each.session, 0U);

  this->start({2});
  this->world.run_for(2s);
  EXPECT_NE(entries.emplace_back(this->write(1)).session, 0U);
  this->crash_all();
  this->start({1, 3});
  EXPECT_NE(entries.emplace_back(this->write(1)).session, 0U);
  this->start({2});
  this->expect_everywhere(entries);
}

TYPED_TEST(outside_raft, the_session_takes_nothing_from_the_size_limit) {
  this->given.max_payload_bytes = 1000;
  this->start();
  EXPECT_TRUE(this->apply(2, 5s, 1000 - TypeParam::head_bytes).ok());
  EXPECT_EQ(this->apply(2, 5s, 1001 - TypeParam::head_bytes).error, errc::record_too_large);
}

}  // namespace
}  // namespace lockstep::all_ways
