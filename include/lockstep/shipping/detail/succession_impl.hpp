// The steps of lockstep/shipping/succession.hpp.
#pragma once

#include "lockstep/shipping/succession.hpp"

namespace lockstep::shipping {

// --- any member

inline bool succession::may_promise(const summary& self, const claim& candidate) {
  if (self.latest().database != 0 && self.latest().database != candidate.database) return false;
  return candidate.epoch > self.highest().epoch ||
         (candidate.is(self.promised) && candidate.epoch > self.latest().epoch);
}

inline bool succession::promise(const summary& self, const claim& candidate) {
  if (!may_promise(self, candidate)) return false;
  promised_ = candidate;
  if (phase_ != phase::fencing || !candidate.is(bid_)) enter({step::to::follow});
  return true;
}

inline bool succession::may_follow(const summary& self, const claim& leader) {
  const auto allows = [&leader](const claim& known) {
    return known.database != leader.database || known.epoch < leader.epoch || known.is(leader) ||
           (known.epoch == leader.epoch && known.promoted_in() < leader.promoted_in());
  };
  const bool is_judged = self.rule == lost_writes::judged || self.rule == lost_writes::unwanted;
  return allows(self.promised) && (is_judged || allows(self.latest()));
}

inline truncation succession::truncation_for(const summary& self, const claim& source, index_t shared) {
  const position& kept = self.kept();
  if (kept.index <= shared) return self.holds() ? truncation::unapplied : truncation::given_up;
  const bool is_reported = source.epoch == 0 || source.lossy_epoch() > kept.epoch;  // 0: a CityHall leader of 0.3.0
  return is_reported || self.rule != lost_writes::kept ? truncation::given_up : truncation::refused;
}

// --- comparing two logs. A fork is known only between this node and another.

inline bool succession::lacks(const summary& own, const summary& one, const summary& of, const position& record) {
  const bool has_forked = (&one == &own && of.has_forked) || (&of == &own && one.has_forked);
  return has_forked || !one.log.has(record, of.log);
}

inline bool succession::diverge(const summary& self, const summary& one, const summary& other) {
  const bool are_merged = one.rule == lost_writes::merged && other.rule == lost_writes::merged;
  return !are_merged && lacks(self, one, other, other.kept()) && lacks(self, other, one, one.kept());
}

// Whether `one` has writes that a client may have seen, and that `to` neither has nor has replaced with a warning.
inline bool succession::would_lose(const summary& own, const summary& one, const summary& to) {
  const bool has_replaced = std::min(to.latest().lossy_epoch(), to.kept().epoch) > one.kept().epoch;
  return !has_replaced && lacks(own, to, one, one.kept());
}

// Where two histories diverge, a promotion counts as a write: an operator has chosen that history.
inline bool succession::is_given_up(const summary& own, const summary& one, const summary& by) const {
  return is_later(by, one) && by.latest().lossy_epoch() > one.kept().epoch && diverge(own, one, by);
}

// A confirmed claim makes the records before it acknowledged, so claims count where followers acknowledge.
inline bool succession::is_better(const summary& own, const summary& one, const summary& than) const {
  if (is_given_up(own, one, than)) return false;
  if (is_given_up(own, than, one)) return true;
  if (have_rule(one, than) && would_lose(own, one, than) != would_lose(own, than, one))
    return would_lose(own, one, than);
  if (!one.holds() && !than.holds()) return one.log.rank() > than.log.rank() && lacks(own, than, one, one.kept());
  const auto rank = [](const summary& of) {
    return std::tuple(of.log.last.epoch, of.latest().promoted_in(), of.log.last.index);
  };
  return rank(one) > rank(than);
}

inline bool succession::conflict(const summary& self, const summary& first, const summary& other) const {
  if (!diverge(self, first, other) || is_given_up(self, first, other) || is_given_up(self, other, first)) return false;
  return !have_rule(first, other) || (would_lose(self, first, other) && would_lose(self, other, first));
}

inline bool succession::has_gone_on(const summary& self, const summary& one, const summary& other) const {
  return one.leader.is_serving && other.is_returning() && is_later(other, one) && diverge(self, one, other) &&
         !is_better(self, one, other);
}

inline bool succession::is_rival(const summary& other, const rivals& known) const {
  const claim& its = other.latest();
  return std::any_of(known.begin(), known.end(), [&](const auto& each) {
    const auto& [name, then] = each;
    return (name == other.name || then.leader == its.leader) && then.database == its.database &&
           reign(its.promoted_in()) <= reign(then.epoch);
  });
}

// Also: one of them waits because the other has gone on, or they are known to be on two sides of such a conflict.
inline bool succession::is_disputed(const summary& own, const summary& one, const summary& other) const {
  const auto waits = [](const summary& it, const summary& rival) {
    return (it.is == phase::waiting && rival.leads()) || (!it.leads() && it.leader.is_serving);
  };
  return conflict(own, one, other) || ((waits(one, other) || waits(other, one)) && diverge(own, one, other));
}

// --- a node that leads, or has led

// `other` is on the later side of a conflict, so it is no news of a successor.
inline bool succession::waits_for(const summary& own, const summary& other) const {
  return !other.leads() && other.leader.is_serving && is_later(other, own) &&
         (!other.leader.owns_latest || diverge(own, own, other));
}

// Of two leaders the later one prevails. One that only lacks writes of the other does so on an operator's word alone.
inline bool succession::prevails(const summary& own, const summary& other) const {
  const auto gives_way = [&](const summary& later, const summary& earlier) {
    const bool is_outnumbered = later.leader.by == mandate::alone && earlier.leader.replicated >= later.log.last.index;
    return is_better(own, earlier, later) && (later.leader.by == mandate::none || is_outnumbered);
  };
  if (goes_by_claims(other)) return !other.latest().outranks(own.latest());
  if (is_later(own, other)) return !gives_way(own, other);
  if (is_later(other, own)) return gives_way(other, own);
  if (is_better(own, other, own)) return false;
  return is_better(own, own, other) || !other.latest().outranks(own.latest());
}

// `other` does not lead. If the later claim is its own, that leader has given up.
inline bool succession::knows_successor(const summary& own, const summary& other) const {
  if (!is_later(other, own)) return false;
  return !other.leader.owns_latest || (is_better(own, other, own) && diverge(own, own, other));
}

// `other` does not lead. It has writes for this leader to fetch, or a claim that leads nowhere keeps it from following.
inline bool succession::needs_new_epoch(const summary& own, const summary& other) const {
  if (other.address.empty() || other.rule == lost_writes::unwanted || conflict(own, own, other)) return false;
  const bool is_of_this_reign = reign(other.log.last_write.epoch) >= reign(own.latest().epoch);
  const bool cannot_truncate =
      have_rule(own, other) && would_lose(own, other, own) && own.latest().lossy_epoch() <= other.kept().epoch;
  if (is_better(own, other, own) && (own.leader.by == mandate::none || is_of_this_reign || cannot_truncate))
    return true;
  if (may_have_leader(other)) return false;
  if (may_follow(other, own.latest()) && other.latest().epoch <= own.latest().epoch) return false;
  const claim& highest = other.highest();
  const bool is_its_own = highest.is(other.latest()) ? other.leader.owns_latest : highest.leader == other.name;
  return is_its_own || highest.promoted_in() != highest.epoch || reign(highest.epoch) == reign(own.latest().epoch);
}

// Its candidate has failed. Or two leaders have judged by summaries of different ages, and both have given way.
inline bool succession::has_stepped_down_in_vain(const summary& own, const summary& other) const {
  if (!own.leader.owns_latest || other.leads() || may_have_leader(other)) return false;
  if (promised_.epoch > std::max(own.latest().epoch, other.latest().epoch)) return promised_.leader == other.name;
  return !own.has_leader && other.leader.owns_latest && gave_way_to_.is(other.highest()) &&
         own.latest().outranks(gave_way_to_);
}

inline step succession::met(const summary& self, const summary& other) {
  using to = step::to;
  // The summary by which the other leader has stopped may be newer than any that this one has seen of it.
  const bool is_stopped_rival = other.is == phase::waiting && other.name != self.name && are_of_one_reign(self, other);
  if (phase_ == phase::leading && is_stopped_rival && conflict(self, self, other)) {
    return enter({to::refuse, obstacle::conflict, &other});
  }
  if (other.is_returning() || other.is_candidate()) return {};  // that node decides
  if (phase_ == phase::following) return has_stepped_down_in_vain(self, other) ? enter({to::compare}) : step();
  if (phase_ != phase::leading || waits_for(self, other)) return {};
  const claim& its = other.latest();
  const bool has_lost_records = (other.has_forked && other.log.last_write.epoch == self.latest().epoch) ||
                                (its.rule && its.leader == self.name && its.epoch >= self.latest().promoted_in());
  if ((other.leads() || (has_lost_records && other.rule == lost_writes::kept)) && conflict(self, self, other)) {
    return enter({to::refuse, obstacle::conflict, &other});
  }
  if (other.leads() ? !prevails(self, other) : knows_successor(self, other)) return enter({to::follow, {}, &other});
  return !other.leads() && needs_new_epoch(self, other) ? enter({to::compare}) : step();
}

inline step succession::compare_with(const summary& own, const summary& other, const rivals& known) const {
  using to = step::to;
  const step follow{to::follow, {}, &other}, dispute{to::refuse, obstacle::conflict, &other};
  if (other.name == own.name && options_.promotion_step == 1) return {to::refuse, obstacle::other_leader, &other};
  if (other.is_candidate()) {
    return promised_.leader == other.name ? follow : step{to::refuse, obstacle::other_candidate, &other};
  }
  if (other.is == phase::following && other.rule == lost_writes::unwanted) return {to::lead};
  if (waits_for(own, other)) return {to::lead};
  if (other.leads() && is_rival(other, known) && is_later(other, own) && diverge(own, own, other)) return dispute;
  if (has_gone_on(own, other, own)) return dispute;
  if (other.is == phase::following ? knows_successor(own, other) : is_later(other, own)) return follow;
  if (conflict(own, own, other) && (other.is != phase::following || other.rule == lost_writes::kept)) return dispute;
  if (other.leads()) return !is_later(own, other) || is_better(own, other, own) ? follow : step{to::fence};
  if (other.is_returning() && other.latest().outranks(own.latest())) return follow;  // it will fetch what it lacks
  return {needs_new_epoch(own, other) ? to::fence : to::lead};
}

inline step succession::compared(const summary& self, answers others, const rivals& known) {
  using to = step::to;
  if (phase_ != phase::comparing && phase_ != phase::waiting) return {};
  const bool has_epoch = self.leader.owns_latest && self.promised.epoch <= self.latest().epoch;
  // A leader without a seat has found that it lacks acknowledged records. The member that showed it may be gone now.
  const group_rule* const rule = self.latest().rule && self.details ? &*self.latest().rule : nullptr;
  const bool keeps_epoch =
      has_epoch && (!rule || rule->now.min_followers == 0 || rule->now.has(self.details->directory));
  step result{keeps_epoch ? to::lead : to::fence};
  for (const summary& each : others) {
    const step found = compare_with(self, each, known);
    if (found.next == to::follow) return enter(found);
    // The order of the answers must not change the reason that is logged.
    const bool is_first = result.next != to::refuse || (found.next == to::refuse && each.name < result.about->name);
    if (found.next != to::lead && is_first) result = found;
  }
  if (result.next != to::fence) return enter(result);
  const auto has_promise = [this](const summary& each) { return each.name == promised_.leader; };
  if (!has_epoch && !has_promise(self) && std::none_of(others.begin(), others.end(), has_promise)) {
    return enter({to::follow, {}, &self});
  }
  for (const summary& each : others) {
    const auto leads_it = [&each](const summary& one) { return one.instance == each.leader_instance; };
    const bool is_led_elsewhere =
        each.has_leader && !leads_it(self) && std::none_of(others.begin(), others.end(), leads_it);
    if (is_led_elsewhere) return enter({to::refuse, obstacle::other_leader, &each});
  }
  result = prospects(self, others, false);
  is_renewal_ = true;
  if (result.next == to::fence) {
    mandate_ = mandate::none;  // no operator has given up the writes that this epoch passes
    return stand(self, others, false);
  }
  // A follower may have records that this leader sent and then lost in a crash. It has not acknowledged those.
  const summary& best = best_of(self, others, false);
  const bool lacks_only_tail =
      best.holds() && best.latest().is(self.latest()) && !has_lost_own_records(self, others, self);
  return enter(keeps_epoch && (&best == &self || lacks_only_tail) ? step{to::lead} : result);
}

inline step succession::enter(step next) {
  if (next.next == step::to::lead) phase_ = phase::leading;
  if (next.next == step::to::compare) phase_ = phase::comparing;
  if (next.next == step::to::refuse) phase_ = phase::waiting;
  if (next.next == step::to::follow) phase_ = phase::following;
  if (phase_ == phase::following || phase_ == phase::waiting) mandate_ = mandate::none;
  gave_way_to_ = next.next == step::to::follow && next.about ? next.about->latest() : claim();
  return next;
}

// --- a successor

// By force, this node's side of a conflict wins.
inline const summary& succession::best_of(const summary& own, answers others, bool forces) const {
  const summary* best = &own;
  for (const summary& each : others) {
    if (forces && is_disputed(own, own, each)) continue;
    if (is_better(own, each, *best)) best = &each;
  }
  return *best;
}

inline step succession::find_conflict(const summary& own, answers others) const {
  const summary& best = best_of(own, others, false);
  if (is_disputed(own, best, own)) return {step::to::refuse, obstacle::conflict, &best};
  for (const summary& each : others) {
    const auto disputes_for_best = [&](const summary& one) {
      return is_disputed(own, one, each) && !diverge(own, one, best) && diverge(own, each, best);
    };
    if (is_disputed(own, best, each) || std::any_of(others.begin(), others.end(), disputes_for_best))
      return {step::to::refuse, obstacle::conflict, &each};
  }
  return {step::to::fence};
}

inline step succession::prospects(const summary& self, answers others, bool forces) const {
  if (best_of(self, others, forces).latest().database == 0) return {step::to::refuse, obstacle::no_copy};
  if (forces) return {step::to::fence};
  for (const summary& each : others) {
    if (each.is_candidate()) return {step::to::refuse, obstacle::other_candidate, &each};
    if (has_other_guarantee(self, each)) return {step::to::refuse, obstacle::other_guarantee, &each};
  }
  const step counted = count(self, others).result;
  return counted.next == step::to::refuse ? counted : find_conflict(self, others);
}

inline step succession::surveyed(const summary& self, answers others, bool forces) {
  const step found = prospects(self, others, forces);
  if (found.next != step::to::fence) return found;
  mandate_ = others.empty() ? mandate::alone : mandate::backed;
  is_renewal_ = false;
  return stand(self, others, forces);
}

inline step succession::stand(const summary& own, answers others, bool forces) {
  epoch_t last = own.highest().epoch;
  for (const summary& each : others) last = std::max(last, each.highest().epoch);
  bid_ = {best_of(own, others, forces).latest().database, epoch_after(last), own.name, own.address};
  has_led_ = phase_ != phase::following;
  forces_ = forces;
  surveyed_.assign(others.begin(), others.end());
  surveyed_.push_back(own);
  phase_ = phase::fencing;
  return {step::to::fence};
}

inline bool succession::may_go_on(const summary& self, const summary& first, answers replies) const {
  if (!replies.empty() && replies[0].highest().epoch >= bid_.epoch) return replies[0].highest().is(bid_);
  std::vector<summary> rest(surveyed_.begin(), surveyed_.end() - 1);
  std::erase_if(rest, [&first](const summary& each) { return each.address == first.address; });
  return !first.leads() || forces_ || suffice(self, rest);
}

inline step succession::check_promises(const summary& own, answers others) {
  std::vector<summary> given;
  for (const summary& each : others) {
    if (each.highest().is(bid_)) given.push_back(each);
    if (!each.highest().is(bid_) && each.highest().epoch >= bid_.epoch)
      return {step::to::refuse, obstacle::other_candidate, &each};
  }
  const auto has_promised = [&](const summary& member) {
    const auto is_it = [&member](const summary& each) { return each.address == member.address; };
    return is_it(own) || std::any_of(given.begin(), given.end(), is_it);
  };
  promisers_ = given;
  is_covered_ = suffice(own, given);
  claim last;
  for (const summary& each : surveyed_) {
    if (each.highest().epoch > last.epoch) last = each.highest();
    const bool is_needed = each.leads() ? !is_covered_ : is_better(own, each, best_of(own, given, false));
    if (is_needed && !has_promised(each) && !forces_) return {step::to::refuse, obstacle::not_fenced, &each};
  }
  // If the last claim never began, the one before it may have writes.
  claim begun;
  for (const summary& each : surveyed_) {
    if (std::pair(each.latest().epoch, each.latest().promoted_in()) > std::pair(begun.epoch, begun.promoted_in()))
      begun = each.latest();
  }
  unheard_.reset();
  for (const claim* const leader : {&begun, &last}) {
    const auto made_it = [&](const summary& each) {
      const bool owns =
          leader->is(begun) ? each.leader.owns_latest && each.latest().is(begun) : each.name == leader->leader;
      return owns && has_promised(each) && !has_lost_own_records(surveyed_.back(), surveyed_, each);
    };
    if (!is_covered_ && std::none_of(surveyed_.begin(), surveyed_.end(), made_it)) unheard_ = *leader;
  }
  return forces_ ? step{step::to::fence} : count(own, promisers_).result;
}

inline step succession::fenced(const summary& self, answers others) {
  step found{step::to::fence};
  if (phase_ == phase::fencing) found = check_promises(self, others);
  const bool still_stands = self.is_candidate() && self.highest().is(bid_);
  if (!still_stands && found.why != obstacle::not_fenced) found = {step::to::refuse, obstacle::other_candidate};
  if (found.next == step::to::fence && !forces_) found = find_conflict(self, others);
  if (found.next == step::to::refuse) {
    abandon();
    return found;
  }
  phase_ = phase::fetching;
  const summary* best = &self;
  for (const summary& each : others) {
    const auto is_overruled = [&](const summary& then) {
      return forces_ && then.address == each.address && is_disputed(surveyed_.back(), surveyed_.back(), then);
    };
    if (!each.promised.is(bid_) || std::any_of(surveyed_.begin(), surveyed_.end(), is_overruled)) continue;
    if (is_better(self, each, *best)) best = &each;
  }
  if (best != &self) return {step::to::fetch, {}, best};
  if (self.latest().database != 0) return {step::to::begin};
  abandon();
  return {step::to::refuse, obstacle::no_copy};
}

// A leader that fetches without an operator's word has lost records. An epoch that the log lacks may have lost some
// too.
inline origin succession::origin_of_bid() const {
  origin made{bid_.epoch, bid_.epoch};
  if (forces_ || unheard_ || (is_renewal_ && !is_covered_)) return made;
  made.lossy_epoch = 0;
  for (const std::vector<summary>* const all : {&surveyed_, &promisers_}) {
    for (const summary& each : *all) made.lossy_epoch = std::max(made.lossy_epoch, each.latest().lossy_epoch());
  }
  return made;
}

// By force, the members that did not answer lose their seats unless the options list them: they may have left for good.
inline group_rule succession::continue_rule(const summary& own, const seat& own_seat) const {
  const group_rule& last = *own.latest().rule;
  roster next = last.now;
  if (!next.has(own_seat.directory)) take_seat(next, own_seat);
  if (!forces_ || is_covered_) return last.followed_by(next, is_confirmed(own, promisers_, own.latest()));
  if (options_.has_fixed_members) return {next};
  group_rule made{{next.min_followers, {}}};
  for (const seat& place : next.seats) {
    const auto holds_it = [&place](const summary& each) {
      return each.details && each.details->directory == place.directory;
    };
    if (holds_it(own) || std::any_of(promisers_.begin(), promisers_.end(), holds_it)) {
      made.now.seats.push_back(place);
    } else {
      made.overruled.push_back(place.name);
    }
  }
  return made;
}

// The best log may lack a later claim. The members that have it would judge by it, so the new claim must replace it.
inline std::optional<group_rule> succession::rule_of_bid(const summary& self, const seat& own_seat) const {
  std::optional<group_rule> made;
  if (self.latest().rule) made = continue_rule(self, own_seat);
  if (forces_ && !is_covered_) return made;
  for (const summary& each : surveyed_) {
    const claim& dropped = each.latest();
    if (!dropped.rule || !dropped.outranks(self.latest())) continue;
    const group_rule ended = dropped.rule->followed_by({}, is_confirmed(self, surveyed_, dropped));
    for (const roster& its : ended.before) {
      if (its.seats.size() <= its.min_followers) continue;
      if (!made) made.emplace();
      if (its != made->now && std::count(made->before.begin(), made->before.end(), its) == 0)
        made->before.push_back(its);
    }
  }
  return made;
}

inline void succession::begun() {
  if (phase_ == phase::fetching) phase_ = phase::leading;
}

inline void succession::abandon() {
  if (phase_ == phase::fencing || phase_ == phase::fetching) enter({has_led_ ? step::to::refuse : step::to::follow});
}

}  // namespace lockstep::shipping
