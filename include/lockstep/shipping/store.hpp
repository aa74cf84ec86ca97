// The files of a shipping node, and the applying of its log.
#pragma once

#include "lockstep/catchup/detail/diverged_records.hpp"
#include "lockstep/flow/time_slice.hpp"
#include "lockstep/log/scrubber.hpp"
#include "lockstep/shipping/detail/acknowledgements.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

namespace lockstep::shipping {

/// The log and the snapshot of a leader or a follower, and the state that is kept equal to them. The state results only
/// from reading the log, so a crash neither loses a record nor applies one twice.
///
/// @code{.unparsed}
///   DIR/log/                    see log/append_log.hpp; diverged-*.records are those that a leader lacked
///   DIR/snapshot                see state/snapshots.hpp
///   DIR/parts                   see storage/detail/directory_parts.hpp
///   DIR/role                    see detail/role_file.hpp
///   DIR/acknowledged            see detail/acknowledgements.hpp
///   DIR/set-aside-EPOCH-INDEX/  the state before a truncation that could not keep the log; a node can start on it
///   DIR/damaged-N/              see catchup/mend.hpp
/// @endcode
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_store {
 public:
  using log_type = basic_append_log<Env>;

  /// Opens nothing before try_open(). All arguments must outlive the store.
  basic_store(Env& env, const node_options& options, state& data, basic_program<Env>& application)
      : env_(env),
        options_(options),
        state_(data),
        program_(application),
        snapshots_(env, options.directory, options.snapshots, data, [this](const std::string& text) { warn(text); }),
        acknowledgements_(env, options.directory, data),
        changed_(env) {}

  /// Completes with all records applied that may be. An open_attempt.
  awaitable<std::exception_ptr> try_open();
  /// Applies records as they arrive, until it is cancelled or the disk fails.
  awaitable<void> keep_applying();
  /// Ends the waits, and closes the log.
  awaitable<void> close();

  /// The log in DIR/log. It exists once try_open() has succeeded.
  [[nodiscard]] log_type& log() noexcept { return *log_; }
  /// The part that takes and installs snapshots, and compacts the log.
  [[nodiscard]] basic_snapshots<Env>& snapshots() noexcept { return snapshots_; }
  /// The part that rereads the files to find damage. It exists once try_open() has succeeded.
  [[nodiscard]] basic_scrubber<Env>& scrubber() noexcept { return *scrubber_; }
  /// What the log found in its files at the last try_open().
  [[nodiscard]] const recovery_report& recovery() const noexcept { return recovery_; }
  /// Whether the disk's content is unknown after a failure. The node must then restart.
  [[nodiscard]] bool has_failed() const { return snapshots_.has_failed() || log_->failure(); }
  /// Why records are not being applied, if anything.
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }

  /// False while the state is reloaded, and would show its readers the past.
  [[nodiscard]] bool is_readable() { return snapshots_.is_in_step() && state_.at().index >= rebuilt_at(); }
  /// Waits until the state is readable and has the record `target`; see holds().
  /// @return no error; diverged if it never will; timed_out, closed, operation_aborted.
  awaitable<error_code> wait_applied(position target, time_point deadline = time_point::max());
  /// Waits for applied records, for notify(), or for the deadline. Cancellation: throws operation_aborted.
  awaitable<void> wait_for_change(time_point deadline = time_point::max());
  /// Wakes the callers of wait_for_change() and wait_applied().
  void notify() { changed_.notify_all(); }

