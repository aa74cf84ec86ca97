// Checks a promise of `lifetime` when it is made, against the disks: at each commit, and whenever a member begins to
// lead. No later failure is needed to show that one was empty.
#pragma once

#include "checker.hpp"
#include "machine.hpp"

#include "lockstep/state/detail/crash_note.hpp"

#include <ranges>
#include <set>

namespace lockstep::scenarios::lifetime_scenario {

class promises {
 public:
  promises(const life::site& in, std::deque<machine>& all, lineage& known, checker& check)
      : in_(in), all_(all), known_(known), check_(check) {
    check.troubled_until = [this] {
      duration last{};
      for (const node_id id : in_.member_ids) last = std::max(last, at(id).troubled_until);
      return last;
    };
    check.on_acknowledged = [this](applied_write& it) { require_stored(it, at(it.by->of)); };
  }

  duration strained_until{};  ///< a member may be slow to answer until then, without a fault
  duration healthy_at{};      ///< when the operator has last seen all members ready
  bool has_changed_disk = false;

  // --- what the members do

  void applied(machine& on, const entry& made, const raft::context& now) {
    const bool is_member = in_.member_ids.contains(on.id);
    if (!is_member && known_.find(made.chain)) return;  // a removed node may replay its log with any build
    applied_write& it = check_.applied(made, on.host.name);
    files_[on.id].applied = &it;
    if (!it.by) {
      if (in_.kind == engine::shipping && on.leads()) look_at(on);
      it.at = {now.at.epoch, replicated::detail::crash_note::record(), now.at.chain};
      it.by = known_.reign_of(now.at.epoch, on.id);
      const bool is_seen = it.by && in_.kind == engine::shipping;
      if (!it.by) it.by = &known_.begin_reign(on.id, now.at.epoch);  // of the group before a recovery
      it.is_exposed = is_seen ? it.by->exposes_writes : at(it.by->of).acknowledges_alone();
      if (is_seen && !it.is_exposed && it.by->of == on.id && on.leads()) require_own_epoch(on, it);
    }
    if (on.is_up()) require_stored(it, on);
  }
  void restored(const machine& on, const entry* newest) {
    files_[on.id].applied = newest ? known_.find(newest->chain) : nullptr;
  }

  /// @param is_promoted  it leads, although it takes no writes until its followers connect.
  void look_at(machine& it, bool is_promoted = false) {
    note_rivals();
    if (in_.kind == engine::shipping && it.is_up()) look_at_claim(it);
    const duration leaderless_since = std::min(leaderless_since_, in_.now());
    leaderless_since_ = in_.leader() ? duration::max() : leaderless_since;
    const bool leads = it.leads() || is_promoted;
    if (!it.is_up() || (in_.kind != engine::sequencer && !leads)) return;
    const epoch_t term = it.view().term;
    if (in_.kind == engine::sequencer) bids_.try_emplace(term, begin_bid(it));
    reign* const same = known_.reign_of(term, it.id);
    if (!leads) return;
    const bool is_first_since_start = std::exchange(files_[it.id].led_in_life, it.host.lives()) != it.host.lives();
    if (same && same->of == it.id && same->number > files_[it.id].forgotten_reign) {
      same->has_led = same->has_led || it.leads();
      if (is_first_since_start) excuse_old_record(leaderless_since);  // under shipping, a restart keeps the term
      if (in_.kind == engine::shipping && !is_promoted) require_comparison(it, term);
      return;
    }
    const reign* const own =
        it.newest_reign > files_[it.id].forgotten_reign ? &known_.reigns[it.newest_reign - 1] : nullptr;
    reign& begun = known_.begin_reign(it.id, term);
    begun.began_at = in_.now();
    begun.has_led = it.leads();
    it.newest_reign = begun.number;
    begun.acknowledges_alone = begun.exposes_writes = it.acknowledges_alone();
    begun.promoted_in = it.claim().promoted_in();
    if (in_.kind == engine::shipping && own && known_.is_of_this_era(*own) && own->promoted_in == begun.promoted_in) {
      begun.sought_at = own->sought_at;
      begun.answer = own->answer;
      begun.within_reach = {files_[it.id].applied};
      begun.is_forced = own->is_forced && !own->has_led;
      if (is_first_since_start) require_comparison(it, term);
    } else {
      const std::optional<bid> sought =
          in_.kind == engine::sequencer ? bids_.at(term) : std::exchange(files_[it.id].promotion, std::nullopt);
      begun.is_forced = (sought && sought->is_forced) || in_.now() < files_[it.id].forced_until;
      if (files_[it.id].found_no_followers) begun.acknowledges_alone = true;
      if (sought) note_reach(begun, *sought);
      if (in_.kind != engine::shipping && !begun.is_forced && (!sought || sought->by == it.its_rule))
        require_quorum(it, term);
    }
    note_rivals();
    excuse_old_record(leaderless_since);
  }

