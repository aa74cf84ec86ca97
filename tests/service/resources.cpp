// A service behind a slow link, on full disks, with a slow apply(), and with a state that takes long to read.
#include "lockstep/sim/compute.hpp"

#include "costly.hpp"
#include "each_engine.hpp"

#include <set>

namespace lockstep::raft::test::resources {
namespace {

struct put {
  int key = 0;
  std::string value;  // empty: deletes the key
  duration to_apply{};
  duration to_encode{};
};
struct count {};
struct store {
  std::map<int, std::pair<std::string, tally::costly>> all;
  std::uint64_t puts = 0;

  void apply(const put& it, const context&) {
    sim::compute(it.to_apply);
    ++puts;
    all[it.key] = {it.value + std::string(*flaw, '!'), {it.to_encode}};
    if (it.value.empty()) all.erase(it.key);
  }
  [[nodiscard]] int read(const count&) const { return static_cast<int>(all.size()); }

  transient<std::size_t> flaw;
};
using storing = service<store, put, count>;

class service_resources : public engine_fixture {
 protected:
  static constexpr std::size_t large = 16 << 10;
  struct running_member {
    replicated::basic_serving_member<sim::env>& self;
    const basic_append_log<sim::env>& log;
  };

  service_resources() {
    group.options().checks = check_options();
    group.options().scrub_pause = 0s;
    group.options().log.segment_bytes = 64 << 10;
    compact(64 << 10, 64 << 10);
    group.member_options().on_event = [this](const member_event& it) { events += it.text + "\n"; };
  }
  void launch() {
    for (const node_id id : {1U, 2U, 3U}) {
      run.run(group.member(id), [this, id](sim::env& on) {
        return with_engine<storing>([&]<class Chosen>(Chosen) { return live<Chosen>(on, id); });
      });
    }
    client.emplace(visitor(), group.cluster());
    write(0, 0);
  }
  template <class Service>
  awaitable<void> live(sim::env& on, node_id id) {
    store state;
    const auto self = co_await Service::open(on, group.cluster(), id, state, "/data", group.options<Service>(),
                                             group.member_options());
    const auto shown = std::make_shared<running_member>(running_member{self->untyped(), self->untyped().node().log()});
    *state.flaw = id == flawed ? 1 : 0;
    members[id] = shown;
    co_await self->run();
  }

  running_member member(node_id id) {
    wait_until([&] { return !members[id].expired(); });
    return *members[id].lock();
  }
  std::uint64_t metric(node_id id, const std::string& name) {
    const std::string all = member(id).self.metrics_text();
    return std::stoull(all.substr(all.find(' ', all.find("\nlockstep_" + name + "{"))));
  }
  index_t applied(node_id id) { return metric(id, "applied_index"); }
  node_id leader() { return get(client->untyped().group(10s)).leader; }
  node_id follower() { return leader() % 3 + 1; }
  void write(int key, std::size_t bytes, duration to_apply = 0s, duration to_encode = 0s) {
    get(client->apply(put{key, std::string(bytes, 'x'), to_apply, to_encode}, 20s));
  }
  /// @return the first key that was refused.
  int fill(int key, std::size_t bytes) {
    try {
      for (;; ++key) write(key, bytes);
    } catch (const call_error& error) {
      EXPECT_THAT(error.what(), HasSubstr("No space left"));
      EXPECT_EQ(error.effect(), call_effect::not_applied);
    }
    return key;
  }
  int count_as_new_client() {
    auto other = client_of<storing>();
    return get(other.read(count(), 10s));
  }
  void limit_disks(std::initializer_list<node_id> ids) {
    for (const node_id id : ids) group.member(id).storage.set_capacity(1 << 20);
  }
  /// Makes a state of 48 large values without one follower, and then starts that behind a slow link.
  node_id start_laggard(std::uint64_t bytes_per_second) {
    const node_id late = follower();
    group.member(late).crash();
    for (int key = 0; key < 48; ++key) write(key, large);
    get(client->untyped().snapshot(10s)).throw_if_failed();
    for (int key = 0; key < 36; ++key) write(key, large);
    run.in().net().limit_bandwidth(group.member(leader()), group.member(late), bytes_per_second);
    group.member(late).start();
    return late;
  }

