// add_service: runs the members of a service, under any engine, in a simulation. sim/lifetime.hpp goes further.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/sim/detail/life/machine.hpp"
#include "lockstep/sim/detail/service_observer.hpp"
#include "lockstep/sim/simulation.hpp"

#include <any>
#include <deque>
#include <functional>
#include <list>
#include <map>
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
  /// The type of service_program::on_open, for the simulator.
  template <class Service>
  using opener = std::function<void(env&, replicated::service_member<env, Service>&)>;

  /// Use add_service().
  service_group(simulation& run, std::size_t count, const std::string& name)
      : shared_(std::make_shared<shared>(run, name)) {
    raft::node_options& options = shared_->options;
    options.checks.period = std::chrono::seconds(1);
    options.snapshot_after_bytes = std::uint64_t{500} << run.random("snapshots of " + name).below(5);
    options.keep_log_bytes = 0;
    options.log.segment_bytes = 8192;
    for (node_id id = 1; id <= count; ++id) shared_->of.members[id] = add_machine().where;
    for (machine& each : shared_->machines) each.listed = shared_->of.members;
    run.keep(shared_);
  }

  /// For the clients.
  [[nodiscard]] const raft::cluster& cluster() const noexcept { return shared_->of; }
  /// The machine of a member, from 1.
  [[nodiscard]] node& member(node_id id) const { return shared_->machines.at(id - 1).host; }
  /// The options of the members' next starts. The first ones follow when the simulation runs.
  [[nodiscard]] raft::node_options& options() const noexcept { return shared_->options; }
  /// The same under any engine.
  template <class Service>
  [[nodiscard]] typename Service::engine_options& options() const {
    return options_in<Service>(*shared_);
  }
  /// The options of the service layer, which apply from each member's next start.
  [[nodiscard]] raft::member_options& member_options() const noexcept { return shared_->with; }
  /// Gets each member of that version before it runs, for while_leading() or own methods. It applies from each
  /// member's next start.
  template <class Service>
  [[nodiscard]] opener<Service>& on_open() const {
    auto* const found = shared_->find<opener<Service>>();
    return found ? *found : shared_->by_type.emplace_back().emplace<opener<Service>>();
  }

  /// Kills a member, and starts it with this version. A member that a fault keeps down gets it at its next start.
  template <class Service>
  void run_version(node_id id) const {
    machine& chosen = shared_->machines.at(id - 1);
    shared_->versions[id] = &program_of<Service>::live;
    chosen.host.lives() == 0 ? chosen.start() : restart(id);
  }

  /// Schedules a rolling upgrade, or the way back: run_version() for each member in turn, spread over this much time.
  /// @param delay  delays the whole of it.
  template <class Service>
  void upgrade(duration period, duration delay = duration(0)) const {
    world& in = shared_->run.in();
    const auto count = static_cast<duration::rep>(shared_->machines.size());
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
  using machine = detail::life::machine;

  struct shared {
    shared(simulation& in, const std::string& name) : run(in), of(name, {}) {}

    simulation& run;
    raft::cluster of;
    raft::node_options options;
    std::list<std::any> by_type;  // the options of other engines, and each service's on_open
    raft::member_options with;
    std::deque<machine> machines;
    std::map<node_id, awaitable<void> (*)(env&, shared&, machine&)> versions;
    detail::service_findings findings;
    bool wants_comparison = false;

    /// Null unless it was added.
    template <class T>
    T* find() {
      for (std::any& each : by_type) {
        if (T* const found = std::any_cast<T>(&each)) return found;
      }
      return nullptr;
    }
  };

  [[nodiscard]] machine& add_machine() const {
    shared& all = *shared_;
    const node_id id = all.machines.size() + 1;
    const std::string host = cluster().name + std::to_string(id);
    machine& added = all.machines.emplace_back(all.run, id, host, host + ":7101", "/" + cluster().name);
    added.program = [&all, &added](env& on) { return all.versions.at(added.id)(on, all, added); };
    return added;
  }

  template <class Service>
  static typename Service::engine_options& options_in(shared& all) {
    using type = typename Service::engine_options;
    if constexpr (detail::raft_service<Service>) {
      return all.options;
    } else {
      if (type* const found = all.find<type>()) return *found;
      type& made = all.by_type.emplace_back().emplace<type>();
      made.checks = all.options.checks;
      made.snapshots.snapshot_after_bytes = all.options.snapshot_after_bytes;
      made.snapshots.keep_log_bytes = 1;
      detail::life::log_options_in(made) = all.options.log;
      return made;
    }
  }

  void restart(node_id id) const {
    node& host = member(id);
    if (!host.running()) return;
    if (host.paused()) {
      host.in().at(host.in().elapsed() + std::chrono::milliseconds(100), [*this, id] { restart(id); });
    } else {
      host.crash();
      host.start();
    }
  }

  void compare_at_first_member() const {
    shared& all = *shared_;
    all.wants_comparison = true;
    if (all.run.in().run_until([&all] { return !all.wants_comparison; }, std::chrono::seconds(60))) return;
    std::string why = "is one down, or of another version? Do their `checks` allow it?";
    for (const machine& each : all.machines) {
      if (!each.last_trouble.empty()) why += " The last warning of " + each.host.name + ": " + each.last_trouble + ".";
    }
    throw requirement_failed("the members of " + all.of.name + " could not compare their states: " + why);
  }

  // A class, because g++ 12 warns about a coroutine whose own template argument is in an anonymous namespace.
  template <class Service>
  struct program_of {
    static awaitable<void> live(env& on, shared& all, machine& at) {
      const auto state = std::make_unique<typename Service::state_type>();
      const std::uint64_t earlier_faults = at.host.storage.faults_hit();
      const auto& options = options_in<Service>(all);
      const replicated::member_options with = at.reporting(on, all.with);
      raft::cluster group(all.of.name, at.listed);
      group.members[at.id] = at.where;
      auto opening = at.listed.empty() ? Service::open_to_join(on, group, at.id, *state, at.directory, options, with)
                                       : Service::open(on, group, at.id, *state, at.directory, options, with);
      const auto self = co_await std::move(opening);
      // Only the run for a failure's report has a timeline.
      detail::observer_of<Service> observer(all.findings, at.host.name,
                                            replicated::detail::simulator_access::machine_of(*self),
                                            all.run.in().keep_timeline);
      const auto* const also = all.find<opener<Service>>();
      const bool has_work = also && *also;
      if (has_work) (*also)(on, *self);
      const auto running = std::make_shared<detail::life::running_service<Service>>(on, *self);
      at.running = running;
      running->tasks.spawn(self->run());
      running->tasks.spawn(compare_on_request(on, self->untyped(), all, at.id));
      try {
        co_await running->tasks.join_passing_cancellation();
      } catch (const replicated::state_diverged& error) {
        const std::string where = observer.explain_divergence();
        if (where.empty()) throw;
        throw replicated::state_diverged(std::string(error.what()) + ". The first difference: " + where);
      } catch (const system_error& error) {
        if (!has_work || all.findings.is_fault_of_world(error, at.host.storage.faults_hit() != earlier_faults)) throw;
        throw requirement_failed(at.host.name +
                                 " has stopped, perhaps by its work under while_leading(): " + error.what());
      }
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
