// room_keeper: keeps a disk_reserve for a member outside Raft. A command claims its room before it has any effect.
// A short disk is among the member's facts, so that the others do not overrun it.
#pragma once

#include "lockstep/state/detail/disk_reserve.hpp"
#include "lockstep/state/detail/limits.hpp"
#include "lockstep/state/detail/peer_facts.hpp"
#include "lockstep/state/snapshots.hpp"

#include <list>

namespace lockstep::detail {

inline replicated::group_answer no_room_answer() {
  replicated::group_answer answer;
  answer.error = generic_error(std::errc::no_space_on_device);
  answer.text = no_room_text;
  return answer;
}

inline bool keeps_whole_log(const compaction_options& by) {
  return is_endless(by.keep_log_bytes) || (is_endless(by.snapshot_after_bytes) && by.snapshot_after_records == 0);
}

struct room_rules {
  std::size_t copies = 1;   ///< how many members must store a command
  std::size_t writers = 1;  ///< how many admit commands, without knowing of each other's
};

template <environment Env>
class room_keeper : public disk_reserve<Env> {
  using verdict = typename disk_reserve<Env>::verdict;

  // Shared, because a call may outlive its member.
  struct claims {
    room_keeper* running = nullptr;
    std::int64_t bytes = 0;
    std::list<timed_waits<Env>> waiting;  // only the first one looks for room
  };

 public:
  /// A local variable of apply().
  class claim {
   public:
    claim(room_keeper& in, std::size_t command_bytes)
        : env_(in.env_), all_(in.claims_), bytes_(stored(command_bytes)) {}
    claim(const claim&) = delete;
    ~claim() { all_->bytes -= is_granted_ ? bytes_ : 0; }

    /// @return false if the call must wait().
    bool try_enter(time_point now) { return !all_->running || (all_->waiting.empty() && ask(now) == verdict::fits); }
    /// Waits while room is being made, for at most half of the time left. Calls keep their order.
    /// @param is_futile  ends the wait. A snapshot needs records that are acknowledged, for example.
    /// @return ok, or the refusal. Cancellation: a refusal.
    awaitable<replicated::group_answer> wait(time_point deadline, const std::function<bool()>* is_futile = nullptr) {
      const time_point until = env_.now() + (deadline - env_.now()) / 2;
      const auto self = all_->waiting.emplace(all_->waiting.end(), env_);
      verdict found = verdict::later;
      for (error_code ended; all_->running && !is_cancelled(ended);) {
        const bool is_first = self == all_->waiting.begin();
        if (is_first) found = ask(env_.now());
        if (found != verdict::later || env_.now() >= until || (is_futile && (*is_futile)())) break;
        const time_point next = is_first ? std::min(until, env_.now() + poll_period) : until;
        ended = co_await self->wait(next);
      }
      all_->waiting.erase(self);
      if (!all_->waiting.empty()) all_->waiting.front().notify_all();
      if (found == verdict::later) co_return replicated::busy_answer();
      if (found == verdict::full) co_return no_room_answer();
      co_return replicated::group_answer();
    }

   private:
    verdict ask(time_point now) {
      const verdict found = all_->running->admit(bytes_, now);
      is_granted_ = found == verdict::fits;
      if (is_granted_) all_->bytes += bytes_;
      return found;
    }

    Env& env_;
    const std::shared_ptr<claims> all_;
    const std::int64_t bytes_;
    bool is_granted_ = false;
  };

  /// @param on_change  is called when it has changed this member's facts.
  room_keeper(Env& env, node_id id, room_rules rules, basic_snapshots<Env>& snapshots,
              replicated::detail::peer_facts& facts, std::function<void()> on_change, std::function<void()> on_full)
      : disk_reserve<Env>(env, !keeps_whole_log(snapshots.options())),
        env_(env),
        id_(id),
        copies_(rules.copies),
        writers_(static_cast<std::int64_t>(rules.writers)),
        snapshots_(snapshots),
        facts_(facts),
        on_change_(std::move(on_change)),
        on_full_(std::move(on_full)),
        due_(env) {}
  room_keeper(const room_keeper&) = delete;
  ~room_keeper() { stop(); }

  [[nodiscard]] std::size_t copies() const noexcept { return copies_; }
  /// Of the commands whose calls have not ended.
  [[nodiscard]] std::uint64_t claimed_bytes() const noexcept { return static_cast<std::uint64_t>(claims_->bytes); }

  /// Makes room until it is cancelled.
  awaitable<void> run() {
    if (!is_stopped_) claims_->running = this;
    first_failure failure;
    co_await failure.of(keep_room());
    stop();
    failure.rethrow();
  }
  /// Call it before the log is closed, unless run() has ended.
  void stop() noexcept {
    is_stopped_ = true;
    claims_->running = nullptr;
  }
  void on_applied(std::size_t command_bytes) {
    if (facts_.is_another_short()) facts_.count_stored({stored(command_bytes), 0, writers_});
    if (this->count_appended(static_cast<std::uint64_t>(stored(command_bytes)))) due_.notify_all();
  }
  /// A command of this size waits at another member.
  void on_wanted(std::int64_t bytes) {
    if (bytes <= 0) return;
    this->want(bytes);
    due_.notify_all();
  }

 private:
  // An attempt to replace the log by a snapshot.
  struct attempt {
    index_t sealed = 0;  // the end of a segment
    time_point began;
  };

  static constexpr duration poll_period = std::chrono::milliseconds(10);

