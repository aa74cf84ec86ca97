// add_service: runs the members of a raft::service in a simulation.
//
// @code
//   void scenario(sim::simulation& run) {
//     const sim::service_group group = sim::add_service<bank_v1>(run, 3);
//     run.add("ann", [group](sim::env& on) { return deposit_forever(on, group.cluster()); });
//     group.upgrade<bank_v2>(20s);         // restarts one member after the other, while the faults last
//     run.chaos();
//     run.calm();
//     group.require_equal_states();
//   }
// @endcode
//
// The members take a snapshot every few kilobytes, so restarts and lagging members exercise restore(). They compare
// their results and states every second, and any difference fails the run. So does a member that refuses its data.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/sim/simulation.hpp"

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim {

/// Refers to the members that add_service() has added. Copies refer to the same ones.
class service_group {
 public:
  /// Use add_service().
  service_group(simulation& run, std::size_t count, const std::string& name)
      : shared_(std::make_shared<shared>(run, name)) {
    raft::node_options& options = shared_->options;
    options.checks.period = std::chrono::seconds(1);
    options.snapshot_after_bytes = std::uint64_t{500} << run.random("snapshots of " + name).below(5);
    options.keep_log_bytes = 0;
    options.log.segment_bytes = 8192;
    for (node_id id = 1; id <= count; ++id) {
      shared_->members.push_back({&run.in().add_node(name + std::to_string(id)), nullptr});
      shared_->of.members[id] = name + std::to_string(id) + ":7101";
    }
    run.keep(shared_);
  }

  /// For the clients.
  [[nodiscard]] const raft::cluster& cluster() const noexcept { return shared_->of; }
  /// The machine of a member, from 1.
  [[nodiscard]] node& member(node_id id) const { return *shared_->members.at(id - 1).machine; }
  /// The options of the members' next starts. The first ones follow when the simulation runs.
  [[nodiscard]] raft::node_options& options() const noexcept { return shared_->options; }
  [[nodiscard]] raft::member_options& member_options() const noexcept { return shared_->with; }

  /// Kills a member, and starts it with this version. A member that a fault keeps down gets it at its next start.
  template <class Service>
  void run_version(node_id id) const {
    shared::member& chosen = shared_->members.at(id - 1);
    const bool is_first = !std::exchange(chosen.program, &program_of<Service>::live);
    if (is_first) {
      shared_->run.run(*chosen.machine,
                       [of = shared_.get(), id](env& on) { return of->members[id - 1].program(on, *of, id); });
    } else {
      restart(id);
    }
  }

  /// Schedules a rolling upgrade, or the way back: run_version() for each member in turn, spread over this much time.
  /// @param after  delays the whole of it.
  template <class Service>
  void upgrade(duration within, duration after = duration(0)) const {
    world& in = shared_->run.in();
    const auto count = static_cast<duration::rep>(shared_->members.size());
    for (duration::rep id = 1; id <= count; ++id) {
      in.at(in.elapsed() + after + within * id / count,
            [*this, id] { run_version<Service>(static_cast<node_id>(id)); });
    }
  }

  /// Runs the simulation until all members have had the same state at a record that is applied now, or at a later one.
  /// Then it restarts one member from a snapshot, and requires that again. Call it after calm().
  /// @throws requirement_failed, or the reason why a member has stopped.
  void require_equal_states() const {
    compare_at_first_member();
    restart(1);
    compare_at_first_member();
  }

 private:
  struct shared {
    struct member {
      node* machine;
      awaitable<void> (*program)(env&, shared&, node_id);
    };
    shared(simulation& in, const std::string& name) : run(in), of(name, {}) {}

    simulation& run;
    raft::cluster of;
    raft::node_options options;
    raft::member_options with;
    std::vector<member> members;
    bool wants_comparison = false;
  };

  void restart(node_id id) const {
    node& machine = member(id);
    if (!machine.running()) return;
    if (machine.paused()) {
      machine.in().at(machine.in().elapsed() + std::chrono::milliseconds(100), [*this, id] { restart(id); });
    } else {
      machine.crash();
      machine.start();
    }
  }

  void compare_at_first_member() const {
    shared& all = *shared_;
    all.wants_comparison = true;
    simulation::require(
        all.run.in().run_until([&all] { return !all.wants_comparison; }, std::chrono::seconds(60)),
        "the members of " + all.of.name + " could not compare their states: is one down, or of another version?");
  }

  static awaitable<void> compare_on_request(raft::basic_node_base<env>& node, shared& all) {
    constexpr duration limit = std::chrono::seconds(5);
    for (;;) {
      error_code failed = co_await node.changed(time_point::max());
      if (failed) co_return;
      if (!all.wants_comparison) continue;
      failed = co_await node.read_barrier(limit);
      if (!failed) failed = co_await node.check_state(limit);
      if (!failed) failed = co_await node.snapshot(limit);
      if (!failed) all.wants_comparison = false;
    }
  }

  // A class, because g++ 12 warns about a coroutine whose own template argument is in an anonymous namespace.
  template <class Service>
  struct program_of {
    static awaitable<void> live(env& on, shared& all, node_id id) {
      const auto state = std::make_unique<typename Service::state_type>();
      const auto self = co_await Service::open(on, all.of, id, *state, "/" + all.of.name, all.options, all.with);
      task_group running(on.get_executor());
      running.spawn(self->run());
      if (id == 1) running.spawn(compare_on_request(self->untyped().node(), all));
      co_await running.join_passing_cancellation();
    }
  };

  std::shared_ptr<shared> shared_;
};

/// Adds `count` machines, named by `name` and their ids, and starts a member with a default state on each.
template <class Service>
service_group add_service(simulation& run, std::size_t count = 3, const std::string& name = "member") {
  const service_group group(run, count, name);
  for (node_id id = 1; id <= count; ++id) group.run_version<Service>(id);
  return group;
}

}  // namespace lockstep::sim