  /// Applies records for a time slice. @return false: there were none.
  bool apply_some() { return apply_within(time_slice<Env>(env_)); }
  /// Whether keep_applying() works off more than one slice. Wait for it then: many callers of apply_some() would
  /// together block the thread.
  [[nodiscard]] bool has_backlog() { return is_kept_applying_ && (has_used_slice_ || is_held()) && can_apply(); }
  /// When the state has last come closer to the log.
  [[nodiscard]] time_point progressed_at() const { return snapshots_.is_reloading() ? env_.now() : applied_at_; }
  /// Called after records were applied, or the state was replaced.
  std::function<void(index_t last)> on_applied;
  /// Chooses whether records are applied as soon as they are appended, or only when they are durable here.
  void apply_before_sync(bool enabled) noexcept { applies_ = enabled ? visibility::staged : visibility::durable; }
  /// For a log without a rule: applies no record after `last`, so that readers see no write that too few have.
  void hold_after(index_t last) {
    if (std::exchange(held_after_, last) != last) notify();
  }
  /// For a log with a rule: notes that its records up to `last` are acknowledged, so that they may be applied.
  void acknowledge(index_t last) {
    if (acknowledgements_.raise(std::min(last, log_->last().index))) notify();
  }
  /// Whether the log's rule lets the state have only acknowledged records.
  [[nodiscard]] bool holds() { return acknowledgements_.holds(*log_, snapshots_); }
  /// The last record of a log with a rule that is known to be acknowledged.
  [[nodiscard]] index_t acknowledged() { return acknowledgements_.last(*log_, snapshots_); }
  /// Whether the log's latest claim is known to be confirmed; see group_rule.
  [[nodiscard]] bool is_confirmed() { return !holds() || acknowledged() >= leaders().epochs.back().index; }
  /// The claims in the log, applied or not. @throws system_error if one cannot be read.
  [[nodiscard]] const lineage& leaders() {
    return log_ ? acknowledgements_.leaders(*log_, snapshots_) : state_.leaders();
  }
  /// The last record of the log that is no claim. It needs state::claim_kind().
  [[nodiscard]] position last_write() { return last_write_of(leaders(), log_->last()); }
  /// The last write that a client may have seen here.
  [[nodiscard]] position last_kept() { return last_write_of(state_.leaders(), state_.at()); }
  /// Describes this log for a comparison with another. The caller sets history::is_filled.
  [[nodiscard]] history summarize();
  /// The position of the record at `index`. Nothing if the log lacks that record, or cannot read it.
  [[nodiscard]] std::optional<position> known_position(index_t index);
  /// Whether the state has all records of the log that it may apply.
  [[nodiscard]] bool is_settled() {
    return snapshots_.is_in_step() && state_.at().index >= std::min(log_->last().index, held_after());
  }
  /// Completes when the log is durable, and is_settled(). Nothing may be appended meanwhile.
  awaitable<void> settle();
  /// Truncates the records after `last_kept`; see basic_snapshots::rewind().
  awaitable<void> truncate(index_t last_kept) {
    acknowledgements_.lower(snapshots_.can_rewind_to(last_kept) ? last_kept : 0);
    return snapshots_.rewind(last_kept);
  }

  /// Saves the records that a truncation to `shared` would drop. Call settle() first. @return the path of the copy.
  awaitable<std::string> save_records_after(index_t shared);
  /// Saves the whole state in a directory on which a node can start. Call settle() first. @return its path.
  awaitable<std::string> set_aside();

 private:
  [[nodiscard]] const position& applicable() const {
    return applies_ == visibility::durable ? log_->acked() : log_->last();
  }
  [[nodiscard]] index_t held_after() { return holds() ? acknowledged() : held_after_; }
  [[nodiscard]] index_t rebuilt_at() { return std::min({last_old_, applicable().index, held_after()}); }
  [[nodiscard]] position last_write_of(const lineage& leaders, const position& last);
  void warn(const std::string& text) { program_.report({replicated::member_event::about::own_trouble, true, text}); }
  void require_log(const lockstep::detail::directory_parts<Env>& parts) const;
  awaitable<void> open();
  awaitable<void> catch_up();
  awaitable<void> apply_for_ever();
  [[nodiscard]] bool is_held() { return !snapshots_.holds().empty(); }
  [[nodiscard]] bool can_apply() {
    return state_.at().index < applicable().index && snapshots_.is_in_step() && state_.at().index < held_after();
  }
  bool apply_within(const time_slice<Env>& slice);
  void apply_batch(const time_slice<Env>& slice);
  void note_applied();

  Env& env_;
  const node_options& options_;
  state& state_;
  basic_program<Env>& program_;
  std::unique_ptr<log_type> log_;
  recovery_report recovery_;
  basic_snapshots<Env> snapshots_;
  std::optional<basic_scrubber<Env>> scrubber_;
  detail::acknowledgements<Env> acknowledgements_;

  visibility applies_ = visibility::durable;
  index_t held_after_ = ~index_t{0};
  typename log_type::read_place place_;
  std::uint64_t place_truncations_ = 0;
  index_t last_old_ = 0;  // the log's end when the state was last reloaded
  time_point applied_at_{};
  std::string trouble_;
  bool is_kept_applying_ = false;
  bool has_used_slice_ = false;
  bool is_closed_ = false;
  timed_waits<Env> changed_;
};

// --- implementation

