// node_context: what all parts of a Raft node share. Each of its pieces owns its state, and only a step changes the
// core.
#pragma once

#include "lockstep/async/uncancellable.hpp"
#include "lockstep/driver/driver.hpp"
#include "lockstep/flow/detail/leader_intake.hpp"
#include "lockstep/raft/core.hpp"
#include "lockstep/raft/detail/node/callers.hpp"
#include "lockstep/raft/detail/node/health.hpp"
#include "lockstep/raft/detail/node/storage.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/detail/markers.hpp"
#include "lockstep/state/detail/peer_facts.hpp"

#include <functional>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::raft::detail {

/// A member has admitted its calls already. Unlike a program, it can repeat them at another node, so they do not wait
/// long for a node that does not lead.
enum class called_by : std::uint8_t { program, member };

/// The log as the core sees it. A witness encodes its own records, so its chain differs from the leader's. The view
/// hides that chain.
template <environment Env>
struct node_log_view {
  basic_append_log<Env>* log = nullptr;
  bool witness = false;

  [[nodiscard]] position base() const { return visible(log->base()); }
  [[nodiscard]] position last() const { return visible(log->last()); }
  [[nodiscard]] position acked() const { return visible(log->acked()); }
  [[nodiscard]] std::optional<position> position_at(index_t index) {
    const std::optional<position> found = log->position_at(index);
    return found ? std::optional(visible(*found)) : std::nullopt;
  }

 private:
  [[nodiscard]] position visible(position at) const noexcept {
    if (witness) at.chain = 0;
    return at;
  }
};

/// Reports to the source of an input how its effects went. These faults concern that caller or connection only.
struct step_result {
  buffer_donor* read_buffer = nullptr;       ///< set by the source: the holder of the message's records
  bool performed = false;                    ///< false: the effects wait for the disk, or the node has stopped
  std::optional<system_error> append_error;  ///< the log rejected a record, for example because the disk is full
  std::optional<system_error> read_error;    ///< the core could not read the log, and dropped the message
  bool bad_records = false;                  ///< the received records failed verification
  bool offer_accepted = false;               ///< see effects
  std::string refused;                       ///< see effects
};

template <environment Env>
class node_context {
 public:
  node_context(Env& on, node_options given, lockstep::detail::core_host<effects>& host);

  using core_type = raft::core<node_log_view<Env>>;

  [[nodiscard]] Env& env() const noexcept { return env_; }
  [[nodiscard]] const node_options& options() const noexcept { return options_; }
  [[nodiscard]] const core_type& core() const noexcept { return *core_; }
  /// For the input of a step, and for what the driver reports to the core.
  [[nodiscard]] core_type& core_for_step() noexcept { return *core_; }
  [[nodiscard]] bool has_core() const noexcept { return core_.has_value(); }
  [[nodiscard]] lockstep::detail::driver<Env, effects>& driver() noexcept { return driver_; }
  [[nodiscard]] const lockstep::detail::driver<Env, effects>& driver() const noexcept { return driver_; }
  [[nodiscard]] node_storage<Env>& storage() noexcept { return storage_; }
  [[nodiscard]] const node_storage<Env>& storage() const noexcept { return storage_; }
  [[nodiscard]] node_markers<Env>& markers() noexcept { return markers_; }
  [[nodiscard]] const node_markers<Env>& markers() const noexcept { return markers_; }
  [[nodiscard]] log_clock<Env>& clock() noexcept { return clock_; }
  [[nodiscard]] peer_facts& facts() noexcept { return facts_; }
  [[nodiscard]] const peer_facts& facts() const noexcept { return facts_; }
  [[nodiscard]] node_health& health() noexcept { return health_; }
  [[nodiscard]] const node_health& health() const noexcept { return health_; }
  [[nodiscard]] waiting_callers<Env>& callers() noexcept { return callers_; }
  [[nodiscard]] lockstep::detail::leader_intake<Env>& intake() noexcept { return intake_; }

  /// What a member must announce, because it would otherwise misread records of the log. Empty: nothing.
  [[nodiscard]] std::string_view needed_features() const noexcept { return needed_features_; }
  /// @param literal  must stay valid.
  void require_features(std::string_view literal) noexcept { needed_features_ = literal; }

  void start_core(stored_state stored);

  void warn(const std::string& text) const {
    if (options_.on_damage) options_.on_damage(text);
  }
  void note_repair(const std::string& text) {
    health_.count_repair();
    warn(text);
    notify_changed();
  }