  /// A leader that may go on beside its successor also keeps its clients' sessions.
  [[nodiscard]] bool had_rival_within(duration time) {
    note_rivals();
    return in_.now() < rival_seen_at_ + time;
  }

  /// The first reign whose leader has gone on beside its successor since then; SIZE_MAX if there is none.
  [[nodiscard]] std::size_t oldest_rival_since(duration time) {
    note_rivals();
    for (const auto& [number, seen_at] : rival_at_) {
      if (seen_at >= time) return number;
    }
    return SIZE_MAX;
  }

  // --- what the operator does

  void will_promote(const machine& it, bool forces, duration limit) {
    file& its = files_[it.id];
    if (std::exchange(last_asked_, in_.now()) + 20s > in_.now()) promotions_end_ = in_.now();
    if (!its.promotion) its.promotion = begin_bid(it);
    if (!forces) return;
    its.promotion->is_forced = true;
    its.forced_until = in_.now() + limit;  // the client may repeat it
  }
  /// A promotion outlasts its caller, and may wait twice for silent members.
  void may_be_promoting(const machine& it, duration asked_at) {
    duration& until = files_[it.id].forced_until;
    if (until > asked_at) until = std::max(until, in_.now() + 10s);
  }
  void has_promoted(machine& it, const std::string& loss) {
    look_at(it, /*is_promoted=*/true);
    if (it.newest_reign == 0) return;
    reign& its = known_.reigns.at(it.newest_reign - 1);
    if (its.promoted_in != it.claim().promoted_in()) return;  // it has been promoted again since
    if (its.answer && its.answer != loss) fail("a repeated promotion has another answer: " + loss);
    its.answer = loss;
  }
  /// The operator promotes no member that a forced change has named, until that one has followed again.
  [[nodiscard]] bool is_overruled(machine& it) { return files_[it.id].overruled_in > it.claim().epoch; }

  /// Enough members that have lost nothing must get their promotion, unless two histories are in conflict.
  void was_refused(machine& it, duration asked_at, const std::string& why) {
    std::set<node_id> able;
    for (const node_id id : in_.member_ids) {
      if (is_steady(at(id), asked_at - 3s) && is_whole(at(id)) && files_[id].changed_at + 30s < asked_at &&
          at(id).its_rule == in_.wanted && at(id).listed == it.listed)
        able.insert(id);
    }
    const auto is_candidate = [this](node_id id) {  // a returning leader needs no operator for that
      return at(id).is_up() && at(id).view().not_ready.ends_with("it begins a new epoch");
    };
    const bool is_alone = in_.now() - asked_at < 10s && promotions_end_ < asked_at - 20s &&
                          std::none_of(in_.member_ids.begin(), in_.member_ids.end(), is_candidate);
    // A sync that was doomed long ago may be the first after an idle time.
    const bool has_failed_sync = why.find(std::make_error_code(std::errc::io_error).message()) != std::string::npos;
    const auto has_other_rule = [&](node_id id) {
      return at(id).claim().epoch >= it.claim().epoch && !is_in_force(at(id).claim(), in_);
    };
    if (is_alone && !has_failed_sync && it.claim().database != 0 &&
        std::none_of(in_.member_ids.begin(), in_.member_ids.end(), has_other_rule) && able.contains(it.id) &&
        able.size() >= in_.deciders() && why.find("two histories") == std::string::npos)
      fail("a promotion was refused although " + names(able) + " could take part: " + why);
    promotions_end_ = in_.now();
  }

