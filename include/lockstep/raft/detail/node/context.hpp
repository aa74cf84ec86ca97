// node_context: the state that all parts of a Raft node share: the core, its driver, the files and the log clock.
#pragma once

#include "lockstep/async/uncancellable.hpp"
#include "lockstep/driver/driver.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/raft/core.hpp"
#include "lockstep/raft/detail/divergence.hpp"
#include "lockstep/raft/detail/node/health.hpp"
#include "lockstep/raft/detail/node/storage.hpp"

#include <functional>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::raft::detail {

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
  bool performed = false;                         ///< false: the effects wait for the disk, or the node has stopped
  std::optional<std::system_error> append_error;  ///< the log rejected a record, for example because the disk is full
  std::optional<std::system_error> read_error;    ///< the core could not read the log, and dropped the message
  bool bad_records = false;                       ///< the received records failed verification
  bool offer_accepted = false;                    ///< see effects
  std::string refused;                            ///< see effects
};

template <environment Env>
class node_context {
 public:
  node_context(Env& on, node_options given, lockstep::detail::core_host<effects>& host);

  Env& env;
  const node_options options;
  lockstep::detail::driver<Env, effects> driver;
  node_storage<Env> storage;
  log_clock<Env> clock;
  std::optional<raft::core<node_log_view<Env>>> core;  ///< set by start_core()
  std::string trouble;                                 ///< see node_status::trouble
  divergence_check checks;
  node_health health;
  bool needs_reports = false;  ///< the log has records that a release without reports would misread

  index_t damaged = 0;        ///< see node_status::damaged
  std::uint64_t repairs = 0;  ///< see node_status::repairs

  void start_core(stored_state stored);

  void warn(const std::string& text) const {
    if (options.on_damage) options.on_damage(text);
  }
  void note_repair(const std::string& text) {
    ++repairs;
    warn(text);
    notify_changed();
  }

  [[nodiscard]] basic_append_log<Env>& log() const noexcept { return storage.log(); }
  [[nodiscard]] node_id id() const noexcept { return options.core.id; }
  [[nodiscard]] bool leads() const noexcept { return core->role() == role::leader; }
  [[nodiscard]] bool members_are_committed() const noexcept { return core->members_index() <= core->commit(); }
  [[nodiscard]] bool stopped() const noexcept { return driver.stopped(); }
  [[nodiscard]] instant now() const { return driver.now(); }
  [[nodiscard]] bool compares() const noexcept { return options.checks.period > duration(0) && !options.witness; }
  [[nodiscard]] duration check_period() const noexcept { return compares() ? options.checks.period : duration::max(); }
  [[nodiscard]] bool log_waits() const noexcept { return log().acked().index < log().last().index; }
  [[nodiscard]] bool is_stalled() const { return health.is_stalled(log_waits(), env.now()); }

  // --- inputs

  /// Waits until step() may be called, or until `until`.
  awaitable<void> wait_while_busy(time_point until = time_point::max());
  /// Calls driver.step(), unless the node has stopped. The program's calls never need the disk first, so their `result`
  /// is final on return. After a message, the caller must wait_until_performed().
  template <class Input>
  void step(step_result& result, const Input& input) {
    if (stopped()) return;
    result_ = &result;
    driver.step(input);
  }
  /// The step for a message of another node. It is in node/replication.hpp.
  void receive(step_result& result, const message& in);
  /// @throws system_error: closed. Cancellation: not honoured, because the effects point into the caller's message.
  awaitable<void> wait_until_performed(const step_result& result);
  /// Hands the result of the current step to perform(). Null if the input came from the node itself.
  step_result* take_result() noexcept { return std::exchange(result_, nullptr); }

  // --- waiting

  /// Waits for the next step, for notify_changed(), or for `until`. It may return earlier.
  awaitable<std::error_code> wait_for_change(time_point until = time_point::max()) {
    deadlines.at(until);
    return driver.stepped().wait();
  }
  /// Announces a change outside the core: of the applied index, a snapshot, a connection, or `trouble`.
  void notify_changed() { driver.stepped().notify_all(); }
  /// Makes every pending call check its deadline, and whether the node has stopped.
  void wake_callers();

  [[nodiscard]] time_point deadline_after(duration limit) const { return saturating_add(env.now(), limit); }
  /// Returns why a call must stop waiting: closed or timed_out. No error: it may go on.
  [[nodiscard]] std::error_code expired(time_point until) const {
    if (stopped()) return errc::closed;
    return env.now() < until ? std::error_code() : errc::timed_out;
  }