  std::map<node_id, std::weak_ptr<running_member>> members;
  std::optional<storing::client<sim::env>> client;
  std::string events;
  node_id flawed = 0;
};

INSTANTIATE_TEST_SUITE_P(under, service_resources, all_engines(), engine_name);
using raft_service_resources = service_resources;
INSTANTIATE_TEST_SUITE_P(under, raft_service_resources, testing::Values("raft"), engine_name);

// --- a follower that is far behind

TEST_P(service_resources, a_follower_gets_one_snapshot_and_then_the_log_despite_cuts_and_newer_snapshots) {
  launch();
  const node_id late = start_laggard(200'000), first = leader();
  std::set<std::string> received;
  group.member(late).storage.on_operation([&](const sim::op& it) {
    if (it.path.ends_with(".part")) received.insert(it.path);
    // The other engines use one name for all.
    if (it.path.ends_with(".arriving") && it.kind == sim::op_kind::create) received.insert(it.description());
  });
  for (int i = 1; i < 300 && applied(late) + 3 < applied(first); ++i) {
    write(i % 48, large);
    run.in().run_for(150ms);
    if (i == 18) run.in().net().reset(group.member(first), group.member(late));
  }
  group.member(late).storage.on_operation({});
  EXPECT_GE(applied(late) + 3, applied(first));
  EXPECT_EQ(received.size(), 1U);
  run.in().run_for(2s);
  EXPECT_GT(member(first).log.first_index() + 10, metric(first, "snapshot_index")) << "the kept records are compacted";
}

TEST_P(service_resources, the_log_that_is_kept_for_a_follower_has_a_bound) {
  launch();
  (void)start_laggard(10'000);
  run.in().run_for(2s);
  for (int i = 0; i < 400; ++i) write(i % 48, large);
  EXPECT_LT(group.member(leader()).storage.used(), large * 48 * 7);
}

TEST_P(service_resources, the_log_that_is_kept_for_a_follower_gives_way_on_a_short_disk) {
  launch();
  (void)start_laggard(100'000);
  run.in().run_for(2s);
  group.member(leader()).storage.set_capacity(large * 48 * 4);
  const term_t term = metric(leader(), "term");
  for (int i = 0; i < 150; ++i) write(i % 48, large);
  EXPECT_EQ(metric(leader(), "term"), term);
}

// --- full disks

TEST_P(service_resources, full_disks_keep_their_leader_serve_reads_and_are_freed_by_deleting) {
  limit_disks({1, 2, 3});
  launch();
  const term_t term = metric(leader(), "term");
  const int large_keys = fill(0, large);
  EXPECT_GT(large_keys, 20);
  const int keys = fill(large_keys, 800);
  (void)fill(keys, 0);  // not even deletions pass now
  run.in().run_for(10s);
  EXPECT_EQ(count_as_new_client(), keys);
  EXPECT_EQ(metric(leader(), "term"), term);
  EXPECT_EQ(metric(leader(), "trouble"), 1U);
  EXPECT_THAT(events, HasSubstr("No space left"));
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(member(id).self.not_ready(), "");

  get(client->untyped().snapshot(10s)).throw_if_failed();
  for (int key = 0; key < large_keys; ++key) write(key, 0);
  run.in().run_for(10s);
  for (int i = 0; i < 80; ++i) write(i % 10, large);
  EXPECT_EQ(metric(leader(), "trouble"), 0U);
}

TEST_P(service_resources, full_disks_serve_reads_after_a_power_loss_of_all_members) {
  limit_disks({1, 2, 3});
  launch();
  const int keys = fill(0, large);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).lose_power(sim::power_cut::seeded(id));
  for (const node_id id : {1U, 2U, 3U}) group.member(id).start();
  EXPECT_EQ(count_as_new_client(), keys);
  group.member(leader()).crash();
  if (GetParam() == "shipping") get(client->untyped().transfer(2, 30s)).throw_if_failed();
  EXPECT_EQ(count_as_new_client(), keys);
}

TEST_P(service_resources, a_new_leader_serves_reads_although_not_even_deletions_pass) {
  limit_disks({1, 2, 3});
  launch();
  const int keys = fill(fill(0, large), 800);
  for (int restarts = 0; restarts != 12; ++restarts) {  // each start grants another allowance
    (void)fill(keys, 0);
    for (const node_id id : {1U, 2U, 3U}) group.member(id).start();
    ASSERT_EQ(count_as_new_client(), keys);
  }
}

TEST_P(service_resources, disks_that_are_too_small_for_the_options_take_snapshots_early) {
  compact(64 << 20, 64 << 20);
  limit_disks({1, 2, 3});
  launch();
  std::vector<std::shared_ptr<later<void>>> calls(100);
  int key = 0;
  for (auto& each : calls) each = begin(client->apply(put{++key % 16, std::string(large, 'x')}));
  for (const auto& each : calls) get(each);
}

TEST_P(service_resources, a_log_that_is_kept_whole_outlasts_full_disks) {
  compact(64 << 10, UINT64_MAX);
  limit_disks({1, 2, 3});
  launch();
  const int keys = fill(0, large);
  EXPECT_EQ(count_as_new_client(), keys);
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(member(id).log.base().index, 0U);
}

TEST_P(service_resources, a_log_that_takes_over_half_of_its_disk_is_kept) {
  compact(64 << 10, 4 << 20);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).storage.set_capacity(6 << 20);
  group.options().log.max_payload_bytes = 2 * large;
  launch();
  for (int i = 0; i < (is_raft() ? 220 : 165); ++i) write(0, large);
  EXPECT_GT(group.member(leader()).storage.used(), 3U << 20);
  EXPECT_EQ(member(leader()).log.base().index, 0U);
}

TEST_P(service_resources, an_early_snapshot_keeps_the_log_while_there_is_room) {
  compact(64 << 20, 64 << 20);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).storage.set_capacity(10'000'000);
  group.options().log.max_payload_bytes = 2 * large;
  launch();
  for (int i = 0; i < 330; ++i) write(0, large);
  EXPECT_EQ(member(leader()).log.base().index, 0U);
}

TEST_P(raft_service_resources, a_leader_whose_disk_alone_is_full_hands_over_and_no_write_fails) {
  launch();
  const node_id first = leader();
  limit_disks({first});
  run.in().run_for(1s);
  for (int key = 0; key < 70; ++key) write(key, large);
  EXPECT_NE(leader(), first);
}

TEST_P(service_resources, a_leader_with_room_refuses_what_no_quorum_can_store) {
  launch();
  limit_disks({follower(), follower() % 3 + 1});
  run.in().run_for(1s);
  const int keys = fill(0, large);
  EXPECT_EQ(count_as_new_client(), keys);
}

TEST_P(service_resources, a_member_that_is_down_does_not_count_as_one_with_room) {
  launch();
  const node_id full = follower();
  group.member(full % 3 + 1).crash();
  limit_disks({full});
  run.in().run_for(6s);
  const int keys = fill(0, large);
  EXPECT_EQ(count_as_new_client(), keys);
}

TEST_P(service_resources, a_leader_stays_when_other_programs_fill_all_disks) {
  launch();
  const term_t term = metric(leader(), "term");
  for (const node_id id : {1U, 2U, 3U}) group.member(id).storage.set_capacity(0);
  run.in().run_for(1s);
  const int keys = fill(0, large);
  run.in().run_for(10s);
  EXPECT_EQ(count_as_new_client(), keys);
  EXPECT_EQ(metric(leader(), "term"), term);
  limit_disks({1, 2, 3});
  run.in().run_for(1s);
  write(0, large);
}

// --- readiness

TEST_P(service_resources, no_member_is_ready_while_it_replays_its_log) {
  launch();
  for (int key = 0; key < 100; ++key) write(key, 1, 50ms);
  run.in().run_for(1s);
  const index_t last = applied(leader());
  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  for (const node_id id : {1U, 2U, 3U}) group.member(id).start();
  for (int step = 0; step < 100; ++step) {
    run.in().run_for(100ms);
    for (const node_id id : {1U, 2U, 3U}) ASSERT_TRUE(applied(id) >= last || !member(id).self.not_ready().empty());
  }
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(member(id).self.not_ready(), "");
}

TEST_P(service_resources, a_leader_whose_certificate_has_expired_hands_over_unless_it_must_be_promoted) {
  for (const node_id id : {1U, 2U, 3U}) group.member(id).certificate_has_expired = false;
  launch();
  const node_id first = leader();
  group.member(first).certificate_has_expired = true;
  run.in().run_for(8s);
  EXPECT_THAT(member(first).self.not_ready(), HasSubstr("certificate"));
  EXPECT_THAT(events, HasSubstr("this node is not ready: the certificate of this node has expired"));
  EXPECT_EQ(metric(first, "is_leader"), GetParam() == "shipping" ? 1U : 0U);
  write(0, 1);
}

TEST_P(service_resources, a_group_whose_certificates_have_all_expired_settles_on_a_leader) {
  for (const node_id id : {1U, 2U, 3U}) group.member(id).certificate_has_expired = false;
  launch();
  for (const node_id id : {1U, 2U, 3U}) group.member(id).certificate_has_expired = true;
  run.in().run_for(20s);
  const term_t term = metric(leader(), "term");
  run.in().run_for(60s);
  EXPECT_EQ(metric(leader(), "term"), term);
}

// --- a state that takes long to read

TEST_P(service_resources, a_slow_plain_map_causes_no_election_and_an_event_names_the_cure) {
  compact(64 << 20, 64 << 10);
  launch();
  const term_t term = metric(leader(), "term");
  for (int key = 0; key < 140; ++key) write(key, large / 2, 0s, 20ms);
  const auto taken = begin(client->untyped().snapshot(20s));
  for (int i = 0; i < 50; ++i) {
    write(1000 + i, 1);
    run.in().run_for(200ms);
  }
  get(taken).throw_if_failed();
  EXPECT_EQ(metric(leader(), "term"), term);
  EXPECT_THAT(events, ContainsRegex("state.all was read.*cow_map"));
  EXPECT_EQ(count_as_new_client(), 190);

  const node_id restored = leader();
  const index_t last = applied(restored);
  group.member(restored).crash();
  group.member(restored).start();
  run.in().run_for(30s);
  EXPECT_GE(metric(restored, "equal_index"), last);
  EXPECT_EQ((show<storing>(restored, count())), 190);
}

TEST(session_pieces, a_large_table_is_encoded_in_pieces) {
  session_table table;
  table.keep_own_limits();
  for (index_t index = 1; index <= 3000; ++index) {
    table.advance(index, 1);
    (void)table.open(session_limits());
  }
  byte_buffer piece, whole;
  EXPECT_NE(table.encode_piece(piece, session_table::responses_are::kept, 0), 0U);
  table.encode(whole);
  EXPECT_LT(2 * piece.size(), whole.size());
  EXPECT_EQ(session_table::decode(whole.view()).value().size(), 3000U);
}

TEST_P(service_resources, a_difference_in_a_map_that_is_read_in_pieces_is_found) {
  flawed = 2;
  launch();
  for (int key = 0; key < 40; ++key) write(key, large);
  EXPECT_THAT(stop_of(2), HasSubstr("the state after record"));
}

}  // namespace
}  // namespace lockstep::raft::test::resources
