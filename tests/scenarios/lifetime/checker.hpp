// The checker of `lifetime`. One journal must explain all that the clients saw. An entry leaves that journal only if
// the manual names its loss, and the group must then have reported it.
#pragma once

#include "deciding_rules.hpp"
#include "lineage.hpp"

namespace lockstep::scenarios::lifetime_scenario {

class checker {
 public:
  /// What was known when a call began.
  struct moment {
    duration at{};
    applied_write* newest = nullptr;
  };
  /// What a watcher has received last.
  struct watch_position {
    std::optional<entry> last;  ///< empty after a gap
    index_t gap = 0;
    duration gap_at{};
  };

  checker(sim::simulation& run, engine kind, lineage& known) : run_(run), world_(run.in()), kind_(kind), all_(known) {}

  [[nodiscard]] std::uint64_t length() const { return journal_.size(); }
  [[nodiscard]] const std::vector<applied_write*>& journal() const { return journal_; }
  [[nodiscard]] moment now() const { return {world_.elapsed(), served_ == 0 ? nullptr : journal_[served_ - 1]}; }
  [[nodiscard]] bool is_in_journal(const entry& it) const {
    return it.place <= journal_.size() && journal_[it.place - 1]->is.chain == it.chain;
  }

  [[nodiscard]] duration asked_at(const entry& it) const { return calls_.at(it.id).asked.at; }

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

  /// A member has applied a write. The caller completes a new one, whose `by` is null.
  applied_write& applied(const entry& it, const std::string& member) {
    const auto [found, is_new] = all_.writes.try_emplace(it.chain);
    applied_write& known = found->second;
    if (!is_new && known.is != it) fail(member + " has another result for " + in_words(known.is) + ": " + in_words(it));
    if (!is_new) return known;
    known.is = it;
    known.parent = all_.find(it.before);
    known.era = all_.era;
    if (!calls_.contains(it.id) || calls_.at(it.id).amount != it.amount)
      fail(member + " has " + in_words(it) + " with a content that no client has sent");
    for (const applied_write* earlier : calls_.at(it.id).effects) {
      if (includes(&known, earlier)) fail(in_words(it) + " was applied twice");
    }
    calls_.at(it.id).effects.push_back(&known);
    check_step(known.parent ? known.parent->is : entry(), it);
    return known;
  }

  std::function<void(applied_write&)> on_acknowledged;
  void acknowledged(std::uint64_t id, const entry& answer) {
    if (answer.id != id)
      fail("write " + std::to_string(id) + " was acknowledged with the answer of " + in_words(answer));
    applied_write& it = saw(answer, "an acknowledgement");
    it.acknowledged_at = world_.elapsed();
    on_acknowledged(it);
    if (it.by != &all_.reigns.back() && !it.is_exposed) note_decision(run_, safety_rule::first_answer);
    require_known(calls_.at(id).asked, it.parent, it.by, in_words(answer));
    const auto history = std::pair(it.era, it.history());
    if (sessions_.try_emplace(answer.session, history).first->second != history)
      fail("a session goes on in another history, with " + in_words(answer));
    if (answer.has_lock) check_lease(it);
    check_log_time(it);
  }

  void failed(std::uint64_t id, const raft::call_error& error) {
    if (error.effect() == raft::call_effect::applied) fail(std::string("a short answer was lost: ") + error.what());
    if (error.effect() == raft::call_effect::unknown) {
      if (!calls_.at(id).effects.empty()) note_decision(run_, safety_rule::unknown_outcome);
      return;
    }
    note_decision(run_, safety_rule::final_refusal);
    calls_.at(id).refusal = error.what();
    for (const applied_write* each : calls_.at(id).effects) {
      if (is_in_journal(each->is)) check_effect(id);
    }
  }

  // --- reads and watches

