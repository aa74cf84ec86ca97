// lifetime: takes your service through faults, a failover, a new member and a restore, under any engine.
#pragma once

#include "lockstep/raft/recover.hpp"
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
  using job = std::function<awaitable<bool>(env&)>;
  static constexpr bool has_promotions = replicated::detail::has_promotions<typename Service::engine_options>;
  static constexpr duration patience = std::chrono::seconds(120);

  awaitable<void> keep_visiting(env& on);
  void stop_clients();

  awaitable<void> do_job(env& on);
  void insist(const std::string& what, job attempt);
  awaitable<bool> ask(env& on, address member, std::uint32_t method, const byte_buffer& arguments);
  awaitable<bool> check_health(env& on);
  awaitable<bool> back_up(env& on);
  static awaitable<void> restore_member(env& on, raft::recovery_options options);
  [[nodiscard]] address address_of(node_id id) const { return address(group_.cluster().members.at(id)); }
  [[nodiscard]] std::vector<node*> machines() const;
  void change(replicated::change_type type, node_id id);
  void await_service();

  void suffer_faults();
  void end_sessions();
  void skip_time();
  void fail_over();
  void replace_member();
  void restore();

  simulation& run_;
  const visit visit_;
  const service_group group_ = add_service<Service>(run_);
  random_stream random_ = run_.random("lifetime");
  std::vector<std::pair<std::string, std::function<void()>>> steps_;
  std::vector<node*> clients_;
  node* operator_ = nullptr;
  job job_;
  bool is_job_done_ = true;
  std::string obstacle_;  // why the job's last attempt has failed
  node_id leader_ = 0;
  std::uint64_t visits_ = 0;
};

/// Runs three members through faults, ended sessions, a skipped day, a failover, a new member and a restore.
/// Two clients call `each_visit` again and again. It checks its answers with simulation::require(), and returns within
/// a minute. A crash or a system_error may end it anywhere. No step loses an acknowledged request, as long as the
/// sequencer has quorum_acks.
///
/// @code
/// awaitable<void> visit(sim::env& env, bank::client<sim::env>& client);   // some calls, and checks of their answers
/// void scenario(sim::simulation& run) { sim::lifetime<bank>(run, visit); }
/// @endcode
template <class Service>
void lifetime(simulation& run, typename service_life<Service>::visit each_visit) {
  const auto life = std::make_shared<service_life<Service>>(run, std::move(each_visit));
  run.keep(life);
  life->live();
}

}  // namespace lockstep::sim

#include "lockstep/sim/detail/lifetime_impl.hpp"
