// lifetime: takes your service through faults, a failover, a new member and a restore, under any engine.
#pragma once

#include "lockstep/raft/recover.hpp"
#include "lockstep/sim/detail/life/backups.hpp"
#include "lockstep/sim/detail/life/steps.hpp"
#include "lockstep/sim/service.hpp"

namespace lockstep::sim {

/// What lifetime() runs. Use it directly to set options, or to add clients and steps of your own.
template <class Service>
class service_life {
 public:
  using client_type = typename Service::template client<env>;
  using visit = std::function<awaitable<void>(env&, client_type&)>;

  /// Adds three members, two clients and an operator. The simulation must not run once this is destroyed.
  service_life(simulation& run, visit each_visit);
  service_life(const service_life&) = delete;

  /// The members, through which a scenario sets their options and reaches their machines.
  [[nodiscard]] const service_group& group() const noexcept { return group_; }
  /// `perform` begins with a healthy group, and may leave nodes down.
  void add_step(std::string name, std::function<void()> perform) {
    steps_.emplace_back(std::move(name), std::move(perform));
  }
  /// Takes each step once, in the seed's order. After each, all members must become ready, and a visit must complete.
  /// @throws requirement_failed, or the reason why a member or a client has stopped.
  void live();

  // --- for steps

  /// The leader when the step began.
  [[nodiscard]] node_id leader() const noexcept { return leader_; }
  /// Lets the seed choose a member other than leader().
  [[nodiscard]] node_id draw_follower();
  /// Moves the lead, as `lockstep-ctl transfer` does.
  void transfer(node_id successor, bool forces = false);

 private:
  static constexpr detail::life::engine kind = detail::life::engine_of<typename Service::engine_options>;

  class visited_site;

  awaitable<void> keep_visiting(env& on);
  awaitable<void> visit_once(env& on, client_type& client);
  void add_drawn_steps();
  void await_service();
  void replace_member();
  void restore();

  simulation& run_;
  const visit visit_;
  const service_group group_ = add_service<Service>(run_);
  const std::unique_ptr<visited_site> site_;
  std::vector<std::pair<std::string, std::function<void()>>> steps_;
  node_id leader_ = 0;
  std::uint64_t visits_ = 0;
};

/// Runs three members through faults, ended sessions, a skipped day, a failover, a new member, a restore and restarts.
/// Two clients call `each_visit` again and again. It checks its answers with simulation::require(), and returns within
/// a minute. A crash or a system_error may end it anywhere, but an error of the service's own fails the run: a read()
/// that throws, or a request or an answer that is too long or cannot be decoded.
///
/// No step loses an acknowledged request, as long as the sequencer has quorum_acks. For that, the clients stop before a
/// restore, and before a change of a leader that acknowledges alone.
///
/// @code
/// awaitable<void> visit(sim::env& env, bank::client<sim::env>& client);   // some calls, and checks of their answers
/// void scenario(sim::simulation& run) { sim::lifetime<bank>(run, visit); }
/// @endcode
///
/// @param configure  sets the options that the deployed program sets. The simulator keeps its own `checks`.
/// @param on_open    see service_group::on_open().
template <class Service>
void lifetime(simulation& run, typename service_life<Service>::visit each_visit,
              const std::function<void(typename Service::engine_options&)>& configure = {},
              service_group::opener<std::type_identity_t<Service>> on_open = {}) {
  const auto life = std::make_shared<service_life<Service>>(run, std::move(each_visit));
  run.keep(life);
  auto& options = life->group().template options<Service>();
  const replicated::check_options checks = options.checks;
  if (configure) configure(options);
  options.checks = checks;
  life->group().template on_open<Service>() = std::move(on_open);
  life->live();
}

}  // namespace lockstep::sim

#include "lockstep/sim/detail/lifetime_impl.hpp"
