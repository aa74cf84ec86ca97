// The function bodies of lockstep/state/detail/applied_state.hpp.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/state/detail/applied_state.hpp"

namespace lockstep::replicated::detail {

// --- records

template <environment Env>
void applied_state<Env>::apply(const entry& command, byte_buffer& result) {
  assert(!is_held());
  const crash_note applying(command.at.index);
  try {
    const any_machine::fingerprint made = machine_->apply(command, result);
    checks_.add_result(command.at.index, command.time_ns, made.format, made.of_result);
  } catch (...) {
    is_torn_ = true;
    fail_at(command.at.index);
  }
  has_state_ = true;
}

// Call it in a handler.
template <environment Env>
void applied_state<Env>::fail_at(index_t index) {
  const std::string place = "cannot apply record " + std::to_string(index) + ": ";
  try {
    throw;
  } catch (const system_error& error) {
    throw lockstep::detail::worded_error(error.code(), place + error.what());
  } catch (const std::exception& error) {
    throw apply_failed(index, place + error.what());
  } catch (...) {
    throw apply_failed(index, place + "an exception of an unknown type");
  }
}

// --- the whole state

/// One pass over the state, for a snapshot or a hash. It shares the thread, and offers the machine a hold.
template <environment Env>
class applied_state<Env>::reading final : snapshot_sink, state_hold {
 public:
  enum class purpose : bool { snapshot, hash };

  reading(applied_state& of, purpose why, snapshot_sink& to, lockstep::detail::disk_reserve<Env>* disk = nullptr)
      : of_(of), purpose_(why), to_(to), disk_(disk) {
    offered_hold = this;
  }
  reading(const reading&) = delete;

  awaitable<void> run() {
    first_failure failure;
    awaitable<void> writing = purpose_ == purpose::hash ? of_.machine_->digest(*this) : of_.machine_->snapshot(*this);
    co_await failure.of(std::move(writing));
    if (held_) (void)end();
    advise();
    failure.rethrow();
  }
  [[nodiscard]] std::uint64_t count() const noexcept { return count_; }

 private:
  awaitable<void> write(bytes_view bytes) override {
    if (count_ == 0) pause_ = of_.env_.now() - began_;
    count_ += bytes.size();
    if (disk_) disk_->before_snapshot_write(bytes.size());
    return pace_.is_due_after(bytes.size()) ? write_and_yield(bytes) : to_.write(bytes);
  }
  awaitable<void> write_and_yield(bytes_view bytes) {
    while (!bytes.empty()) {
      const bytes_view piece = bytes.first(std::min(bytes.size(), 2 * lockstep::detail::state_bytes_per_turn));
      co_await to_.write(piece);
      co_await pace_.yield();
      bytes = bytes.subspan(piece.size());
    }
  }

  void begin() override {
    held_.emplace(of_.holds_);
    began_ = of_.env_.now();
  }
  awaitable<void> between_pieces() override {
    constexpr std::size_t pieces_of_small_state = 8;
    if (++pieces_ == pieces_of_small_state && purpose_ == purpose::hash) return let_leader_go_first();
    return pace_.yield();
  }
  // The machine gives its own advice about that time.
  std::chrono::nanoseconds end() override {
    held_.reset();
    of_.owner_.notify_changed();
    const time_point now = of_.env_.now();
    return now - std::exchange(began_, now);
  }

  // All members hash at the same record, and may share processors. Writers wait only for the leader.
  awaitable<void> let_leader_go_first() {
    const time_point from = of_.env_.now();
    const time_point until = from + std::chrono::milliseconds(20);
    while (!of_.owner_.is_awaited() && !of_.has_ended(until)) (void)co_await of_.owner_.wait_for_change(until);
    began_ += of_.env_.now() - from;
  }

  // With a small state, a long pause means that the computer was busy.
  void advise() {
    const auto pause_ms = pause_ / std::chrono::milliseconds(1);
    if (pause_ms < 25 || count_ < 16 * lockstep::detail::state_bytes_per_turn) return;
    if (std::exchange(of_.has_advised_, true)) return;
    of_.advice_ = "commands have waited for " + std::to_string(pause_ms) +
                  " ms while the state was read for a snapshot or a comparison: keep large data in a raft::cow_map, "
                  "and let snapshot() write its view in pieces";
    of_.owner_.notify_changed();
  }

