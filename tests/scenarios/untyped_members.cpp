// Three untyped members, under a leader with followers or under the sequencer, through faults, a stalled disk and a
// broken burst. `lifetime` covers the engines themselves; this covers what only these members do.
#include "scenarios.hpp"

#include "state_group.hpp"

#include "lockstep/election/elector.hpp"

namespace lockstep::scenarios {
namespace state_group {

template <class Way>
class untyped_members : public group<Way> {
  using process = typename group<Way>::process;
  static constexpr bool is_shipping = std::same_as<Way, by_shipping>;

 public:
  static void play(sim::simulation& run) {
    const auto members = std::make_shared<untyped_members>(run);
    run.keep(members);
    members->take_steps();
  }

  explicit untyped_members(sim::simulation& run) : run_(run), random_(run.random("life")) {
    auto& own = this->options;
    Way::log_of(own) = drawn_log_options(run.random("log options"));
    Way::log_of(own).segment_bytes = 8192;
    own.snapshots.snapshot_after_records = random_.chance(0.2) ? 0 : 5 + random_.below(100);
    own.snapshots.keep_log_bytes = random_.chance(0.5) ? 1 : 16 << 10;
    own.checks.period = 2s;
    this->load = std::chrono::milliseconds(80 + random_.below(300));
    this->now = [&run] { return run.in().elapsed(); };
    this->on_apply = [this](const raft::entry& next) { check_entry(next); };
    if constexpr (is_shipping) {
      own.min_followers = 1 + random_.below(2);
      this->beside = [](process& self, node_id id) { return lead_when_elected(self, id); };
    }
  }

 private:
  void take_steps() {
    for (node_id id = 1; id <= 3; ++id) {
      this->seats[id - 1].machine =
          &run_.add("n" + std::to_string(id), [this, id](sim::env& env) { return this->take_part(env, *this, id); });
    }
    settle();
    for (int left = 3; left != 0; --left) {
      const std::uint64_t step = random_.below(4);
      this->is_writing = true;
      step == 0 ? stall_disk(1 + random_.below(3)) : step == 1 ? cut_burst(1 + random_.below(3)) : disturb();
      settle();
    }
    const auto has_compared = [this] {
      return this->at(2) && this->at(2)->member->equal_at() == this->at(2)->member->at().index;
    };
    run_.require(comes_true(has_compared, 30s), "the members did not compare their states");
  }

  sim::node& machine(node_id id) { return *this->seats[id - 1].machine; }
  bool comes_true(const std::function<bool()>& condition, duration limit) {
    for (; limit > 0s && !condition(); limit -= 50ms) run_.in().run_for(50ms);
    return condition();
  }

  void settle() {
    this->is_writing = true;
    const auto takes_writes = [this, before = this->commands] {
      return std::distance(this->acknowledged.upper_bound(before), this->acknowledged.end()) >= 3;
    };
    run_.require(comes_true(takes_writes, 50s), "the group takes no writes");
    this->is_writing = false;
    for (node_id id = 1; id <= 3; ++id) {
      if (this->at(id)) this->begin_writes(id, 1, duration::max());  // no member may be stuck while the others write
    }
    run_.in().run_for(50ms);
    const auto agrees = [this] { return this->calls.use_count() == 1 && this->agrees(); };
    run_.require(comes_true(agrees, 60s), "the members do not agree");
    run_.require(this->broken_promise().empty(), this->broken_promise());
  }

  // A session names one sender. Log time is no faster than the fastest clock.
  void check_entry(const raft::entry& next) {
    const auto number = load_le<std::uint64_t>(next.payload.data());
    const auto& call = this->sent.at(number);
    if (next.session == 0 || senders_.try_emplace(next.session, call.by).first->second != call.by)
      this->violation = "the session of command " + std::to_string(number) + " does not name its sender";
    if (!first_) first_ = {call.when, duration(next.time_ns)};
    const duration passed = duration(next.time_ns) - first_->second;
    if (std::chrono::abs(passed) > (run_.in().elapsed() - first_->first) * 5 / 4 + 2s)
      this->violation = "log time has jumped by " + std::to_string(passed / 1ms) + " ms";
  }

  void disturb() {
    run_.tell("faults");
    sim::fault_plan_options faults;
    faults.lasts = 15s;
    run_.disturb({&machine(1), &machine(2), &machine(3)}, faults);
    run_.in().run_for(faults.lasts);
    run_.calm();
  }

  void stall_disk(node_id id) {
    if (Way::log_of(this->options).sync_where == sync_on::caller) return;
    run_.tell("stalled disk");
    this->longest_call = 0s;
    machine(id).disk_time.stalled_until = run_.in().elapsed() + 20s;
    run_.in().run_for(21s);
    run_.require(this->longest_call < 2500ms, "apply() has exceeded its limit");
  }

  // More calls are under way than a sequencer's leader remembers.
  void cut_burst(node_id writer) {
    run_.tell("burst");
    this->begin_writes(writer, 200, duration::max());
    run_.in().run_for(std::chrono::milliseconds(random_.below(100)));
    for (node_id id = 1; id <= 3; ++id) run_.in().net().reset(machine(writer), machine(id));
  }

  static awaitable<void> lead_when_elected(process& self, node_id id) {
    mesh_options naming;
    naming.cluster = "electors";
    naming.id = id;
    basic_mesh<sim::env> mesh(self.env, naming);
    election::elector_options electing;
    electing.directory = "/election";
    electing.members = {1, 2, 3};
    const auto elector = co_await election::basic_elector<sim::env>::open(self.env, electing, mesh);
    server_options serving;
    serving.channel = mesh.hello();
    basic_server<sim::env> server(self.env, address("n" + std::to_string(id), 2), serving);
    server.on("mesh", [&mesh](basic_channel<sim::env>& from) { return mesh.serve(from); });
    mesh.set_members({{1, address("n1:2")}, {2, address("n2:2")}, {3, address("n3:2")}});
    task_group running(self.env.get_executor());
    running.spawn(server.run());
    running.spawn(elector->run());
    running.spawn(keep_promoting(self, *elector));
    first_failure failure;
    co_await failure.of(running.join_passing_cancellation());
    co_await this_coro::reset_cancellation_state();
    co_await failure.of(elector->close());
    co_await mesh.close();
    co_await server.close();
    failure.rethrow();
  }
  static awaitable<void> keep_promoting(process& self, election::basic_elector<sim::env>& elector) {
    for (;;) {
      co_await sleep_for(self.env, 200ms);
      try {
        if (elector.leads()) (void)co_await self.member->promote();
      } catch (const shipping::error& why) {
        self.env.note(why.what());
      }
    }
  }

  sim::simulation& run_;
  sim::random_stream random_;
  std::optional<std::pair<duration, duration>> first_;  // when the first command was sent, and its log time
  std::map<std::uint64_t, node_id> senders_;            // by session
};

}  // namespace state_group

sim::scenario shipped_state() {
  return {"shipping", "a state on a leader with followers, which an elector promotes in the midst of faults",
          &state_group::untyped_members<state_group::by_shipping>::play};
}
sim::scenario ordered_state() {
  return {"sequencer_state", "a state under the sequencer through faults",
          &state_group::untyped_members<state_group::by_sequencer>::play};
}

}  // namespace lockstep::scenarios