  [[nodiscard]] detail::condition condition() const {
    return condition_of(storage_.repair(), markers_.why_waiting(), facts_.own().has(trait::catches_up));
  }
  [[nodiscard]] bool may(right wanted) const { return condition().may(wanted); }

  [[nodiscard]] basic_append_log<Env>& log() const noexcept { return storage_.log(); }
  [[nodiscard]] node_id id() const noexcept { return options_.core.id; }
  [[nodiscard]] bool leads() const noexcept { return core_->role() == role::leader; }
  [[nodiscard]] bool members_are_committed() const noexcept { return core_->members_index() <= core_->commit(); }
  [[nodiscard]] bool stopped() const noexcept { return driver_.stopped(); }
  [[nodiscard]] instant now() const { return driver_.now(); }
  [[nodiscard]] bool log_waits() const noexcept { return log().acked().index < log().last().index; }
  [[nodiscard]] bool is_stalled() const { return health_.is_stalled(log_waits(), env_.now()); }

  /// A witness does not see the times of commands, and a log that is being repaired is ahead of the clock.
  [[nodiscard]] clock_reading own_clock() const {
    return {log().last(), options_.witness || !may(right::follow) ? 0 : clock_.read(env_.now())};
  }
  /// Stores, without a sync, that the record at `applied` is committed, and the log time.
  void note_commit(position applied) { storage_.commits().note(applied, clock_.read(env_.now())); }

  // --- inputs

  /// Waits until step() may be called, or until `until`.
  awaitable<void> wait_while_busy(time_point until = time_point::max());
  /// Calls driver_.step(), unless the node has stopped. The program's calls never need the disk first, so their
  /// `result` is final on return. After a message, the caller must wait_until_performed().
  template <class Input>
  void step(step_result& result, const Input& input) {
    if (stopped()) return;
    result_ = &result;
    driver_.step(input);
  }
  /// The step for a message of another node. It is in node/replication.hpp.
  void receive(step_result& result, const message& in);
  /// @throws system_error: closed. Cancellation: not honoured, because the effects point into the caller's message.
  awaitable<void> wait_until_performed(const step_result& result);
  /// Hands the result of the current step to perform(). Null if the input came from the node itself.
  step_result* take_result() noexcept { return std::exchange(result_, nullptr); }

  // --- waiting

  /// Waits for the next step, for notify_changed(), or for `until`. It may return earlier.
  awaitable<error_code> wait_for_change(time_point until = time_point::max()) {
    callers_.deadlines().at(until);
    return driver_.stepped().wait();
  }
  /// Announces a change outside the core: of the applied index, a snapshot, a connection, or the health.
  void notify_changed() { driver_.stepped().notify_all(); }
  /// Makes every pending call check its deadline, and whether the node has stopped.
  void wake_callers();
  /// Call it after each input, and when the node stops.
  void follow_role() {
    if (intake_.set_leading(!stopped() && leads())) wake_callers();
  }
  /// Shortens the deadline of a call that should go to the leader instead.
  void refer_soon(called_by caller, time_point& until) const {
    if (caller == called_by::member && !leads())
      until = std::min(until, deadline_after(options_.core.election_timeout * 3 / 4));
  }

  [[nodiscard]] time_point deadline_after(duration limit) const { return saturating_add(env_.now(), limit); }
  /// Returns why a call must stop waiting: closed or timed_out. No error: it may go on.
  [[nodiscard]] error_code expired(time_point until) const {
    if (stopped()) return errc::closed;
    return env_.now() < until ? error_code() : errc::timed_out;
  }

  // --- full disks

  void note_if_disk_full(const system_error& error) {
    if (is_disk_full(error.code())) health_.on_disk_full(error.what());
  }
  /// Repeats `write` until the disk has room.
  awaitable<void> retry_while_disk_full(const std::function<awaitable<void>()>& write);

  // --- the group's id, see state/group_id.hpp