// A new log would found a second database, or replace the program's stored state by an empty one.
template <environment Env>
void basic_store<Env>::require_log(const lockstep::detail::directory_parts<Env>& parts) const {
  if (parts.is_present("log")) return;
  error_code missing;
  (void)env_.list(file_paths::join(options_.directory, "log"), missing);
  const bool has_had_log = parts.has_list() ? parts.lists("log") : parts.is_present("role");
  if (!has_had_log && !(missing && parts.is_present("snapshot"))) return;  // set_aside() leaves an empty folder
  throw parts.loss_of("log", "Put it back, or start this node as the follower of a leader that has the data");
}

template <environment Env>
awaitable<void> basic_store<Env>::open() {
  snapshots_.drop_unfinished();
  const std::string directory = file_paths::join(options_.directory, "log");
  lockstep::detail::directory_parts<Env> parts(env_, options_.directory);
  require_log(parts);
  auto opened = co_await log_type::open(env_, directory, options_.log);
  recovery_ = opened.report;
  if (!opened.log) throw system_error(errc::corrupt, directory + ": " + recovery_.reason);
  if (!recovery_.warning.empty()) warn(recovery_.warning);
  log_ = std::move(opened.log);
  if (!parts.lists("log")) co_await sync_names(env_, directory);  // the log itself may never sync
  co_await parts.add("log");
  co_await snapshots_.open(*log_, false);
  last_old_ = log_->last().index;
  state_.replays(last_old_);
  acknowledgements_.open(*log_);
  co_await catch_up();
  typename log_type::read_place rest;  // damage there must be found now, while it can be repaired
  for (rest.next = state_.at().index + 1; holds() && !log_->read(rest, std::size_t{1} << 20).empty();) {
  }
}

template <environment Env>
awaitable<std::exception_ptr> basic_store<Env>::try_open() {
  first_failure failure;
  co_await failure.of(open());
  if (failure.has_failed()) {
    if (log_) co_await failure.of(log_->close());
    log_.reset();
    place_ = {};
    co_return failure.rethrow_unless(errc::corrupt);
  }
  scrub_options scrubbing;
  scrubbing.pause = options_.scrub_pause;
  scrubbing.on_damage = [this](const std::string& text) { warn(text); };
  snapshots_.join(scrubbing);
  scrubber_.emplace(env_, *log_, std::move(scrubbing));
  co_return nullptr;
}

template <environment Env>
awaitable<void> basic_store<Env>::close() {
  is_closed_ = true;
  notify();
  snapshots_.drop_unfinished();
  if (log_) co_await log_->close();
}

template <environment Env>
bool basic_store<Env>::apply_within(const time_slice<Env>& slice) {
  if (!can_apply() || is_held()) return false;
  has_used_slice_ = false;
  while (!has_used_slice_ && can_apply() && !is_held()) apply_batch(slice);
  note_applied();
  return true;
}

template <environment Env>
void basic_store<Env>::note_applied() {
  applied_at_ = env_.now();
  if (snapshots_.is_in_step() && holds()) acknowledgements_.store(state_.at());
  if (on_applied) on_applied(state_.at().index);
  notify();
}

template <environment Env>
void basic_store<Env>::apply_batch(const time_slice<Env>& slice) {
  const position before = state_.at();
  if (std::exchange(place_truncations_, log_->rewinds()) != log_->rewinds() || place_.next != before.index + 1) {
    place_ = {};
    place_.next = before.index + 1;
  }
  const record_batch batch = log_->read(place_, std::size_t{256} << 10, applies_);
  const index_t last = held_after();
  std::size_t bytes = 0;
  for (const record each : batch) {
    if (each.index > last || has_used_slice_) break;
    state_.apply(each);
    if (is_held()) break;  // a member's state may hold itself for a comparison instead
    bytes += log_format::record_bytes(each.payload.size());
    has_used_slice_ = slice.is_over();
  }
  snapshots_.note_applied(bytes);
  program_.on_applied();
}

template <environment Env>
awaitable<void> basic_store<Env>::catch_up() {
  for (;;) {
    if (is_held()) {
      co_await snapshots_.wait_while_held();
    } else if (!snapshots_.must_reload()) {
      time_slice<Env> slice(env_);
      if (!apply_within(slice) || !(has_used_slice_ || is_held())) co_return;
      if (has_used_slice_) co_await slice.yield();
    } else if (state_.at() == snapshots_.at() && state_.at().index > log_->last().index) {
      co_return;  // the log is about to be reset
    } else {
      co_await snapshots_.reload();
      last_old_ = log_->last().index;
      program_.on_applied();
      note_applied();
    }
  }
}