  wait_list index_applied;                 ///< proposals and reads, each numbered with the index that it needs
  wait_list read_released;                 ///< reads that have no index yet
  lockstep::detail::alarm<Env> deadlines;  ///< calls wake_callers()

  // --- full disks

  void note_if_disk_full(const std::system_error& error) {
    if (is_disk_full(error.code())) trouble = error.what();
  }
  /// Repeats `write` until the disk has room.
  awaitable<void> retry_while_disk_full(const std::function<awaitable<void>()>& write);

  // --- the group's id, see raft/group_id.hpp

  /// The id that this node announces: the committed one, or the one in its log if it leads. Otherwise 0.
  [[nodiscard]] group_id group() const { return core->group_is_certain() || leads() ? core->group() : 0; }
  [[nodiscard]] bool is_other_group(group_id other) const {
    return other != 0 && core->group_is_certain() && other != core->group();
  }
  [[nodiscard]] bool must_store_group() const {
    return core->group_is_certain() && core->group() != storage.hard().identity().group;
  }
  /// Copies the committed id into the hard state file, where it survives a rebuild.
  awaitable<void> store_group();

 private:
  static node_options with_absolute_directory(Env& on, node_options given) {
    given.directory = absolute_path(on, std::move(given.directory));
    return given;
  }

  node_log_view<Env> log_view_;
  step_result* result_ = nullptr;
};

template <environment Env>
node_context<Env>::node_context(Env& on, node_options given, lockstep::detail::core_host<effects>& host)
    : env(on),
      options(with_absolute_directory(on, std::move(given))),
      driver(on, host),
      storage(on, options),
      clock(on, options.log_time_follows_calendar),
      checks(options.core.id, static_cast<std::uint64_t>(check_period().count())),
      health(options.core),
      index_applied(on.get_executor()),
      read_released(on.get_executor()),
      deadlines(on, [this](time_point) {
        wake_callers();
        return lockstep::detail::never;
      }) {
  checks.add_ability(ability::supplies_records);
  if (options.core.priority >= 100) checks.add_ability(ability::has_full_priority);
}

template <environment Env>
void node_context<Env>::start_core(stored_state stored) {
  core_options settings = options.core;
  settings.seed = env.random();
  settings.new_group = draw_group(env.random());
  settings.must_refill = storage.must_refill();
  health.log_moved(env.now());
  log_view_.log = &log();
  log_view_.witness = options.witness;
  core.emplace(settings, log_view_, std::move(stored), now());
}

// Unlike driver.wait_until_ready(), this throws when it is cancelled, as all waits of the node's calls do.
template <environment Env>
awaitable<void> node_context<Env>::wait_while_busy(time_point until) {
  while (driver.busy() && !expired(until)) (void)co_await wait_for_change(until);
}

template <environment Env>
awaitable<void> node_context<Env>::wait_until_performed(const step_result& result) {
  while (!result.performed) {
    if (stopped()) throw std::system_error(errc::closed);
    (void)co_await driver.stepped().wait_uncancellable();
  }
}

template <environment Env>
void node_context<Env>::wake_callers() {
  notify_changed();
  index_applied.notify_all();
  read_released.notify_all();
}

template <environment Env>
awaitable<void> node_context<Env>::retry_while_disk_full(const std::function<awaitable<void>()>& write) {
  typename Env::timer timer(env);
  for (bool is_retry = false;; is_retry = true) {
    try {
      co_await write();
      if (is_retry) trouble.clear();
      co_return;
    } catch (const std::system_error& error) {
      if (!is_disk_full(error.code()) || stopped()) throw;
      trouble = error.what();
    }
    notify_changed();
    timer.expires_after(options.core.heartbeat_interval);
    (void)co_await timer.wait();
  }
}

template <environment Env>
awaitable<void> node_context<Env>::store_group() {
  co_await wait_while_busy();
  if (stopped()) co_return;
  driver.pause();  // a step could write the same file
  health.begin_write(env.now());
  try {
    co_await uncancellable(storage.hard().keep_group(core->group()));
  } catch (const std::system_error& error) {
    if (!is_disk_full(error.code())) throw;
  }
  health.end_write();
  driver.resume();
}

}  // namespace lockstep::raft::detail
