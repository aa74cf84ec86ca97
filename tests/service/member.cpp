// A service's member as an object.
#include "banks.hpp"
#include "each_engine.hpp"

namespace lockstep::raft::test::embedding {
namespace {

class service_object : public engine_fixture {
 protected:
  struct machine {
    replicated::basic_serving_member<sim::env>* self = nullptr;
    std::any typed;  // points to the service_member
    sim::env* env = nullptr;
    task_group* running = nullptr;
    v1::bank* state = nullptr;
    std::vector<member_event> events;
    int works = 0;  // how many of its leader's tasks are running
  };

  template <class Use>
  auto on_member(machine& at, Use use) {
    return with_engine<v1::service>(
        [&]<class Chosen>(Chosen) { return use(*std::any_cast<service_member<sim::env, Chosen>*>(at.typed)); });
  }
  template <class Request>
  auto apply(machine& at, const Request& wanted) {
    return on_member(at, [&](auto& self) { return self.apply(wanted); });
  }
  awaitable<void> lead(machine& at) {
    struct counted {
      int& count;
      ~counted() { --count; }
    } const inside{++at.works};
    const v1::deposit interest{"interest", 1};
    (void)co_await apply(at, interest);
    if (work_fails) throw std::runtime_error("the work has failed");
    sim::env::timer forever(*at.env);
    forever.expires_at(time_point::max());
    (void)co_await forever.wait();
  }
  template <class Service>
  awaitable<void> live(sim::env& on, cluster of, node_id id) {
    machine& at = all[id];
    v1::bank state;
    state.all["founder"].balance = 1000;
    member_options with;
    with.listen = "0.0.0.0:7101";
    with.on_event = [&at](const member_event& it) { at.events.push_back(it); };
    const auto self = co_await Service::open(on, of, id, state, "/bank", group.options<Service>(), with);
    self->while_leading([this, &at] { return lead(at); });
    task_group running(on.get_executor());
    at.self = &self->untyped();
    at.typed = self.get();
    at.env = &on;
    at.state = &state;
    at.running = &running;
    running.spawn(self->run());
    co_await running.join();
  }
  void open(std::initializer_list<node_id> ids, const std::string& name = "bank") {
    for (const node_id id : ids) {
      const cluster of(name, group.cluster().members);
      run.run(group.member(id), [this, of, id](sim::env& on) {
        return with_engine<v1::service>([&]<class Chosen>(Chosen) { return live<Chosen>(on, of, id); });
      });
    }
    run.in().run_for(5s);
  }
  static node_id leader() {
    for (const auto& [id, at] : all) {
      if (at.self->leads()) return id;
    }
    throw std::runtime_error("no member leads");
  }
  /// One line for each event, after "! " if it is trouble.
  std::string events_of(node_id id) {
    std::string text;
    for (const member_event& each : all[id].events) text += (each.is_trouble ? "! " : "") + each.text + "\n";
    return text;
  }

  static inline std::map<node_id, machine> all;  // outlives the simulation
  bool work_fails = false;