  applied_state& of_;
  const purpose purpose_;
  snapshot_sink& to_;
  lockstep::detail::disk_reserve<Env>* const disk_;
  std::optional<gate::holder> held_;
  lockstep::detail::stream_pace<Env> pace_{of_.env_};
  time_point began_ = of_.env_.now();
  duration pause_{};  // until the first write
  std::uint64_t count_ = 0;
  std::size_t pieces_ = 0;
};

template <environment Env>
awaitable<void> applied_state<Env>::save(snapshot_sink& file, lockstep::detail::disk_reserve<Env>* disk) {
  reading whole(*this, reading::purpose::snapshot, file, disk);
  co_await whole.run();
  state_bytes_ = whole.count();
}

template <environment Env>
awaitable<void> applied_state<Env>::restore(snapshot_source* from, position upto, std::uint64_t state_bytes) {
  is_torn_ = true;
  if (from) co_await machine_->restore(*from);
  is_torn_ = false;
  resume_at(upto, state_bytes);
  hashed_ = {};
  checks_.restart(upto.index);
}

template <environment Env>
void applied_state<Env>::resume_at(const position& stored, std::uint64_t state_bytes) {
  at_ = stored;
  state_bytes_ = state_bytes;
  has_state_ = at_.index != 0;
  machine_->on_restored(at_.index);
}

// --- comparing

// May hold the state.
template <environment Env>
void applied_state<Env>::make_checkpoint() {
  if (!compares()) return;
  if (checks_.make_checkpoint(at_, machine_->format())) owner_.notify_changed();
  const std::pair attempt(at_.index, bytes_to_hash());
  if (attempt.second == 0 || attempt <= hashed_ || !lock_.empty()) return;
  hashed_ = attempt;
  owner_.spawn(hash_state(gate::holder(lock_), gate::holder(holds_), attempt.second));
}

// The size at which hashing the state is given up; 0: it is not begun.
template <environment Env>
std::uint64_t applied_state<Env>::bytes_to_hash() const {
  if (checks_.is_outdated(clock_.last_ns())) return 0;
  if (checks_.is_asked()) return ~std::uint64_t{0};
  return state_bytes_ <= options_.max_state_bytes ? options_.max_state_bytes : 0;
}

// The task may start later, so `held` keeps the state at its checkpoint until then.
template <environment Env>
awaitable<void> applied_state<Env>::hash_state(gate::holder locked, gate::holder held, std::uint64_t most_bytes) {
  const gate::holder inside(std::move(locked));
  const index_t at = at_.index;
  lockstep::detail::hashing_sink sink(most_bytes);
  reading whole(*this, reading::purpose::hash, sink);
  (void)gate::holder(std::move(held));
  owner_.notify_changed();
  try {
    co_await whole.run();
    checks_.add_state(at, sink.hash.result());
    state_bytes_ = whole.count();
  } catch (...) {  // the results are still compared
    state_bytes_ = std::max(state_bytes_, whole.count());
  }
  owner_.notify_changed();
}

template <environment Env>
void applied_state<Env>::look() {
  if (idle_at_ != time_point::max() && env_.now() >= idle_at_) idle_at_ = time_point::max();
  const bool is_due = idle_at_ == time_point::max() || checks_.is_expected_at(at_);
  if (is_due && (has_state_ || checks_.is_asked()) && !is_torn_ && !is_held()) make_checkpoint();
  judge();
}

template <environment Env>
void applied_state<Env>::judge() {
  if (!checks_.must_judge()) return;
  const divergence& found = checks_.judge(owner_.current_members());
  const bool is_strict = options_.stops_without_majority.value_or(simulated_environment<Env>);
  if (found.is == divergence::whose::this_node) markers_.set_at_once(marker::diverged, found.text);
  if (found.is == divergence::whose::this_node || (is_strict && found.is == divergence::whose::undecided)) {
    throw state_diverged(found.text);
  }
  owner_.notify_changed();
}

template <environment Env>
void applied_state<Env>::ask_for_states() {
  checks_.ask_for_states(clock_.last_ns());
  if (at_.index >= owner_.last_index()) idle_at_ = time_point::max();
  owner_.notify_changed();
}

template <environment Env>
awaitable<error_code> applied_state<Env>::check_state(time_point until) {
  const index_t wanted = at_.index;
  ask_for_states();
  const asio::cancellation_state caller = co_await this_coro::cancellation_state;
  const auto is_abandoned = [&caller] { return caller.cancelled() != asio::cancellation_type::none; };
  while (difference().empty() && equal_at() < wanted && !has_ended(until) && !is_abandoned()) {
    if (!checks_.is_asking()) ask_for_states();  // another call has ended
    (void)co_await owner_.wait_for_change(until);
  }
  checks_.stop_asking();
  owner_.notify_changed();
  if (is_abandoned()) throw system_error(asio::error::operation_aborted, "check_state");
  if (!difference().empty()) co_return errc::diverged;
  if (equal_at() >= wanted) co_return error_code();
  co_return owner_.has_stopped() ? errc::closed : errc::timed_out;
}

template <environment Env>
awaitable<void> applied_state<Env>::compare_if_idle(duration patience) {
  const position at = at_;
  if (!compares() || !has_state_ || at.index != owner_.last_index()) co_return;
  idle_at_ = env_.now();
  owner_.notify_changed();
  time_point until = saturating_add(env_.now(), patience);
  while (at_ == at && !checks_.is_judged_at(at) && !has_ended(until)) {
    const bool is_hashing = !lock_.empty();
    (void)co_await owner_.wait_for_change(until);
    if (is_hashing) until = saturating_add(env_.now(), patience);
  }
}

}  // namespace lockstep::replicated::detail