  /// The id that this node announces: the committed one, or the one in its log if it leads. Otherwise 0.
  [[nodiscard]] group_id group() const { return core_->group_is_certain() || leads() ? core_->group() : 0; }
  [[nodiscard]] bool is_other_group(group_id other) const {
    if (other == 0) return false;
    if (core_->group_is_certain()) return other != core_->group();
    return is_restored_without_id() && other != marked_as_restored(other, log().base());
  }
  /// Whether each voter has restored a backup, and this node has not stored the id that their first leader draws.
  [[nodiscard]] bool is_restored_without_id() const {
    return storage_.hard().identity().group == 0 && storage_.hard().state().term >= terms_per_history &&
           storage_.repair().generation != 0 && log().base().index != 0;
  }
  [[nodiscard]] bool must_store_group() const {
    return core_->group_is_certain() && core_->group() != storage_.hard().identity().group;
  }
  /// Copies the committed id into the hard state file, where it survives a repair.
  awaitable<void> store_group();

 private:
  static node_options with_absolute_directory(Env& on, node_options given) {
    given.directory = absolute_path(on, std::move(given.directory));
    return given;
  }

  Env& env_;
  const node_options options_;
  lockstep::detail::driver<Env, effects> driver_;
  node_storage<Env> storage_;
  node_markers<Env> markers_;
  log_clock<Env> clock_;
  std::optional<core_type> core_;  // set by start_core()
  peer_facts facts_;
  node_health health_;
  waiting_callers<Env> callers_;
  lockstep::detail::leader_intake<Env> intake_;
  node_log_view<Env> log_view_;
  step_result* result_ = nullptr;
  std::string_view needed_features_;
};

template <environment Env>
node_context<Env>::node_context(Env& on, node_options given, lockstep::detail::core_host<effects>& host)
    : env_(on),
      options_(with_absolute_directory(on, std::move(given))),
      driver_(on, host),
      storage_(on, options_),
      markers_(on, options_.directory),
      clock_(on, options_.log_time_follows_calendar, /*has_one_leader_per_epoch=*/true),
      health_(options_.core),
      callers_(on, [this] { wake_callers(); }),
      intake_(on) {
  facts_.set(trait::supplies_records, true);
  facts_.set(trait::has_full_priority, options_.core.priority >= 100);
}

template <environment Env>
void node_context<Env>::start_core(stored_state stored) {
  core_options settings = options_.core;
  settings.seed = env_.random();
  settings.new_group = draw_group(env_.random());
  if (is_restored_without_id()) settings.new_group = marked_as_restored(settings.new_group, log().base());
  settings.must_refill = 0;
  // Only an earlier release's repair knows how much is missing.
  const bool needs_leader = markers_.why_waiting() != because::nothing || storage_.repair().needs_leader;
  if (!may(right::count))
    settings.must_refill = needs_leader ? std::numeric_limits<index_t>::max() : storage_.repair_target();
  health_.log_moved(env_.now());
  log_view_.log = &log();
  log_view_.witness = options_.witness;
  core_.emplace(settings, log_view_, std::move(stored), now());
}

// Unlike driver_.wait_until_ready(), this throws when it is cancelled, as all waits of the node's calls do.
template <environment Env>
awaitable<void> node_context<Env>::wait_while_busy(time_point until) {
  while (driver_.busy() && !expired(until)) (void)co_await wait_for_change(until);
}

template <environment Env>
awaitable<void> node_context<Env>::wait_until_performed(const step_result& result) {
  while (!result.performed) {
    if (stopped()) throw system_error(errc::closed);
    (void)co_await driver_.stepped().wait_uncancellable();
  }
}

template <environment Env>
void node_context<Env>::wake_callers() {
  notify_changed();
  callers_.wake_all_indexes();
  callers_.wake_reads();
}

template <environment Env>
awaitable<void> node_context<Env>::retry_while_disk_full(const std::function<awaitable<void>()>& write) {
  typename Env::timer timer(env_);
  for (bool is_retry = false;; is_retry = true) {
    try {
      co_await write();
      if (is_retry) health_.on_written();
      co_return;
    } catch (const system_error& error) {
      if (!is_disk_full(error.code()) || stopped()) throw;
      health_.on_disk_full(error.what());
    }
    notify_changed();
    timer.expires_after(options_.core.heartbeat_interval);
    (void)co_await timer.wait();
  }
}

template <environment Env>
awaitable<void> node_context<Env>::store_group() {
  co_await wait_while_busy();
  if (stopped()) co_return;
  driver_.pause();  // a step could write the same file
  health_.begin_write(env_.now());
  try {
    co_await uncancellable(storage_.hard().keep_group(core_->group()));
  } catch (const system_error& error) {
    if (!is_disk_full(error.code())) throw;
  }
  health_.end_write();
  driver_.resume();
}

}  // namespace lockstep::raft::detail
