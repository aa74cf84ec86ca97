// Replicates a state machine from a leader to its followers.
#pragma once

#include "lockstep/rpc/serve.hpp"
#include "lockstep/service/leader_route.hpp"
#include "lockstep/shipping/detail/ordering.hpp"

namespace lockstep::shipping {

/// Replicates a replicated::state_machine from a leader that ships its log to followers. For typed requests and remote
/// clients, use shipping::service.
///
/// @code
///   shipping::member_options options("bank", 1, {{1, address("10.0.0.1:5001")}, {2, address("10.0.0.2:5001")}});
///   const auto member = co_await shipping::member::open(env, options, machine);
///   group.spawn(serve(env, *member, address("0.0.0.0:5001")));
///   const replicated::group_answer done = co_await member->apply(command, 2s);   // on any member
///   ...
///   const std::string loss = co_await member->promote();                   // on the next leader
/// @endcode
///
/// The member with the lowest id leads first, once a majority has told it that the group is new. Nothing is elected:
/// only promote() changes the leader. A write is acknowledged when it is durable on the leader and on min_followers.
/// docs/shipping.md has the guarantees.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_member final {
 public:
  /// Opens or creates the directory. It repairs damaged files from the other members, which it waits for up to 10 s.
  /// @param env, machine  outlive the member. The machine is in its state before the first command.
  /// @throws system_error: wrong_cluster or wrong_node for the directory of another group, way or node; log_locked,
  ///   corrupt, or the file system's error; replicated::apply_failed; replicated::state_diverged, if an earlier start
  ///   has ended so.
  /// Cancellation: closes what it has opened, and throws operation_aborted.
  template <replicated::state_machine Machine>
  static awaitable<std::unique_ptr<basic_member>> open(Env& env, member_options options, Machine& machine) {
    return open_erased(env, std::move(options),
                       std::make_unique<replicated::detail::machine_adaptor<Machine>>(machine));
  }

  /// The server's handshake options, with this member's identity. serve() calls it.
  [[nodiscard]] channel_options hello() const { return ordering_->hello(); }
  /// Registers the connections between members with a server that does not run yet. serve() calls it.
  void serve_on(basic_server<Env>& port) { ordering_->serve_on(port); }
  /// Leads or follows until close(). Call it once.
  /// @throws the error of the disk, replicated::apply_failed, replicated::state_diverged.
  awaitable<void> run() { return ordering_->run(); }
  /// Stops the member and closes its files. A leader first lets its connected followers finish, for as long as they
  /// make progress. Idempotent.
  awaitable<void> close() { return ordering_->close(); }

  /// Applies `command` on the leader, at most once, and returns its result. A follower forwards it.
  /// @param limit  how long to wait, for a leader and for its acknowledgement.
  /// @return errors: not_leader, overloaded or no_space_on_device, and nothing was changed; timed_out with
  ///   outcome_unknown; record_too_large.
  awaitable<replicated::group_answer> apply(bytes_view command, duration limit);
  /// Waits until this member has applied the command at `place`, so that a read here sees it.
  /// @return no error; diverged: the command was lost with its leader; timed_out, closed.
  awaitable<error_code> applied(position place, duration limit) {
    return node_.store().wait_applied(place, saturating_add(env_.now(), limit));
  }
  /// Makes this member the leader. It fences the members that it reaches, and fetches the best of their logs.
  /// @param forces  goes on if too few answer, or if their writes cannot be fetched.
  /// @return why writes may be missing; empty: none is. @throws shipping::error; it may be repeated.
  /// Cancellation: ends the wait only; a promotion that has begun goes on.
  awaitable<std::string> promote(bool forces = false) { return node_.promote(forces); }
  /// Promotes this member whenever it does not lead, until it is cancelled. Refusals and possible losses become events.
  /// Give it to election::member::while_leading(): two members that run it take the lead from each other.
  awaitable<void> keep_leading() { return ordering_->keep_leading(); }

  /// Whether this member believes that it leads. A deposed leader notices late.
  [[nodiscard]] bool leads() const { return node_.leads(); }
  /// Why clients should use another member, and the program should not read the machine. Empty: it is ready.
  [[nodiscard]] std::string not_ready() { return ordering_->not_ready(); }
  /// The member's metrics in Prometheus' text format; docs/embedding.md has the names.
  [[nodiscard]] std::string metrics_text() { return ordering_->metrics_text(); }
  /// The last record applied.
  [[nodiscard]] position at() const { return parts_.at(); }
  /// The newest record after which all members had this one's state; 0: none is known.
  [[nodiscard]] index_t equal_at() const noexcept { return parts_.state().equal_at(); }
  /// The shipping node underneath, for its role, its log and its followers.
  [[nodiscard]] basic_node<Env>& node() noexcept { return node_; }

 private:
  static awaitable<std::unique_ptr<basic_member>> open_erased(
      Env& env, member_options options, std::unique_ptr<replicated::detail::any_machine> machine) {
    auto opening = detail::ordering<Env>::open(env, std::move(options), std::move(machine));
    std::unique_ptr<detail::ordering<Env>> opened = co_await std::move(opening);
    co_return std::unique_ptr<basic_member>(new basic_member(env, std::move(opened)));
  }

  basic_member(Env& env, std::unique_ptr<detail::ordering<Env>> opened);
  awaitable<replicated::group_answer> apply_here(bytes_view command, std::uint64_t session, time_point deadline);
  awaitable<replicated::group_answer> forward(bytes_view command, time_point deadline);
  awaitable<replicated::group_answer> call_leader(bytes_view command, duration limit);
  awaitable<void> answer_forwarded(const rpc_request& in, rpc_reply& out);

  Env& env_;
  const std::unique_ptr<detail::ordering<Env>> ordering_;
  basic_node<Env>& node_ = ordering_->node();
  lockstep::detail::member_parts<Env>& parts_ = ordering_->parts();
  const std::uint64_t own_session_ = env_.random() | 1;    // of this incarnation's commands
  std::map<std::string, admission_queue<Env>> forwarded_;  // by leader, so that a dead one holds up no command
};

using member = basic_member<real::env>;

}  // namespace lockstep::shipping

#include "lockstep/shipping/detail/member_impl.hpp"

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::basic_member<lockstep::real::env>;
#endif