  /// Call it before the scenario changes or replaces a member's files.
  /// @param cannot_know  the manual lets the member count as if it had lost nothing.
  void will_change_disk(machine& it, bool cannot_know = false) {
    file& its = files_[it.id];
    its.lost_promise = std::max({its.lost_promise, it.durable.promised().term, it.durable.promised(true).term});
    its.changed_at = in_.now();
    its.lost_up_to = std::max(its.lost_up_to, it.durable.reach());
    has_changed_disk = true;
    its.applied = nullptr;
    if (!it.is_up()) its.forgotten_reign = it.newest_reign;
    if (cannot_know) its.stored = nullptr;
    it.durable.forget();
    it.forget_claim();
  }
  /// Whether the claim has the operator's options and list, and is known to be confirmed.
  static bool is_in_force(const machine::last_claim& it, const life::site& in) {
    if (it.min_followers() != in.wanted.min_followers || !it.is_confirmed) return false;
    return it.min_followers() == 0 || ids_in(it.rule->now) == in.member_ids;
  }
  /// The writes that no member has any more may be lost.
  void note_orphans() {
    for (auto& [chain, each] : known_.writes) {
      const auto has_it = [&at = each.at, this](node_id id) { return this->at(id).durable.has(at); };
      if (std::none_of(in_.member_ids.begin(), in_.member_ids.end(), has_it)) each.is_orphan = true;
    }
  }
  /// The group is founded anew.
  void begin_era() {
    known_.begin_era();
    files_.clear();
    bids_.clear();
    for (machine& each : all_) {
      each.durable.forget();
      each.forget_claim();
    }
  }

 private:
  /// An attempt to take the lead.
  struct bid {
    duration at{};
    std::map<node_id, const applied_write*> applied;
    rule by;
    bool is_forced = false;
  };
  /// What is known of a machine, also across its disks.
  struct file {
    const applied_write* applied = nullptr;
    const applied_write* stored = nullptr;  ///< the last write that was committed while its disk had it
    epoch_t lost_promise = 0;
    std::uint64_t forgotten_reign = 0;  ///< it may lead that term a second time
    std::uint64_t led_in_life = 0;
    duration changed_at{};
    index_t lost_up_to = 0;  ///< its earlier disks had no later record
    std::optional<bid> promotion;
    duration forced_until{};
    epoch_t checked_promotion = 0;
    bool found_no_followers = false;  ///< its last promotion went by a rule without min_followers
    epoch_t overruled_in = 0;
    const reign* wrote_in = nullptr;  ///< as the leader
    duration wrote_since{};
  };

  machine& at(node_id id) { return all_.at(id - 1); }

  static node_id id_of(const std::string& name) { return std::stoull(name.substr(name.rfind(' '))); }
  static std::set<node_id> ids_in(const shipping::roster& all) {
    std::set<node_id> ids;
    for (const shipping::seat& each : all.seats) ids.insert(id_of(each.name));
    return ids;
  }