  static std::int64_t stored(std::size_t command_bytes) {
    constexpr std::size_t most_head_bytes = 24;
    return static_cast<std::int64_t>(log_format::record_bytes(most_head_bytes + command_bytes));
  }

  void measure();
  [[nodiscard]] verdict judge(std::int64_t bytes) const;
  verdict admit(std::int64_t bytes, time_point now);
  awaitable<void> keep_room();
  awaitable<void> make_room();
  void report();

  Env& env_;
  const node_id id_;
  const std::size_t copies_;
  const std::int64_t writers_;
  basic_snapshots<Env>& snapshots_;
  replicated::detail::peer_facts& facts_;
  const std::function<void()> on_change_;
  const std::function<void()> on_full_;
  const std::shared_ptr<claims> claims_ = std::make_shared<claims>();
  std::optional<attempt> attempt_;
  bool is_stopped_ = false;
  index_t measured_with_ = 0;  // a snapshot
  index_t dropped_for_ = 0;    // the last snapshot whose records were dropped
  std::int64_t waits_for_ = 0;
  std::int64_t refused_ = 0;  // the command that on_full_ was called for, until one of its size fits
  timed_waits<Env> due_;
};

template <environment Env>
void room_keeper<Env>::measure() {
  if (is_stopped_) return;
  const bool is_new = std::exchange(measured_with_, snapshots_.at().index) != snapshots_.at().index;
  if (is_new || snapshots_.lock().empty()) this->after_snapshot_writes();
  this->on_snapshot(snapshots_.at().index, snapshots_.size_bytes());
  this->measure_disk(snapshots_.log());
  if (judge(this->small_bytes) == verdict::fits) this->renew_allowance();
  if (judge(refused_) == verdict::fits) refused_ = 0;
}

// --- commands

template <environment Env>
auto room_keeper<Env>::judge(std::int64_t bytes) const -> verdict {
  const replicated::detail::room_need need{bytes, claims_->bytes, writers_};
  if (!facts_.is_another_short()) return judge_disk(this->own_disk(), need);
  replicated::detail::group_disks disks{id_, this->own_disk(), this->is_short(), {}, {}};
  for (const auto& [id, other] : facts_.others()) disks.others.emplace(id, other.room);
  disks.suffice = [this](const quorums::id_set& some) { return some.size() >= copies_; };
  return judge_room(disks, need);
}

template <environment Env>
auto room_keeper<Env>::admit(std::int64_t bytes, time_point now) -> verdict {
  if (!this->is_stale(now) && judge(bytes) == verdict::fits) return verdict::fits;
  measure();
  const verdict found = judge(bytes);
  if (found == verdict::fits) return found;
  waits_for_ = writers_ * bytes;
  this->want(waits_for_);
  due_.notify_all();
  if (found == verdict::later) return found;
  if (this->spend_allowance(bytes, this->free_for_records(), writers_)) return verdict::fits;
  if (std::exchange(refused_, std::max(refused_, bytes)) == 0) on_full_();
  return found;
}

// --- making room

template <environment Env>
awaitable<void> room_keeper<Env>::keep_room() {
  while (!is_stopped_) {
    measure();
    try {
      if (this->may_compact() && (this->is_short() || attempt_)) co_await make_room();
    } catch (const system_error& error) {  // the node reports a log that has failed
      if (is_cancelled(error.code())) throw;
      attempt_.reset();
      this->on_room_made(false, duration(0));
    }
    report();
    const time_point next = env_.now() + (this->is_short() ? 1 : 4) * this->period;
    if (this->is_short() || attempt_) co_await sleep_for(env_, poll_period);
    if (!attempt_) (void)co_await due_.wait(next);
  }
}

// One step: drops what the snapshot covers, ends the active segment, or asks for a snapshot that covers it.
template <environment Env>
awaitable<void> room_keeper<Env>::make_room() {
  basic_append_log<Env>& log = snapshots_.log();
  const index_t covered = snapshots_.at().index;
  if (attempt_) attempt_->sealed = std::min(attempt_->sealed, log.last().index);
  const bool has_ended = attempt_ && (covered >= attempt_->sealed || snapshots_.failure());
  const bool drops = this->must_drop_log();
  if (drops && (covered != dropped_for_ || has_ended)) {
    const bool has_dropped = co_await snapshots_.drop_covered();
    if (!has_dropped && !snapshots_.failure()) co_return;
    if (has_dropped) dropped_for_ = covered;
    measure();
  }
  if (has_ended) {
    this->on_room_made((drops ? log.base().index : covered) >= attempt_->sealed, env_.now() - attempt_->began);
    attempt_.reset();
  } else if (attempt_) {
    if (!snapshots_.request(attempt_->sealed)) attempt_->began = env_.now();
  } else if (this->must_make_room() || this->should_try_snapshot_at(log.last().index)) {
    const index_t sealed = co_await seal_log(log);
    attempt_ = attempt{sealed, env_.now()};
  }
}

// The others count down what they have heard, so a short disk is reported again even if it has not changed.
template <environment Env>
void room_keeper<Env>::report() {
  replicated::detail::disk_room own;
  if (this->is_short() || !claims_->waiting.empty()) own = this->own_disk();
  if (!claims_->waiting.empty()) own.wanted = waits_for_;
  if (own.is_ample() && facts_.own().room == own) return;
  facts_.change_own().room = own;
  on_change_();
}

}  // namespace lockstep::detail

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::detail::room_keeper<lockstep::real::env>;
#endif