template <environment Env>
awaitable<void> basic_store<Env>::keep_applying() {
  is_kept_applying_ = true;
  first_failure failure;
  co_await failure.of(apply_for_ever());
  is_kept_applying_ = false;
  notify();
  failure.rethrow();
}

template <environment Env>
awaitable<void> basic_store<Env>::apply_for_ever() {
  for (;;) {
    duration pause{0};
    try {
      co_await catch_up();
      trouble_.clear();
    } catch (const system_error& why) {
      if (!is_disk_full(why.code())) throw;
      trouble_ = why.what();
      pause = program_.cannot_apply(why);
      notify();
    }
    if (!trouble_.empty()) co_await sleep_for(env_, pause);
    if (!trouble_.empty()) continue;
    notify();  // the log's reset may have put the state in step
    if (!log_->failure() && held_after() < applicable().index) {
      co_await wait_for_change(env_.now() + std::chrono::seconds(1));  // no notice comes of the log's failure
      continue;
    }
    const error_code ended = co_await log_->readable(applicable().index + 1, applies_);
    if (ended) throw system_error(ended, log_->failure_text());
  }
}

template <environment Env>
awaitable<void> basic_store<Env>::settle() {
  co_await snapshots_.settle();
  co_await log_->durable(log_->last().index);
  while (!is_settled()) co_await wait_for_change();
}

template <environment Env>
std::optional<position> basic_store<Env>::known_position(index_t index) {
  try {
    return log_->position_at(index);
  } catch (const system_error&) {
    return std::nullopt;  // the scrubber reports the damage
  }
}

template <environment Env>
position basic_store<Env>::last_write_of(const lineage& leaders, const position& last) {
  const std::vector<position>& claims = leaders.epochs;
  index_t written = last.index;
  auto its_claim = claims.rbegin();
  for (; its_claim != claims.rend() && its_claim->index == written; ++its_claim) --written;
  if (written == 0) return {};
  if (written == last.index) return last;
  const position compacted{its_claim != claims.rend() ? its_claim->epoch : claims.front().epoch, written, 0};
  return known_position(written).value_or(compacted);
}

// Without state::claim_kind(), records that are not applied yet count only if none of them is a claim.
template <environment Env>
history basic_store<Env>::summarize() {
  history made{leaders(), state_.at(), {}};
  const epoch_t newest = std::max(made.last.epoch, made.leaders.latest.epoch);
  if (log_->last().epoch == newest && log_->last().index > made.last.index && snapshots_.is_in_step())
    made.last = log_->last();
  made.last_write = last_write_of(made.leaders, made.last);
  return made;
}

template <environment Env>
awaitable<void> basic_store<Env>::wait_for_change(time_point deadline) {
  const error_code ended = co_await changed_.wait(deadline);
  if (is_cancelled(ended)) throw system_error(ended);
}

template <environment Env>
awaitable<error_code> basic_store<Env>::wait_applied(position target, time_point deadline) {
  while (!is_closed_) {
    if (is_readable()) {
      const position at = state_.at();
      const bool is_known = target.index != 0 && target.index >= log_->base().index && target.index <= at.index;
      const held found =
          shipping::holds(target, log_->base(), at, is_known ? log_->position_at(target.index) : std::nullopt);
      const bool was_replaced = target.index < log_->base().index && state_.leaders().contradicts(target);
      if (found == held::never || (was_replaced && at.epoch > target.epoch)) co_return errc::diverged;
      if (found == held::yes && !was_replaced) co_return error_code();
    }
    const error_code ended = co_await changed_.wait(deadline);
    if (ended) co_return ended;
  }
  co_return errc::closed;
}

template <environment Env>
awaitable<std::string> basic_store<Env>::save_records_after(index_t shared) {
  const position kept = log_->position_at(std::max(shared, log_->base().index)).value();
  return lockstep::detail::save_diverged_records(env_, *log_, kept);
}

template <environment Env>
awaitable<std::string> basic_store<Env>::set_aside() {
  const std::string to =
      options_.directory + "/set-aside-" + std::to_string(state_.at().epoch) + "-" + std::to_string(state_.at().index);
  error_code ec;
  env_.create_directory(to, ec);
  if (!ec) env_.create_directory(to + "/log", ec);
  if (ec) throw system_error(ec, "cannot make " + to);
  co_await snapshots_.copy_state_to(to);
  co_await sync_names(env_, options_.directory);
  co_return to;
}

}  // namespace lockstep::shipping

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::basic_store<lockstep::real::env>;
#endif