  // A promotion is judged when its claim appears, because its leader may soon change the rule.
  void look_at_claim(machine& it) {
    const machine::last_claim now = it.claim();
    if (now.breaks_promise) fail(it.host.name + " follows a leader although it has promised a later one");
    if (now.database == 0 || id_of(now.leader) != it.id) return;
    for (std::size_t at = 0; now.rule && at != now.rule->overruled.size(); ++at)
      files_[id_of(now.rule->overruled[at])].overruled_in = now.epoch;
    file& its = files_[it.id];
    if (now.promoted_in() != now.epoch || now.epoch <= its.checked_promotion) return;
    its.checked_promotion = now.epoch;
    its.found_no_followers = now.min_followers() == 0;
    const bool is_forced = (its.promotion && its.promotion->is_forced) || in_.now() < its.forced_until;
    if (its.found_no_followers) promoted_alone_at_ = in_.now();  // its next epoch may repeat that warning
    if (its.found_no_followers || is_forced || now.epoch == 1 || it.up_since == in_.now()) return;
    require_quorum(it, now.epoch);
    const auto may_explain_loss = [this](node_id id) {
      const duration changed_at = files_[id].changed_at;
      return at(id).claim().min_followers() == 0 || changed_at + 60s > in_.now() ||
             std::max(changed_at, promoted_alone_at_) >= healthy_at;
    };
    if (now.lossy_epoch() == now.epoch && std::none_of(in_.member_ids.begin(), in_.member_ids.end(), may_explain_loss))
      fail(it.host.name + " has warned of a loss after a harmless failover: " + now.rule->from.loss);
  }

  // A leader continues from the time of its last record, however long that was on its way.
  void excuse_old_record(duration leaderless_since) {
    const auto was_out_of_reach = [&](const machine& each) {
      return std::max(each.troubled_until, in_.faults_end) + 3s > leaderless_since;
    };
    if (std::any_of(all_.begin(), all_.end(), was_out_of_reach)) check_.excuse_pause();
  }

  void note_rivals() {
    bool has_one = false;
    for (const machine& it : all_) {
      if (it.newest_reign == 0 || it.newest_reign == known_.reigns.size() || !it.leads()) continue;
      if (!known_.may_have_rival(known_.reigns[it.newest_reign - 1])) continue;
      has_one = true;
      rival_at_[it.newest_reign] = in_.now();
    }
    if (std::exchange(has_rival_, has_one) || has_one) rival_seen_at_ = in_.now();
  }

  bid begin_bid(const machine& seen_at) {
    bid made{in_.now(), {}, seen_at.its_rule};
    for (const node_id id : in_.member_ids) made.applied[id] = files_[id].applied;
    return made;
  }

  /// Whether it has been running, and within reach of the others, since then.
  [[nodiscard]] bool is_steady(const machine& it, duration since) const {
    return it.is_up() && std::max({it.up_since, it.troubled_until, in_.faults_end, strained_until}) <= since;
  }

  // A follower may have records of that epoch which the leader has lost in its crash.
  void require_own_epoch(machine& leader, const applied_write& it) {
    if (leader.claim().epoch != it.at.epoch) return;
    file& its = files_[leader.id];
    if (std::exchange(its.wrote_in, it.by) != it.by) its.wrote_since = in_.now();
    if (its.changed_at < its.wrote_since && its.wrote_since < leader.up_since &&
        leader.up_since < check_.asked_at(it.is))
      fail(leader.host.name + " has started again, and writes in the epoch of its earlier process");
  }

  // A leader that starts again asks the others before it takes a write.
  void require_comparison(const machine& it, epoch_t term) const {
    const machine* const newest = static_cast<const machine*>(in_.leader());
    if (!newest || newest->view().term <= term || newest->newest_reign == 0) return;
    const bool had_taken_over = known_.reigns.at(newest->newest_reign - 1).began_at < it.up_since;
    if (had_taken_over && it.listed.contains(newest->id) && is_steady(*newest, it.up_since - 1s) &&
        is_steady(it, it.up_since))
      fail(it.host.name + " has started as the leader, although it could ask its successor");
  }