  void SetUp() override {
    all.clear();
    group.options() = node_options();
  }
};

INSTANTIATE_TEST_SUITE_P(under, service_object, all_engines(), engine_name);
using raft_service_object = service_object;
INSTANTIATE_TEST_SUITE_P(under, raft_service_object, testing::Values("raft"), engine_name);

TEST_P(service_object, takes_the_users_state_and_serves_local_calls_on_any_member) {
  open({1, 2, 3});
  std::int64_t balance = 1000;
  for (auto& [id, at] : all) {
    EXPECT_EQ(get(apply(at, v1::deposit{"founder", 1}), at.env).balance, ++balance);
    machine& next = all[id % 3 + 1];
    EXPECT_EQ(get(on_member(next, [](auto& self) { return self.read(v1::show{"founder"}); }), next.env), balance);
    const auto shown = [](auto& self) { return self.state().all.at("founder").balance; };
    EXPECT_EQ(on_member(is_raft() ? next : all[leader()], shown), balance);
  }
  EXPECT_THROW(get(apply(all[1], v1::withdraw{"ann", 1}), all[1].env), rejected);
  EXPECT_EQ(get(on_member(all[2], [](auto& self) { return self.check_state(30s); }), all[2].env), error_code());
}

TEST_P(service_object, reports_the_agreed_types_once_and_not_after_a_restart) {
  open({1, 2, 3});
  const auto restart_silently = [this] {
    for (auto& [id, at] : all) at.events.clear();
    for (const node_id id : {1U, 2U, 3U}) open({id});
    for (const node_id id : {1U, 2U, 3U}) EXPECT_THAT(events_of(id), Not(HasSubstr("has agreed"))) << id;
  };
  for (const node_id id : {1U, 2U, 3U}) EXPECT_THAT(events_of(id), HasSubstr("has agreed")) << id;
  restart_silently();
  auto client = client_of<v1::service>();
  ASSERT_TRUE(get(client.untyped().ask(snapshot_method, {}, 5s)).ok());
  restart_silently();
}

TEST_P(service_object, its_work_runs_only_while_it_leads) {
  open({1, 2, 3});
  auto client = client_of<v1::service>();
  for (int round = 1; round <= 4; ++round) {
    for (auto& [id, at] : all) EXPECT_EQ(at.works, id == leader() ? 1 : 0) << id;
    EXPECT_EQ(get(client.read(v1::show{"interest"})), round);
    if (GetParam() == "sequencer") {
      sim::node& deposed = group.member(leader());
      deposed.pause();
      run.in().run_for(5s);
      deposed.resume();
    } else {
      ASSERT_TRUE(get(client.untyped().transfer(leader() % 3 + 1, 5s)).ok());
    }
    run.in().run_for(2s);
  }
}

TEST_P(service_object, member_starts_over_when_its_log_is_gone) {
  for (const node_id id : {1U, 2U, 3U}) {
    run.run(group.member(id), [this, id](sim::env& on) {
      return with_engine<v1::service>([&]<class Chosen>(Chosen) {
        return Chosen::member(on, group.cluster(), id, "/bank", group.options<Chosen>());
      });
    });
  }
  auto client = client_of<v1::service>();
  (void)get(client.apply(v1::deposit{"ann", 7}));
  run.in().run_for(1s);
  sim::node& damaged = group.member(3);
  damaged.crash();
  for (const std::string& file : damaged.storage.files()) {
    if (file.ends_with(".seg")) damaged.storage.lose(file);
  }
  stops.clear();
  damaged.start();
  run.in().run_for(3s);
  group.member(2).crash();
  EXPECT_EQ(get(client.apply(v1::deposit{"ann", 1})).balance, 8);
  EXPECT_FALSE(stops.contains(damaged.name)) << stops[damaged.name];
}

TEST_P(service_object, tells_a_client_that_the_states_differ) {
  group.options().checks.stops_without_majority = false;
  open({1, 2, 3});
  auto client = client_of<v1::service>(at(1));
  (void)get(client.apply(v1::deposit{"ann", 7}));
  run.in().run_for(1s);
  all[2].state->all["ann"].balance = 8;
  all[3].state->all["ann"].balance = 9;
  rpc_client_options options({address(group.cluster().members.at(1))}, client_purpose, "bank");
  basic_rpc_client<sim::env> member(visitor(), options);
  byte_buffer result;
  const rpc_status status = get(member.call(check_state_method, bytes_view(), result, 50s));
  EXPECT_EQ(status.remote_code(), refused_diverged) << status.message();
}

TEST_P(service_object, a_failure_of_its_work_stops_it) {
  work_fails = true;
  open({1, 2, 3});
  ASSERT_FALSE(stops.empty());
  EXPECT_EQ(stops.begin()->second, "the work has failed");
}

TEST_P(raft_service_object, a_cancelled_leader_hands_over_before_it_ends) {
  open({1, 2, 3});
  const node_id first = leader();
  asio::post(all[first].env->get_executor(), [&] { all[first].running->cancel(); });
  EXPECT_EQ(stop_of(first, 500ms), "");
  wait_until([&] { return all[first % 3 + 1].self->leads() || all[(first + 1) % 3 + 1].self->leads(); }, 100ms);
}

TEST_P(raft_service_object, reports_elections_and_lost_members) {
  open({1, 2, 3});
  const node_id first = leader();
  const node_id other = first % 3 + 1;
  const std::string name = "node " + std::to_string(first);
  EXPECT_THAT(events_of(other), HasSubstr(name + " leads in term 1\n"));
  all[other].events.clear();
  group.member(first).crash();
  run.in().run_for(5s);
  EXPECT_THAT(events_of(other), AllOf(HasSubstr("! no connection to " + name), ContainsRegex("leads in term [2-9]")));
  EXPECT_LE(all[other].events.size(), 4U) << events_of(other);
  group.member(first).start();
  run.in().run_for(5s);
  EXPECT_THAT(events_of(other), HasSubstr(name + " is connected\n"));
}

TEST_P(raft_service_object, reports_a_missing_quorum_and_another_cluster_as_plain_text) {
  open({1});
  EXPECT_THAT(events_of(1), HasSubstr("! no leader: this node is connected to 0 of the 2 other members"));
  open({2}, "\x1b[2Jother");
  EXPECT_THAT(events_of(1), AllOf(ContainsRegex("! no connection to node 2: .*cluster"), Not(HasSubstr("\x1b"))));
  EXPECT_THAT(events_of(2), ContainsRegex("! no connection to node 1: .*cluster"));
  run.in().run_for(4s);
  const std::string why = all[1].self->not_ready();
  EXPECT_THAT(why, AllOf(ContainsRegex("^no leader: .*; node 2: .*cluster"), Not(HasSubstr("\x1b"))));
  EXPECT_THAT(events_of(1), HasSubstr("! " + why)) << "a new reason is reported too";
}

TEST_P(service_object, has_metrics_as_prometheus_text) {
  open({1, 2, 3}, "a\"b\\");
  const std::string labels = R"({cluster="a\"b\\",node=")" + std::to_string(leader()) + "\"";
  EXPECT_THAT(
      all[leader()].self->metrics_text(),
      AllOf(HasSubstr("# TYPE lockstep_is_leader gauge\nlockstep_is_leader" + labels + "} 1\n"),
            HasSubstr("lockstep_sessions" + labels + "} 1\n"), HasSubstr("lockstep_diverged" + labels + "} 0\n")));
  if (!is_raft()) return;
  EXPECT_THAT(all[leader()].self->metrics_text(),
              HasSubstr("lockstep_peer_connected" + labels + ",peer=\"" + std::to_string(leader() % 3 + 1) + "\"} 1"));
}

}  // namespace
}  // namespace lockstep::raft::test::embedding
