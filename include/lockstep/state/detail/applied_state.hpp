// applied_state: a member's state machine under each engine, with its checkpoints, their comparison with the other
// members, and the verdict. An engine feeds it committed records and snapshots; no other code touches the machine.
// state/detail/divergence.hpp has the rules of the comparison.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/state/detail/any_machine.hpp"
#include "lockstep/state/detail/crash_note.hpp"
#include "lockstep/state/detail/disk_reserve.hpp"
#include "lockstep/state/detail/divergence.hpp"
#include "lockstep/state/detail/hashing_sink.hpp"
#include "lockstep/state/detail/log_clock.hpp"
#include "lockstep/state/detail/markers.hpp"
#include "lockstep/state/reports.hpp"

#include <memory>

namespace lockstep::replicated::detail {

/// What applied_state needs from the member around it.
class state_owner {
 public:
  /// Wakes wait_for_change(), and makes the member call applied_state::look() and send its changed facts.
  virtual void notify_changed() = 0;
  /// It may return early.
  virtual awaitable<error_code> wait_for_change(time_point until) = 0;
  [[nodiscard]] virtual bool has_stopped() const = 0;
  /// Runs the task until the member stops. A member that does not run drops it.
  virtual void spawn(awaitable<void> task) = 0;
  [[nodiscard]] virtual const configuration& current_members() const = 0;
  /// The end of the log.
  [[nodiscard]] virtual index_t last_index() const = 0;
  /// Whether clients wait for this member to apply records, as they do for a leader.
  [[nodiscard]] virtual bool is_awaited() const = 0;

 protected:
  ~state_owner() = default;
};

/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class applied_state {
 public:
  /// The parts of the member that it works with. They outlive it.
  struct surroundings {
    state_owner& owner;
    peer_facts& facts;
    const lockstep::detail::log_clock<Env>& clock;
    node_markers<Env>& markers;
    gate& lock;   ///< held while the whole state is read or replaced
    gate& holds;  ///< no record may be applied while it has a holder
  };

  applied_state(Env& env, node_id id, const check_options& options, std::unique_ptr<any_machine> machine,
                const surroundings& around)
      : env_(env),
        options_(options),
        machine_(std::move(machine)),
        owner_(around.owner),
        clock_(around.clock),
        markers_(around.markers),
        lock_(around.lock),
        holds_(around.holds),
        checks_(id, static_cast<std::uint64_t>(period().count()), around.facts) {}

  /// The last record applied.
  [[nodiscard]] const position& at() const noexcept { return at_; }
  /// A restore is under way or has failed, or apply() has thrown. The state must reach no reader and no snapshot.
  [[nodiscard]] bool is_torn() const noexcept { return is_torn_; }
  [[nodiscard]] bool is_held() const noexcept { return !holds_.empty(); }

  // --- records

  /// Call it before each command. That may end a period, and hold the state until its hash has a view of it.
  /// @return false if the command must wait until the state is no longer held.
  [[nodiscard]] bool may_apply(std::uint64_t time_ns) {
    if (!checks_.ends_period(time_ns)) return true;
    make_checkpoint();
    checks_.end_period();
    return !is_held();
  }
  /// @param result  is empty. @throws apply_failed; a system_error of the machine keeps its code.
  void apply(const entry& command, byte_buffer& result);
  /// Call it after apply(), and in its place for a record that is no command.
  void pass(const position& record) {
    at_ = record;
    machine_->on_applied(at_.index);
  }
  /// Call it after each batch of records. @return whether look() has new work.
  bool end_batch(time_point now) {
    const bool was_idle = std::exchange(idle_at_, saturating_add(now, period())) == time_point::max();
    return was_idle || checks_.is_expected_at(at_);
  }

  // --- the whole state

  /// Writes the state at at(). Applying continues meanwhile, except during a hold.
  awaitable<void> save(snapshot_sink& file, lockstep::detail::disk_reserve<Env>* disk);
  /// Replaces the state. Nothing is applied meanwhile, and nothing after a failure.
  /// @param from  null for a member that keeps no state.
  awaitable<void> restore(snapshot_source* from, position upto, std::uint64_t state_bytes);
  /// Continues from a state that the machine has on its own disk, or whose position a recovery has rewritten.
  void resume_at(const position& stored, std::uint64_t state_bytes);
  [[nodiscard]] std::uint64_t state_bytes() const noexcept { return state_bytes_; }
  /// For the functions of a stored_machine, and time_ns().
  [[nodiscard]] any_machine& machine() const noexcept { return *machine_; }
  /// What the programmer should know about a long pause. It is returned once; empty: nothing.
  [[nodiscard]] std::string take_advice() { return std::exchange(advice_, {}); }

  // --- comparing

  [[nodiscard]] bool compares() const noexcept { return options_.period > duration(0); }
  /// When the period of an idle group has surely ended, so that look() is due.
  [[nodiscard]] time_point idle_at() const noexcept { return idle_at_; }
  /// Call it while no record waits: an idle group makes its checkpoint at its last record. @throws as judge().
  void look();
  /// Judges the checkpoints that have changed. @throws state_diverged. A verdict against this member is durable once
  /// the markers are synced.
  void judge();
  /// Any difference, also one of another member.
  [[nodiscard]] const std::string& difference() const noexcept { return checks_.found().text; }
  /// Whether this member may be on the wrong side of difference().
  [[nodiscard]] bool is_disputed() const noexcept { return checks_.found().is >= divergence::whose::undecided; }
  /// The newest record after which all members had this one's state; 0: none is known.
  [[nodiscard]] index_t equal_at() const noexcept { return checks_.equal_at(); }
  /// Makes all members hash their states, whatever their size, and waits for the verdict.
  /// @return no error: they are equal; diverged, timed_out, closed. Cancellation: throws operation_aborted.
  awaitable<error_code> check_state(time_point until);
  /// Compares the state now, if the group is idle. Members of a busy one meet only at the end of a period.
  /// @param patience  for the other members' hashes, once this one has its own.
  awaitable<void> compare_if_idle(duration patience);

 private:
  class reading;

  [[nodiscard]] duration period() const noexcept { return compares() ? options_.period : duration::max(); }
  [[nodiscard]] bool has_ended(time_point until) const { return owner_.has_stopped() || env_.now() >= until; }
  [[noreturn]] static void fail_at(index_t index);
  void make_checkpoint();
  [[nodiscard]] std::uint64_t bytes_to_hash() const;
  awaitable<void> hash_state(gate::holder locked, gate::holder held, std::uint64_t most_bytes);
  void ask_for_states();

  Env& env_;
  const check_options options_;
  const std::unique_ptr<any_machine> machine_;
  state_owner& owner_;
  const lockstep::detail::log_clock<Env>& clock_;
  node_markers<Env>& markers_;
  gate& lock_;
  gate& holds_;
  divergence_check checks_;

  position at_;
  bool is_torn_ = false;
  bool has_state_ = false;                    // a command was applied, or a state was loaded
  std::pair<index_t, std::uint64_t> hashed_;  // the record and the limit of the last attempt to hash the state
  std::uint64_t state_bytes_ = 0;             // as last seen
  time_point idle_at_ = time_point::max();
  std::string advice_;
  bool has_advised_ = false;
};

}  // namespace lockstep::replicated::detail

#include "lockstep/state/detail/applied_state_impl.hpp"

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class lockstep::replicated::detail::applied_state<lockstep::real::env>;
#endif