  void note_reach(reign& begun, const bid& sought) {
    begun.sought_at = sought.at;
    const duration since = sought.at - 3s;  // the members have connected by then
    const machine& leader = at(begun.of);
    for (const auto& [id, applied] : sought.applied) {
      const bool agrees = in_.kind == engine::shipping
                              ? leader.listed.contains(id) && at(id).listed.contains(leader.id)
                              : at(id).its_rule == leader.its_rule && at(id).listed == leader.listed;
      const bool is_reached = !begun.is_forced && agrees && is_steady(leader, since) && is_steady(at(id), since);
      if (files_[id].changed_at < sought.at && (id == begun.of || is_reached)) begun.within_reach.push_back(applied);
    }
    if (begun.acknowledges_alone && begun.within_reach.size() > 1) note_decision(in_.run, safety_rule::ask_all);
  }

  /// Whether it still has all that the group has relied on it for.
  bool is_whole(machine& it) {
    const applied_write* const stored = files_[it.id].stored;
    return !stored || stored->is_excused || stored->is_orphan || known_.may_be_lost(*stored) ||
           it.durable.has(stored->at);
  }

  /// Whether these members could choose a leader by the rule of `by`, and whether one fewer could.
  struct weight {
    bool decides = false;
    bool is_one_short = false;
    bool is_least = false;
  };
  weight weigh(const std::set<node_id>& some, machine& by) const {
    std::ptrdiff_t spare = PTRDIFF_MAX;
    const auto count = [&](const auto& ids, std::size_t needed) {
      const auto present = std::count_if(ids.begin(), ids.end(), [&some](node_id id) { return some.contains(id); });
      if (ids.size() != 0) spare = std::min(spare, present - static_cast<std::ptrdiff_t>(needed));
    };
    if (in_.kind == engine::raft) {
      const auto voters = by.status().core.members.voters;
      for (const auto* half : {&voters.incoming, &voters.outgoing}) count(*half, half->size() / 2 + 1);
    } else if (in_.kind == engine::sequencer) {
      std::vector<node_id> ids;
      for (const auto& each : by.listed) ids.push_back(each.first);
      count(ids, ids.size() / 2 + 1);
    } else {
      const machine::last_claim& last = by.claim();
      std::vector<shipping::roster> all = last.is_confirmed ? std::vector<shipping::roster>() : last.rule->before;
      if (last.min_followers() != 0) all.push_back(last.rule->now);
      const auto count_by = [&](const auto& ids, std::uint64_t followers) {
        count(ids, ids.size() - std::min<std::size_t>(followers, ids.size() - 1));
      };
      for (const shipping::roster& each : all) {
        count_by(ids_in(each), each.min_followers);
        if (each.seats.size() <= each.min_followers)  // it has acknowledged nothing, so the options count too
          count_by(std::views::keys(by.listed),
                   std::max<std::uint64_t>(by.its_rule.min_followers, last.min_followers()));
      }
    }
    return {spare >= 0, spare == -1, spare == 0};
  }

  static std::string names(const std::set<node_id>& ids) {
    std::string text;
    for (const node_id id : ids) text += (text.empty() ? "n" : ", n") + std::to_string(id);
    return text.empty() ? "no member" : text;
  }

