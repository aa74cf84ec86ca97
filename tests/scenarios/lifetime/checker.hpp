// The checker of `lifetime`. It knows only the calls of the clients and the entries that they saw, and requires that
// one journal explains them all. Only refound() removes entries from that journal.
#pragma once

#include "office.hpp"

namespace lockstep::scenarios::lifetime_scenario {

[[noreturn]] inline void fail(const std::string& why) { throw sim::requirement_failed(why); }
inline std::string in_words(duration time) { return std::to_string(time / 1ms) + " ms"; }
inline std::string in_words(const entry& it) {
  return "write " + std::to_string(it.id) + " (place " + std::to_string(it.place) + ", total " +
         std::to_string(it.total) + ", version " + std::to_string(it.version) + ")";
}

class checker {
 public:
  /// What was known when a call began.
  struct moment {
    duration at{};
    std::uint64_t length = 0;
    unsigned era = 0;  ///< counts restores and recoveries
  };
  /// What a watcher has received last.
  struct watch_position {
    std::optional<entry> last;  ///< empty after a gap
    duration gap_at{};
  };

  explicit checker(const sim::world& in) : world_(in) {}

  [[nodiscard]] std::uint64_t length() const { return journal_.empty() ? 0 : journal_.rbegin()->first; }
  [[nodiscard]] moment now() const { return {world_.elapsed(), length(), era_}; }

  // --- writes

  /// @return the write's id.
  std::uint64_t begin(const enter& wanted) {
    call& made = calls_[calls_.size() + 1];
    made.asked = now();
    made.amount = amount_of(wanted);
    made.lease = wanted.lease;
    made.alarm = wanted.alarm;
    return calls_.size();
  }

  void acknowledged(std::uint64_t id, const entry& answer) {
    if (answer.id != id)
      fail("write " + std::to_string(id) + " was acknowledged with the answer of " + in_words(answer));
    call& made = calls_.at(id);
    made.answered = world_.elapsed();
    saw(answer, "an acknowledgement");
    if (made.asked.era == era_ && answer.place <= made.asked.length)
      fail(in_words(answer) + " precedes an entry that was seen before its call");
    if (answer.has_lock) check_lease(answer);
    check_log_time(answer);
  }

  void failed(std::uint64_t id, const raft::call_error& error) {
    if (error.effect() == raft::call_effect::applied) fail(std::string("a short answer was lost: ") + error.what());
    if (error.effect() == raft::call_effect::unknown) return;
    calls_.at(id).refusal = error.what();
    if (places_.contains(id)) check_effect(id);
  }

  // --- reads and watches

  /// An entry from any source, however stale.
  void saw(const entry& it, const std::string& source) {
    const auto [known, is_new] = journal_.emplace(it.place, it);
    if (known->second.id != it.id)
      fail("two histories: " + source + " has " + in_words(it) + " instead of " + in_words(known->second));
    if (!calls_.contains(it.id) || calls_.at(it.id).amount != it.amount)
      fail(source + " has " + in_words(it) + " with a content that no client has sent");
    if (known->second != it) fail(source + " has another result for " + in_words(known->second) + ": " + in_words(it));
    if (!is_new) return;
    if (!places_.emplace(it.id, it.place).second) fail(in_words(it) + " was applied twice");
    check_effect(it.id);
    if (it.place == 1) check_step(entry(), it);
    if (journal_.contains(it.place - 1)) check_step(journal_.at(it.place - 1), it);
    if (journal_.contains(it.place + 1)) check_step(it, journal_.at(it.place + 1));
  }

  /// The answer of a linearizable read.
  void read(const moment& asked, const page& got) {
    for (const entry& each : got.newest) saw(each, "a read");
    const std::uint64_t found = got.newest.empty() ? 0 : got.newest.back().place;
    const std::uint64_t least = asked.era == era_ ? asked.length : inherited_;
    if (found < least)
      fail("a read ends at place " + std::to_string(found) + ", and lacks " + in_words(journal_.at(least)));
    check_alarms(asked, got, found);
  }

  void watched(watch_position& at, const std::optional<entry>& change) {
    const std::optional<entry> last = std::exchange(at.last, change);
    if (!change) {
      at.gap_at = world_.elapsed();
      return;
    }
    saw(*change, "a watch");
    const auto before = journal_.find(change->place - 1);
    if (last && (before == journal_.end() || before->second != *last))
      fail("a watch went from " + in_words(*last) + " to " + in_words(*change) + " without a gap");
    if (!last && before != journal_.end() && calls_.at(before->second.id).asked.at > at.gap_at)
      fail("a watch has skipped " + in_words(before->second) + ", which was made after its gap");
  }

  // --- what the manual excuses

  /// A new group begins with the journal `found`. It must have `promised`: the writes before the backup, or those that
  /// the survivor had. No answer of the old group may still be on its way.
  void refound(const std::vector<entry>& promised, const std::vector<entry>& found) {
    if (found.size() < promised.size()) fail("the new group lacks " + in_words(promised[found.size()]));
    journal_.clear();
    places_.clear();
    for (const entry& each : promised) saw(each, "the old group");
    for (const entry& each : found) saw(each, "the new group");
    inherited_ = found.size();
    ++era_;
  }