  /// An entry that a client may rely on, and that each later call must find.
  applied_write& saw(const entry& it, const std::string& source) {
    applied_write& known = keep(it, source);
    if (is_in_journal(it)) served_ = std::max<std::size_t>(served_, it.place);
    return known;
  }
  /// An entry that must stay, although a leader may not have applied it yet.
  applied_write& keep(const entry& it, const std::string& source) {
    applied_write& known = find(it, source);
    std::vector<applied_write*> branch;  // newest first
    for (applied_write* at = &known; at && !is_in_journal(at->is); at = at->parent) branch.push_back(at);
    for (const applied_write* each : branch) check_effect(each->is.id);
    if (branch.empty()) return known;
    const auto fork = journal_.begin() + static_cast<std::ptrdiff_t>(branch.back()->is.place - 1);
    if (fork != journal_.end()) {
      const std::string clash =
          "two histories: " + source + " has " + in_words(branch.back()->is) + " instead of " + in_words((*fork)->is);
      const applied_write& newest = *journal_.back();
      const auto rank = [](const applied_write& of) {
        return std::tuple(!of.is_excused, !of.is_orphan, of.by->number);
      };
      const bool wins = rank(known) > rank(newest) || (!known.is_excused && overrules(*known.by, *newest.by));
      // Only a client's write shows a new history. The losses of a forced successor are judged at its first one.
      if (!wins && !known.is_exposed && known.by->number < (*fork)->by->number && all_.may_be_lost(**fork))
        return known;
      const std::vector<applied_write*> lost = wins ? std::vector(fork, journal_.end()) : branch;
      for (applied_write* each : lost) judge_loss(*each, wins ? branch.back() : *fork, clash);
      const bool is_restored = branch.back()->era != (*fork)->era;
      // A survivor's unacknowledged records come before the new history. Its next leader's are judged below.
      const bool is_revived = wins && branch.back()->by->number < (*fork)->by->number;
      if (is_revived) displaced_ = *fork;
      if (!is_restored && !is_revived && branch.back()->history() == (*fork)->history())
        fail("a loss has begun no history; " + clash);
      if (!wins) return known;
      journal_.erase(fork, journal_.end());
      served_ = std::min(served_, journal_.size());
    }
    if (includes(&known, displaced_)) displaced_ = nullptr;  // its history has prevailed after all
    if (displaced_ && known.era == displaced_->era && known.by->number > displaced_->by->number &&
        known.history() == displaced_->history())
      fail("a loss has begun no history; " + in_words(known.is) + " follows the loss of " + in_words(displaced_->is));
    journal_.insert(journal_.end(), branch.rbegin(), branch.rend());
    return known;
  }

  /// The answer of a linearizable read.
  void read(const moment& asked, const page& got) {
    const applied_write* const found = got.newest.empty() ? nullptr : &saw(got.newest.back(), "a read");
    for (const entry& each : got.newest) (void)find(each, "a read");
    const reign* const by = kind_ == engine::raft || got.reign == 0 ? nullptr : &all_.reigns.at(got.reign - 1);
    require_known(asked, found, by, "a read of node " + std::to_string(got.served_by));
    if (by && !all_.may_have_rival(*by)) require_last_leader(asked, *by);
    if (found && is_in_journal(found->is)) check_alarms(asked, got, found);
  }

  /// Only a leader that acknowledges alone may show a write that then vanishes.
  void read_stale(const raft::answer_at<page>& got) {
    if (got.answer.newest.empty()) return;
    const applied_write& it = find(got.answer.newest.back(), "a stale read");
    if (got.index < it.is.index) fail("a stale read has an index before " + in_words(it.is));
    if (!it.is_exposed) (void)keep(it.is, "a stale read");
  }

  void watched(watch_position& at, const raft::watched<entry>& next) {
    const std::optional<entry> last = std::exchange(at.last, next.change);
    if (!next.change) {
      if (last) note_decision(run_, safety_rule::watch_gap);
      at.gap = next.index;
      at.gap_at = world_.elapsed();
      return;
    }
    const applied_write* const before = saw(*next.change, "a watch").parent;
    if (next.change->index != next.index) fail("a watch has other indexes than the state");
    if (last && next.change->before != last->chain)
      fail("a watch went from " + in_words(*last) + " to " + in_words(*next.change) + " without a gap");
    if (!last && before && (before->is.index > at.gap || calls_.at(before->is.id).asked.at > at.gap_at))
      fail("a watch has skipped " + in_words(before->is) + ", which was made after its gap");
  }

  // --- what the manual excuses

  /// A new group begins with the journal `found`. It must have `promised`: the last write before the backup, or the
  /// last that the survivor had.
  void refound(const applied_write* promised, const page& found) {
    applied_write* const newest = found.newest.empty() ? nullptr : &find(found.newest.back(), "the new group");
    if (!includes(newest, promised)) fail("the new group lacks " + in_words(promised->is));
    for (auto& [chain, each] : all_.writes) each.is_excused = true;
    journal_.assign(found.newest.empty() ? 0 : newest->is.place, nullptr);
    for (applied_write* at = newest; at; at = at->parent) {
      at->is_excused = false;
      check_effect(at->is.id);
      journal_[at->is.place - 1] = at;
    }
    served_ = journal_.size();
    excuse_pause();
  }

