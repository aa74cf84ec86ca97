// add_service: runs the members of a service, under any engine, in a simulation. sim/lifetime.hpp goes further.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/sim/simulation.hpp"

#include <any>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim {

template <class Service>
class service_life;

namespace detail {
template <class Service>
concept raft_service = std::same_as<typename Service::engine_options, raft::node_options>;
}  // namespace detail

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
    while (shared_->members.size() < count) (void)add_machine();
    shared_->founders = shared_->of;
    run.keep(shared_);
  }

  /// For the clients.
  [[nodiscard]] const raft::cluster& cluster() const noexcept { return shared_->of; }
  /// The machine of a member, from 1.
  [[nodiscard]] node& member(node_id id) const { return *shared_->members.at(id - 1).machine; }
  /// The options of the members' next starts. The first ones follow when the simulation runs.
  [[nodiscard]] raft::node_options& options() const noexcept { return shared_->options; }
  /// The same under any engine.
  template <class Service>
  [[nodiscard]] typename Service::engine_options& options() const {
    return options_in<Service>(*shared_);
  }
  /// The options of the service layer, which apply from each member's next start.
  [[nodiscard]] raft::member_options& member_options() const noexcept { return shared_->with; }

  /// Kills a member, and starts it with this version. A member that a fault keeps down gets it at its next start.
  template <class Service>
  void run_version(node_id id) const {
    run_program(id, &program_of<Service>::live);
  }

  /// Schedules a rolling upgrade, or the way back: run_version() for each member in turn, spread over this much time.
  /// @param delay  delays the whole of it.
  template <class Service>
  void upgrade(duration period, duration delay = duration(0)) const {
    world& in = shared_->run.in();
    const auto count = static_cast<duration::rep>(shared_->members.size());
    for (duration::rep id = 1; id <= count; ++id) {
      in.at(in.elapsed() + delay + period * id / count,
            [*this, id] { run_version<Service>(static_cast<node_id>(id)); });
    }
  }

  /// Runs the simulation until all members have had the same state at a record that is applied now, or at a later one.
  /// Then it restarts one member from a snapshot, and requires that again. Call it after calm().
  /// @throws requirement_failed, or the reason why a member has stopped.
  void require_equal_states() const {
    compare_at_first_member();
    restart(cluster().members.begin()->first);
    compare_at_first_member();
  }

 private:
  template <class Service>
  friend class service_life;

  struct shared {
    struct member {
      node* machine;
      awaitable<void> (*program)(env&, shared&, node_id);
      std::function<awaitable<void>(env&)> prepare;  // runs before the next start
    };
    shared(simulation& in, const std::string& name) : run(in), of(name, {}) {}

    simulation& run;
    raft::cluster of;
    raft::cluster founders = of;
    raft::node_options options;
    std::list<std::any> other_options;  // one for each engine
    raft::member_options with;
    std::vector<member> members;
    bool wants_comparison = false;
  };

  [[nodiscard]] node_id add_machine() const {
    const node_id id = shared_->members.size() + 1;
    const std::string host = cluster().name + std::to_string(id);
    shared_->members.push_back({&shared_->run.in().add_node(host), nullptr, nullptr});
    shared_->of.members[id] = host + ":7101";
    return id;
  }

  template <class Service>
  static typename Service::engine_options& options_in(shared& all) {
    using type = typename Service::engine_options;
    if constexpr (detail::raft_service<Service>) {
      return all.options;
    } else {
      for (std::any& each : all.other_options) {
        if (type* const found = std::any_cast<type>(&each)) return *found;
      }
      type& made = all.other_options.emplace_back().emplace<type>();
      made.checks = all.options.checks;
      made.snapshots.snapshot_after_bytes = all.options.snapshot_after_bytes;
      made.snapshots.keep_log_bytes = 1;
      if constexpr (requires { made.log; }) {
        made.log = all.options.log;
      } else {
        made.ordering.log = all.options.log;
      }
      return made;
    }
  }

  void run_program(node_id id, decltype(shared::member::program) program) const {
    shared::member& chosen = shared_->members.at(id - 1);
    const bool is_first = !std::exchange(chosen.program, program);
    if (is_first) {
      shared_->run.run(*chosen.machine, [of = shared_.get(), id](env& on) { return start(on, *of, id); });
    } else {
      restart(id);
    }
  }

  // A removed member's machine stays idle, because calm() starts every machine.
  static awaitable<void> start(env& on, shared& all, node_id id) {
    while (!all.of.members.contains(id)) co_await sleep_for(on, std::chrono::hours(24));
    const auto prepare = std::exchange(all.members[id - 1].prepare, nullptr);
    if (prepare) co_await prepare(on);
    co_await all.members[id - 1].program(on, all, id);
  }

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

  // A class, because g++ 12 warns about a coroutine whose own template argument is in an anonymous namespace.
  template <class Service>
  struct program_of {
    static awaitable<void> live(env& on, shared& all, node_id id) {
      const auto state = std::make_unique<typename Service::state_type>();
      const std::string directory = "/" + all.of.name;
      const auto& options = options_in<Service>(all);
      auto opening = all.founders.members.contains(id)
                         ? Service::open(on, all.founders, id, *state, directory, options, all.with)
                         : Service::open_to_join(on, all.of, id, *state, directory, options, all.with);
      const auto self = co_await std::move(opening);
      task_group running(on.get_executor());
      running.spawn(self->run());
      running.spawn(compare_on_request(on, self->untyped(), all, id));
      co_await running.join_passing_cancellation();
    }

    using untyped_member = typename Service::engine::template member<env, typename Service::machine>;
    static awaitable<void> compare_on_request(env& on, untyped_member& self, shared& all, node_id id) {
      constexpr duration limit = std::chrono::seconds(5);
      for (;;) {
        co_await sleep_for(on, std::chrono::milliseconds(250));
        if (!all.wants_comparison || id != all.of.members.begin()->first) continue;
        error_code failed;
        if constexpr (detail::raft_service<Service>) {
          failed = co_await self.read_barrier(limit);
        } else if (!self.not_ready().empty()) {
          continue;
        }
        if (!failed) failed = co_await self.check_state(limit);
        if (!failed) failed = co_await self.snapshot(limit);
        if (!failed) all.wants_comparison = false;
      }
    }
  };

  std::shared_ptr<shared> shared_;
};

/// Adds `count` machines, named by `name` and their ids, and starts a member with a default state on each.
///
/// @code
/// void scenario(sim::simulation& run) {
///   const sim::service_group group = sim::add_service<bank_v1>(run, 3);
///   run.add("ann", [group](sim::env& on) { return deposit_forever(on, group.cluster()); });
///   group.upgrade<bank_v2>(20s);         // restarts one member after the other, while the faults last
///   run.chaos();
///   run.calm();
///   group.require_equal_states();
/// }
/// @endcode
///
/// The members take a snapshot every few kilobytes, so restarts and lagging members exercise restore(). They compare
/// their results and states every second, and any difference fails the run. So does a member that refuses its data.
template <class Service>
service_group add_service(simulation& run, std::size_t count = 3, const std::string& name = "member") {
  const service_group group(run, count, name);
  for (node_id id = 1; id <= count; ++id) group.run_version<Service>(id);
  return group;
}

}  // namespace lockstep::sim
