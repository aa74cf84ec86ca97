// Members compare their results and states.
#include "each_engine.hpp"

namespace lockstep::raft::test::comparing {
namespace {

struct add {
  bool shows = false;  // whether the answer reveals the sum
};
struct pad {
  std::string bytes;
};

template <int Step>
struct counter {
  std::int64_t sum = 0;
  std::string padding;

  std::int64_t apply(const add& it, const context&) {
    sum += Step;
    return it.shows ? sum : 0;
  }
  void apply(const pad& it, const context&) { padding += it.bytes; }
};
template <int Step>
using counting = service<counter<Step>, add, pad>;

// Its restore() loses the sum.
struct forgetful {
  std::int64_t sum = 0;
  void apply(const add&, const context&) { ++sum; }
  awaitable<void> snapshot(snapshot_sink& to) const {
    const std::string text = std::to_string(sum);
    co_await to.write(as_bytes(text));
  }
  awaitable<void> restore(snapshot_source&) { co_return; }
};

// No service: a machine of its own on a plain node.
template <unsigned Version>
struct plain_machine {
  static constexpr unsigned version = Version;
  std::string answer;
  void apply(const entry&, byte_buffer& result) const { result.append(as_bytes(answer)); }
  awaitable<void> snapshot(snapshot_sink&) { co_return; }
  awaitable<void> restore(snapshot_source&) { co_return; }
};

template <unsigned Version>
awaitable<void> propose_forever(sim::env& on, cluster of, node_id id, std::string answer) {
  node_options options;
  options.core.id = id;
  options.cluster = of.name;
  options.directory = "/plain";
  options.members = of.members;
  plain_machine<Version> machine;
  machine.answer = std::move(answer);
  const auto self = co_await basic_node<sim::env, plain_machine<Version>>::open(on, options, machine);
  task_group running(on.get_executor());
  running.spawn(serve(on, *self, address(of.members.at(id))));
  sim::env::timer pause(on);
  while (!running.cancelled()) {
    (void)co_await self->propose(as_bytes("x"), 1s);
    pause.expires_after(300ms);
    (void)co_await pause.wait();
  }
  co_await running.join();
}

class service_divergence : public engine_fixture {
 protected:
  service_divergence() {
    group.options().checks = check_options();  // as outside the simulator
    group.options().checks.stops_without_majority = false;
    group.member_options().on_event = [this](const member_event& it) {
      if (it.is == member_event::about::divergence) reports[run.in().current_node()->name] = it.text;
    };
  }
  template <class Service>
  void launch(node_id id) {
    with_engine<Service>([&]<class Chosen>(Chosen) { group.run_version<Chosen>(id); });
  }
  static std::string after_first_command() { return "after record " + std::to_string(record(5)); }
  void start_with_odd_member_3() {
    launch<counting<2>>(3);
    start<counting<1>>({1, 2});
  }
  void add_for(duration how_long, bool shows) {
    auto client = client_of<counting<1>>(at(1));
    for (const duration end = run.in().elapsed() + how_long; run.in().elapsed() < end && stops.empty();) {
      (void)get(client.apply(add{shows}));
      run.in().run_for(200ms);
    }
  }
  void start_plain(node_id id, const sim::node::program& program) { run.run(group.member(id), program); }

