// Replicates a state machine by the sequencer.
#pragma once

#include "lockstep/rpc/serve.hpp"
#include "lockstep/sequencer/detail/ordering.hpp"

namespace lockstep::sequencer {

/// Replicates a replicated::state_machine by the sequencer. Each member applies the ordered messages, takes snapshots
/// and compacts its log. A member that is new or far behind gets a snapshot. For typed requests and remote clients, use
/// sequencer::service.
///
/// @code
///   sequencer::state_options options("bank", 1, {{1, address("10.0.0.1:5001")}, {2, address("10.0.0.2:5001")}, …});
///   const auto member = co_await sequencer::state_member::open(env, options, machine);
///   group.spawn(serve(env, *member, address("0.0.0.0:5001")));
///   const replicated::group_answer done = co_await member->apply(command, 2s);   // on any member
/// @endcode
///
/// Without member_options::quorum_acks, applied commands may leave the order. The machine is then rolled back to an
/// earlier state. docs/sequencer.md has the guarantees.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_state_member final {
 public:
  /// Opens or creates the directory, and loads its snapshot into the machine.
  /// @param env, machine  outlive the member. The machine is in its state before the first command.
  /// @throws as basic_member::open(), also when it is cancelled; replicated::state_diverged, if an earlier start has
  /// ended so.
  template <replicated::state_machine Machine>
  static awaitable<std::unique_ptr<basic_state_member>> open(Env& env, state_options options, Machine& machine) {
    return open_erased(env, std::move(options),
                       std::make_unique<replicated::detail::machine_adaptor<Machine>>(machine));
  }

  /// The server's handshake options, with this member's identity. serve() calls it.
  [[nodiscard]] channel_options hello() const { return ordering_->hello(); }
  /// Registers the connections between members with a server that does not run yet. serve() calls it.
  void serve_on(basic_server<Env>& port) { ordering_->serve_on(port); }
  /// Takes part in the group and takes snapshots, until close(). Call it once.
  /// @throws what basic_member::run() throws; replicated::apply_failed, replicated::state_diverged.
  awaitable<void> run() { return ordering_->run(); }
  /// Ends the waiting calls and run(), and closes the files and the connections. Idempotent.
  awaitable<void> close() { return ordering_->close(); }

  /// Applies `command` exactly once, and returns this member's result. @param limit  how long to wait.
  /// @return errors: not_leader, overloaded or no_space_on_device, and nothing was changed; timed_out with
  ///   outcome_unknown; record_too_large; answer_lost, if the command has reached this member in a snapshot.
  awaitable<replicated::group_answer> apply(bytes_view command, duration limit) {
    const std::size_t allowed = ordering_->max_command_bytes();
    if (command.size() > allowed) co_return lockstep::detail::too_large_answer(command.size(), allowed);
    const time_point now = env_.now();
    const time_point deadline = saturating_add(now, limit);
    typename lockstep::detail::room_keeper<Env>::claim room(parts_.room(), command.size());
    std::vector<std::byte> copy;
    if (!room.try_enter(now)) {
      copy.assign(command.begin(), command.end());  // as in say()
      command = copy;
      replicated::group_answer refusal = co_await room.wait(deadline);
      if (!refusal.ok()) co_return refusal;
      if (deadline != time_point::max()) limit = deadline - env_.now();
    }
    const auto claim = parts_.results().claim_after(at().index);
    const outcome said = co_await ordering_->member().say(command, limit);
    error_code late;
    while (said.ordered() && at().index < said.index && !late) {
      late = co_await ordering_->wait_until_applied(said.index, deadline);
    }
    if (said.ordered()) co_return parts_.results().take(claim, said.index);
    if (!said.status) co_return lockstep::detail::timed_out_answer();
    if (said.status == submit_status::overloaded) co_return replicated::busy_answer();
    replicated::group_answer failed;
    failed.error = errc::not_leader;
    co_return failed;
  }

  /// Whether this member believes that it leads. A deposed leader notices late.
  [[nodiscard]] bool leads() const { return ordering_->member().leads(); }
  /// Why clients should use another member, and the program should not read the machine. Empty: it is ready.
  [[nodiscard]] std::string not_ready() { return ordering_->not_ready(); }
  /// The member's metrics in Prometheus' text format; docs/embedding.md has the names.
  [[nodiscard]] std::string metrics_text() { return ordering_->metrics_text(); }
  /// The last command applied.
  [[nodiscard]] position at() const { return parts_.at(); }
  /// The newest record after which all members had this one's state; 0: none is known.
  [[nodiscard]] index_t equal_at() const noexcept { return parts_.state().equal_at(); }
  /// The sequencer node underneath, for its status and its log.
  [[nodiscard]] basic_node<Env>& node() noexcept { return ordering_->node(); }

 private:
  static awaitable<std::unique_ptr<basic_state_member>> open_erased(
      Env& env, state_options options, std::unique_ptr<replicated::detail::any_machine> machine) {
    auto opening = detail::ordering<Env>::open(env, std::move(options), std::move(machine));
    std::unique_ptr<detail::ordering<Env>> opened = co_await std::move(opening);
    co_return std::unique_ptr<basic_state_member>(new basic_state_member(env, std::move(opened)));
  }
  basic_state_member(Env& env, std::unique_ptr<detail::ordering<Env>> opened)
      : env_(env), ordering_(std::move(opened)) {}

  Env& env_;
  const std::unique_ptr<detail::ordering<Env>> ordering_;
  lockstep::detail::member_parts<Env>& parts_ = ordering_->parts();
};

using state_member = basic_state_member<real::env>;

}  // namespace lockstep::sequencer

#ifdef LOCKSTEP_SEPARATE_SEQUENCER  // see lockstep/compiled.hpp
extern template class lockstep::sequencer::basic_state_member<lockstep::real::env>;
#endif