  /// Log time need not have run until now, because no majority did.
  void excuse_pause() { excuse_transfer(0s); }
  /// A new leader continues from the time of its last record, however long that was on its way.
  void excuse_transfer(duration length) { paused_until_ = std::max(paused_until_, world_.elapsed() + length); }
  /// Faults may keep a leader from writing a timer's record until then.
  void excuse_delays(duration until) { delayed_until_ = std::max(delayed_until_, until); }
  /// The end of the last blow to a member.
  std::function<duration()> troubled_until;

  /// A wrong log time fails the run only at its end, so that the harm that it does is reported first.
  void finish() const {
    for (const auto& [lost, last_reign] : losses_) check_answers(*lost, last_reign);
    sim::simulation::require(wrong_time_);
  }

 private:
  struct call {
    moment asked;
    std::string refusal;  // of a call whose effect() was not_applied
    std::uint64_t amount = 0;
    duration lease{};
    duration alarm{};
    std::optional<duration> overdue_since;
    std::vector<const applied_write*> effects;  // at most one in each history
  };

  // Monotonic clocks drift by up to 5 %.
  static duration at_least(duration time) { return time - time / 16; }
  static duration at_most(duration time) { return time + time / 16; }
  static constexpr duration lost_by_elections = 5s;

  applied_write& find(const entry& it, const std::string& source) {
    applied_write* const known = all_.find(it.chain);
    if (!known || known->is != it) fail(source + " has " + in_words(it) + ", which no member has applied");
    return *known;
  }

  /// Whether the old leader has begun `later` by itself, without hearing of the forced promotion into that epoch.
  static bool overrules(const reign& forced, const reign& later) {
    return forced.is_forced && forced.era == later.era && forced.number < later.number && forced.term == later.term &&
           later.promoted_in < forced.promoted_in;
  }

  /// @param rival  the first write of the other history, if it has one.
  void judge_loss(applied_write& it, const applied_write* rival, const std::string& evidence) {
    if (it.is_excused) return;
    const bool had_two_leaders = rival && rival->by->number < it.by->number &&
                                 (it.by->number < all_.reigns.size() || overrules(*rival->by, *it.by)) &&
                                 all_.may_have_rival(*rival->by);
    if (!had_two_leaders && !all_.may_be_lost(it))
      fail(evidence + "; no rule lets the group lose " + in_words(it.is) + " of n" + std::to_string(it.by->of) +
           " in term " + std::to_string(it.by->term));
    note_decision(run_, safety_rule::new_history);
    it.is_excused = true;
    losses_.emplace_back(&it, all_.reigns.size());
  }

  /// A call has met a state that ends with `found`. @param by  the leader that served it, where only a leader does.
  void require_known(const moment& asked, const applied_write* found, const reign* by, const std::string& what) {
    for (applied_write* each = asked.newest; !includes(found, each); each = each->parent) {
      const bool is_deposed = by && by->number < each->by->number && all_.may_have_rival(*by);
      const bool is_rival = by && by->number > each->by->number && found && found->is_excused;
      if (!is_deposed && !is_rival) judge_loss(*each, nullptr, what + " lacks a write that was seen before its call");
    }
  }

  // A leader confirms that it still leads before it reads, whether or not its successor has taken a write.
  void require_last_leader(const moment& asked, const reign& by) const {
    for (std::size_t at = by.number; at != all_.reigns.size(); ++at) {
      const reign& later = all_.reigns[at];
      if (later.has_led && later.of != by.of && later.term > by.term && later.began_at < asked.at)
        fail("n" + std::to_string(by.of) + " has served a read after n" + std::to_string(later.of) + " took over");
    }
  }

  // One of the promotions that may have lost the write must have said so.
  void check_answers(const applied_write& lost, std::size_t last_reign) const {
    if (kind_ != engine::shipping || !lost.acknowledged_at || lost.by->number == last_reign) return;
    const auto begin = all_.reigns.begin();
    const auto is_of_that_leader = [&lost](const applied_write* last) { return last && last->by == lost.by; };
    const auto denies = [&](const reign& it) {  // a successor may never have heard of that leader
      return it.answer == "" && it.sought_at > *lost.acknowledged_at &&
             std::any_of(it.within_reach.begin(), it.within_reach.end(), is_of_that_leader);
    };
    const auto end_of_own = begin + std::ptrdiff_t(lost.by->number);
    const auto had_warned = [&lost](const reign& it) {  // that leader was promoted without hearing of this one
      return it.era == lost.by->era && it.term > lost.by->term && it.answer != "";
    };
    if (std::none_of(begin, end_of_own, had_warned) &&
        std::all_of(end_of_own, begin + std::ptrdiff_t(last_reign), denies))
      fail("a promotion has reported no loss, but " + in_words(lost.is) + " is gone");
  }