  std::map<std::string, std::string> reports;
};

INSTANTIATE_TEST_SUITE_P(under, service_divergence, all_engines(), engine_name);
using raft_service_divergence = service_divergence;
INSTANTIATE_TEST_SUITE_P(under, raft_service_divergence, testing::Values("raft"), engine_name);

TEST_P(service_divergence, the_odd_member_of_an_idle_group_stops_within_30_s_although_no_answer_differs) {
  start_with_odd_member_3();
  add_for(1ms, false);
  EXPECT_THAT(
      stop_of(3, 30s),
      testing::StartsWith("divergence: the state " + after_first_command() +
                          " differs from that of nodes 1, 2; this node is in the minority, and must be replaced"));
  add_for(1ms, false);
  EXPECT_EQ(stops.size(), 1U);
}

TEST_P(service_divergence, the_odd_member_of_a_busy_group_stops_within_30_s) {
  start_with_odd_member_3();
  add_for(30s, false);
  EXPECT_THAT(stop_of(3, 0s), HasSubstr("the state after record"));
  EXPECT_EQ(stops.size(), 1U);
}

TEST_P(service_divergence, the_odd_member_does_not_start_again_although_no_other_member_runs) {
  start_with_odd_member_3();
  add_for(1ms, false);
  (void)stop_of(3);
  for (const node_id id : {1U, 2U}) group.member(id).crash();
  group.member(3).lose_power(sim::power_cut::seeded(1));
  stops.clear();
  group.member(3).start();
  EXPECT_THAT(stop_of(3, 2s), HasSubstr("has been in the minority, and must be replaced"));
}

TEST_P(service_divergence, an_idle_group_is_compared_at_once_on_request_whatever_its_size) {
  group.options().checks.max_state_bytes = 1000;
  start<counting<1>>();
  auto client = client_of<counting<1>>();
  get(client.apply(pad{std::string(200'000, 'x')}));
  run.in().run_for(500ms);
  const duration began = run.in().elapsed();
  get(client.untyped().ask(check_state_method, {}, 30s)).throw_if_failed();
  EXPECT_LT(run.in().elapsed() - began, 1s);
}

TEST_P(service_divergence, results_are_compared_also_if_the_state_is_too_large) {
  group.options().checks.max_state_bytes = 1;
  start_with_odd_member_3();
  add_for(30s, true);
  EXPECT_THAT(stop_of(3, 0s), ContainsRegex("a result of the records [0-9]+ to [0-9]+ differs"));
}

TEST_P(service_divergence, a_large_state_is_compared_on_request) {
  group.options().checks.max_state_bytes = 1000;
  start_with_odd_member_3();
  auto client = client_of<counting<1>>(at(1));
  get(client.apply(pad{std::string(200'000, 'x')}));
  add_for(40s, false);
  EXPECT_TRUE(stops.empty());
  EXPECT_THROW(group.require_equal_states(), sim::requirement_failed);
  EXPECT_THAT(stop_of(3, 0s), HasSubstr("the state after record"));
}

TEST_P(service_divergence, without_a_majority_all_report_it_and_go_on) {
  launch<counting<1>>(1);
  launch<counting<2>>(2);
  start<counting<3>>({3});
  add_for(1ms, false);
  wait_until([&] { return reports.size() == 3; }, 30s);
  add_for(60s, false);
  EXPECT_THAT(reports.at("bank2"),
              HasSubstr(after_first_command() + " differs from that of nodes 1, 3, and no majority"));
  EXPECT_TRUE(stops.empty());
}

TEST_P(service_divergence, the_simulator_stops_at_any_difference) {
  group.options().checks = check_options();
  launch<counting<1>>(1);
  start<counting<2>>({2});
  add_for(1ms, false);
  wait_until([&] { return !stops.empty(); }, 30s);
  EXPECT_THAT(stops.begin()->second, HasSubstr("no majority"));
}

TEST_P(service_divergence, the_simulator_finds_a_wrong_restore) {
  start<service<forgetful, add>>();
  auto client = client_of<service<forgetful, add>>();
  get(client.apply(add()));
  EXPECT_THROW(group.require_equal_states(), sim::requirement_failed);
  EXPECT_THAT(stop_of(1, 0s), HasSubstr("divergence"));
}

TEST_P(service_divergence, restarts_and_snapshots_cause_no_alarm) {
  compact(700, 1);
  start<counting<1>>();
  for (node_id round = 0; round < 12; ++round) {
    add_for(std::chrono::seconds(round), true);
    start<counting<1>>({1 + round % 3});
  }
  expect_no_divergence();
  EXPECT_TRUE(reports.empty());
}

// It has the only copy of the last writes, and a verdict would have its operator delete them.
TEST_P(raft_service_divergence, a_majority_on_older_copies_does_not_outvote_the_member_with_the_good_one) {
  start<counting<1>>();
  sim::disk older[] = {group.member(1).storage.process_crash(), group.member(2).storage.process_crash()};
  add_for(1s, false);
  run.in().run_for(3s);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  for (const node_id id : {1U, 2U}) {
    group.member(id).storage = std::move(older[id - 1]);
    group.member(id).start();
  }
  auto client = client_of<counting<1>>(at(1));
  get(client.apply(pad{"x"}));
  group.member(3).start();
  for (int each = 0; each < 8; ++each) {  // one of these has the index of member 3's last record
    run.in().run_for(12s);
    get(client.apply(pad{"x"}));
  }
  EXPECT_THAT(stops, testing::IsEmpty());
}

TEST_P(raft_service_divergence, any_state_machine_is_compared) {
  for (const node_id id : {1U, 2U, 3U}) {
    start_plain(id, [&, id](sim::env& on) { return propose_forever<0>(on, group.cluster(), id, id == 2 ? "b" : "a"); });
  }
  EXPECT_THAT(stop_of(2, 30s), HasSubstr("divergence: a result"));
}

TEST_P(raft_service_divergence, different_versions_of_a_state_machine_are_not) {
  start_plain(2, [&](sim::env& on) { return propose_forever<1>(on, group.cluster(), 2, "b"); });
  for (const node_id id : {1U, 3U}) {
    start_plain(id, [&, id](sim::env& on) { return propose_forever<0>(on, group.cluster(), id, "a"); });
  }
  run.in().run_for(40s);
  EXPECT_THAT(stops, testing::IsEmpty());
}

}  // namespace
}  // namespace lockstep::raft::test::comparing