  /// Log time need not have run until now, because no majority did.
  void excuse_pause() { excuse_transfer(0s); }
  /// A new leader continues from the time of its last record, however long that was on its way.
  void excuse_transfer(duration length) { paused_until_ = std::max(paused_until_, world_.elapsed() + length); }
  /// Faults may keep a leader from writing a timer's record until then.
  void excuse_delays(duration until) { delayed_until_ = std::max(delayed_until_, until); }

  /// A wrong log time fails the run only at its end, so that the harm that it does is reported first.
  void finish() const { sim::simulation::require(wrong_time_); }

 private:
  struct call {
    moment asked;
    std::optional<duration> answered;
    std::string refusal;  // of a call whose effect() was not_applied
    std::uint64_t amount = 0;
    duration lease{};
    duration alarm{};
    std::optional<duration> overdue_since;
  };

  // Monotonic clocks drift by up to 5 %.
  static duration at_least(duration time) { return time - time / 16; }
  static duration at_most(duration time) { return time + time / 16; }
  static constexpr duration lost_by_elections = 5s;

  void check_effect(std::uint64_t id) const {
    const std::string& refusal = calls_.at(id).refusal;
    if (!refusal.empty()) fail("write " + std::to_string(id) + " was applied, but its client was told: " + refusal);
  }

  static void check_step(const entry& first, const entry& next) {
    const std::uint64_t total = migrated(first.total, first.version, next.version) + next.amount + fee_in(next.version);
    if (next.total != total || next.version < first.version)
      fail("a wrong state: " + in_words(next) + " does not follow from " + in_words(first));
    if (next.time < first.time) fail("log time goes back at " + in_words(next));
  }

  // A holder counts its lease from the start of its call.
  void check_lease(const entry& granted) const {
    for (const auto& [place, earlier] : journal_) {
      if (place >= granted.place || !earlier.has_lock || lock_of(earlier.id) != lock_of(granted.id)) continue;
      const call& holder = calls_.at(earlier.id);
      const duration held = world_.elapsed() - holder.asked.at;
      if (held < at_least(holder.lease))
        fail("a lock was granted twice, " + in_words(held) + " into a lease of " + in_words(holder.lease));
    }
  }

  void check_log_time(const entry& later) {
    constexpr int compared = 8;
    auto at = journal_.find(later.place);
    for (int count = 0; count < compared && at != journal_.begin() && !wrong_time_; ++count) {
      const entry& earlier = (--at)->second;
      const call& first = calls_.at(earlier.id);
      const duration logged = later.time - earlier.time;
      const auto report = [&](const char* what, duration real) {
        wrong_time_ = std::string("log time ") + what + ": " + in_words(logged) + " in " + in_words(real) + ", from " +
                      in_words(first.asked.at) + " on";
      };
      const duration longest = world_.elapsed() - first.asked.at;
      if (logged > at_most(longest)) report("ran ahead", longest);
      if (!first.answered || first.asked.at <= paused_until_) continue;
      const duration shortest = calls_.at(later.id).asked.at - *first.answered;
      if (logged + lost_by_elections < at_least(shortest)) report("fell behind while a majority ran", shortest);
    }
  }

  // A new leader may answer a read just before it writes the timer's record, so one late read proves nothing.
  void check_alarms(const moment& asked, const page& got, std::uint64_t found) {
    for (auto& [id, set] : calls_) {
      if (set.alarm == 0s || !set.answered || wrong_time_ || !places_.contains(id) || places_.at(id) > found) continue;
      const duration waited = world_.elapsed() - set.asked.at;
      if (!got.alarms.contains(id)) {
        if (waited < at_least(set.alarm))
          wrong_time_ = "an alarm of " + in_words(set.alarm) + " rang after " + in_words(waited);
        continue;
      }
      const duration due = std::max(*set.answered, paused_until_) + at_most(set.alarm);
      if (asked.at < std::max(due, delayed_until_) + lost_by_elections) {
        set.overdue_since.reset();
      } else if (!set.overdue_since) {
        set.overdue_since = world_.elapsed();
      } else if (asked.at > *set.overdue_since + 1s) {
        wrong_time_ = "an alarm of " + in_words(set.alarm) + " had not rung after " + in_words(waited);
      }
    }
  }

  const sim::world& world_;
  std::map<std::uint64_t, call> calls_;            // by id
  std::map<std::uint64_t, entry> journal_;         // by place; it lacks the entries that no client saw
  std::map<std::uint64_t, std::uint64_t> places_;  // by id
  unsigned era_ = 0;
  std::uint64_t inherited_ = 0;  // the journal's length when this era began
  duration paused_until_{};
  duration delayed_until_{};
  std::optional<std::string> wrong_time_;
};

}  // namespace lockstep::scenarios::lifetime_scenario