  void check_effect(std::uint64_t id) const {
    const std::string& refusal = calls_.at(id).refusal;
    if (!refusal.empty()) fail("write " + std::to_string(id) + " was applied, but its client was told: " + refusal);
  }

  static void check_step(const entry& first, const entry& next) {
    const std::uint64_t total = migrated(first.total, first.version, next.version) + next.amount + fee_in(next.version);
    if (next.total != total || next.version < first.version || next.index <= first.index)
      fail("a wrong state: " + in_words(next) + " does not follow from " + in_words(first));
    if (next.time < first.time) fail("log time goes back at " + in_words(next));
  }

  // A holder counts its lease from the start of its call.
  void check_lease(const applied_write& granted) const {
    for (const applied_write* at = granted.parent; at; at = at->parent) {
      if (!at->is.has_lock || lock_of(at->is.id) != lock_of(granted.is.id)) continue;
      const call& holder = calls_.at(at->is.id);
      const duration held = world_.elapsed() - holder.asked.at;
      if (held < at_least(holder.lease))
        fail("a lock was granted twice, " + in_words(held) + " into a lease of " + in_words(holder.lease));
      if (at->by != granted.by) note_decision(run_, safety_rule::lasting_lease);
      return;
    }
  }

  void check_log_time(const applied_write& later) {
    constexpr int compared = 8;
    const applied_write* earlier = later.parent;
    for (int count = 0; count < compared && earlier && !wrong_time_; ++count, earlier = earlier->parent) {
      const call& first = calls_.at(earlier->is.id);
      const duration logged = later.is.time - earlier->is.time;
      const auto report = [&](const char* what, duration real) {
        wrong_time_ = std::string("log time ") + what + ": " + in_words(logged) + " in " + in_words(real) + ", from " +
                      in_words(first.asked.at) + " on";
      };
      const duration longest = world_.elapsed() - first.asked.at;
      if (logged > at_most(longest)) report("ran ahead", longest);
      if (!earlier->acknowledged_at || first.asked.at <= paused_until_) continue;
      const duration shortest = calls_.at(later.is.id).asked.at - *earlier->acknowledged_at;
      if (logged + lost_by_elections < at_least(shortest)) report("fell behind while a majority ran", shortest);
    }
  }

  // A new leader may answer a read just before it writes the timer's record, so one late read proves nothing.
  void check_alarms(const moment& asked, const page& got, const applied_write* found) {
    excuse_delays(troubled_until());
    for (auto& [id, set] : calls_) {
      if (set.alarm == 0s || set.effects.empty() || wrong_time_) continue;
      const applied_write& it = *set.effects.back();
      if (!it.acknowledged_at || !is_in_journal(it.is) || it.is.place > found->is.place) continue;
      const duration waited = world_.elapsed() - set.asked.at;
      if (!got.alarms.contains(id)) {
        if (waited < at_least(set.alarm))
          wrong_time_ = "an alarm of " + in_words(set.alarm) + " rang after " + in_words(waited);
        continue;
      }
      if (it.by != &all_.reigns.back()) note_decision(run_, safety_rule::lasting_timer);
      const duration due = std::max(*it.acknowledged_at, paused_until_) + at_most(set.alarm);
      if (asked.at < std::max(due, delayed_until_) + lost_by_elections) {
        set.overdue_since.reset();
      } else if (!set.overdue_since) {
        set.overdue_since = world_.elapsed();
      } else if (asked.at > *set.overdue_since + 1s) {
        wrong_time_ = "an alarm of " + in_words(set.alarm) + " had not rung after " + in_words(waited) + ", from " +
                      in_words(set.asked.at) + " on";
      }
    }
  }

  sim::simulation& run_;
  const sim::world& world_;
  const engine kind_;
  lineage& all_;
  std::map<std::uint64_t, call> calls_;  // by id
  std::vector<applied_write*> journal_;
  const applied_write* displaced_ = nullptr;  // by a write of an earlier leader
  std::size_t served_ = 0;                    // how many of them an acknowledgement, a read or a watch has shown
  std::map<raft::session_id, std::pair<unsigned, index_t>> sessions_;  // their eras and histories
  std::vector<std::pair<const applied_write*, std::size_t>> losses_;   // with the number of reigns by then
  duration paused_until_{};
  duration delayed_until_{};
  std::optional<std::string> wrong_time_;
};

}  // namespace lockstep::scenarios::lifetime_scenario