  // Each set of members that could choose the next leader must have the write on a disk.
  void require_stored(applied_write& it, machine& by) {
    if (it.is_exposed || it.is_excused || (in_.kind == engine::raft && !by.is_up()) ||
        std::exchange(it.is_checked, true))
      return;
    if (known_.may_be_lost(it)) return;
    std::set<node_id> lacking;
    for (machine& each : all_) {
      const bool is_member = in_.member_ids.contains(each.id);
      if (each.past.is_used && each.durable.has(it.at)) {
        files_[each.id].stored = &it;
      } else if (is_member && is_whole(each) && !each.is_obscured()) {
        // It may have acknowledged the write just before its disk was changed.
        const file& its = files_[each.id];
        if (its.changed_at <= check_.asked_at(it.is) || its.lost_up_to < it.at.index) lacking.insert(each.id);
      }
    }
    const auto judge = [&](const std::set<node_id>& some, machine& successor) {
      const weight found = weigh(some, successor);
      if (found.decides)
        fail(in_words(it.is) + " is committed, but " + names(some) + " could choose a leader without it");
      if (found.is_one_short && !some.empty()) note_decision(in_.run, safety_rule::fewest_copies);
    };
    if (in_.kind != engine::shipping) return judge(lacking, by);
    // A successor goes by the newest claim that it finds. Without min_followers in that, it warns.
    // A member may have stopped before its last claim was seen. One that replaces its state promises only afterwards.
    // One that fills a new disk passes claims that name its old directory.
    std::erase_if(lacking, [this](node_id id) {
      const machine::last_claim& seen = at(id).claim();
      if (files_[id].changed_at != duration() && !seen.counts) return true;
      return !(at(id).is_up() && seen.is_of_log) && at(id).durable.last_epoch() != seen.epoch;
    });
    for (const node_id id : lacking) {
      std::set<node_id> no_newer = lacking;
      std::erase_if(no_newer, [&](node_id other) { return at(other).claim().outranks(at(id).claim()); });
      if (!at(id).acknowledges_alone() && !is_overruled(at(id))) judge(no_newer, at(id));
    }
  }

  // Enough members that have lost nothing must have their promises on their disks.
  void require_quorum(machine& leader, epoch_t term) {
    const bool needs_logs = !leader.acknowledges_alone();
    if (!needs_logs && !leader.its_rule.majority_gate) return;
    if (weigh({leader.id}, leader).decides) return;  // it may say so while its own promise is being written
    std::set<node_id> promised, counted;
    for (machine& each : all_) {
      const durable_state::promise found = each.durable.promised(/*of_election=*/!needs_logs);
      const bool is_for_another = in_.kind == engine::raft && found.term == term && found.to != leader.id;
      const bool has_promised = found.term >= term && !is_for_another;
      const bool is_unknown = files_[each.id].lost_promise >= term || each.is_obscured();
      if (has_promised || is_unknown) promised.insert(each.id);
      if (is_unknown || (has_promised && (!needs_logs || is_whole(each)))) counted.insert(each.id);
    }
    const auto has_promised = [&promised](const auto& each) { return promised.contains(each.first); };
    const bool has_asked_all =
        in_.kind == engine::sequencer && std::all_of(leader.listed.begin(), leader.listed.end(), has_promised);
    const weight found = weigh(counted, leader);
    if (!found.decides && !has_asked_all) {
      fail(leader.host.name + " leads term " + std::to_string(term) + " without a quorum: " + names(promised) +
           " stored a promise, and of those " + names(counted) + " had lost nothing");
    }
    if (found.is_least && counted.size() < in_.voter_ids.size()) note_decision(in_.run, safety_rule::smallest_quorum);
    const auto is_filling = [this](node_id id) { return !is_whole(at(id)); };
    if (std::any_of(in_.voter_ids.begin(), in_.voter_ids.end(), is_filling))
      note_decision(in_.run, safety_rule::whole_members);
    const applied_write* const newest = check_.now().newest;
    const auto lacks = [&](node_id id) { return newest && !at(id).durable.has(newest->at); };
    if (std::any_of(counted.begin(), counted.end(), lacks)) note_decision(in_.run, safety_rule::best_log);
  }

  const life::site& in_;
  std::deque<machine>& all_;
  lineage& known_;
  duration promoted_alone_at_{};
  std::map<std::size_t, duration> rival_at_;  // when each such reign was seen last
  checker& check_;
  duration leaderless_since_ = duration::max();
  bool has_rival_ = false;
  duration rival_seen_at_ = -1h;
  duration last_asked_ = -1h;
  duration promotions_end_ = -1h;  // the last refusal, or the last promotion that may have met another
  std::map<node_id, file> files_;
  std::map<epoch_t, bid> bids_;  // of the sequencer: when a member was first seen in that term
};

}  // namespace lockstep::scenarios::lifetime_scenario
