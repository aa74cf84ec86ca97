// How lockstep/shipping/succession.hpp counts the members whose promises a successor needs.
#pragma once

#include "lockstep/shipping/succession.hpp"

namespace lockstep::shipping {

// A member that lacks records which it had synced as the leader, or knows nothing of its own promotion, has an older
// copy of its directory. It counts like an empty one.
inline bool succession::has_lost_own_records(const summary& self, answers others, const summary& member) {
  const auto shows_loss = [&](const summary& each) {
    const claim &its = each.latest(), &last = member.latest();
    if (&each == &member) return false;
    if (its.rule && its.leader == member.name && its.promoted_in() > member.highest().epoch) return true;
    if (!member.leader.owns_latest || its.leader != last.leader || its.promoted_in() != last.promoted_in())
      return false;
    if (!each.holds()) return each.log.last.index > member.log.last.index;
    return its.epoch > last.epoch || lacks(self, member, each, each.kept());
  };
  return !member.leads() && (shows_loss(self) || std::any_of(others.begin(), others.end(), shows_loss));
}

inline bool succession::is_confirmed(const summary& own, answers others, const claim& wanted) {
  const auto knows = [&wanted](const summary& each) {
    return each.latest().is(wanted) && each.details && each.details->is_confirmed;
  };
  return knows(own) || std::any_of(others.begin(), others.end(), knows);
}

// Members that cannot promise, or that may have left for good, do not hold up a leader's handover.
inline bool succession::is_handover(const summary& own, answers others) const {
  const answers known = own.is_candidate() ? answers(surveyed_) : others;
  if (options_.has_fixed_members && all_can_promise(known)) return false;
  const auto leader = std::find_if(known.begin(), known.end(), std::mem_fn(&summary::leads));
  if (leader == known.end()) return false;
  const auto is_it = [&leader](const summary& each) { return each.address == leader->address; };
  const auto has_rival = [&led = leader->latest()](const summary& each) {
    return led.rule && each.highest().epoch >= led.epoch && !each.highest().is(led);
  };
  return std::any_of(others.begin(), others.end(), is_it) && std::none_of(known.begin(), known.end(), has_rival) &&
         (own.is_candidate() || !has_rival(own));
}

inline auto succession::count_seats(const summary& own, answers others, const roster& among) const -> tally {
  step made{step::to::fence, obstacle::none, nullptr, 0, among.promises(), &among};
  // Where each member stores each write, one that loses its disk stands in for itself, without its promise.
  const bool is_seated = own.details && among.has(own.details->directory);
  if (made.needed == 1 && among.seats.size() > 1 && !is_seated) made.needed = 2;
  bool has_all = true;  // so no better log exists
  for (const seat& place : among.seats) {
    const auto holds_it = [&](const summary& each) {
      return each.details && each.details->directory == place.directory && !has_lost_own_records(own, others, each);
    };
    const auto has_name = [&place](const summary& each) { return each.name == place.name; };
    made.counted += holds_it(own) || std::any_of(others.begin(), others.end(), holds_it) ? 1 : 0;
    has_all = has_all && (has_name(own) || std::any_of(others.begin(), others.end(), has_name));
  }
  if (made.counted >= made.needed) return {made, true};
  // Any other successor has a promise from one of so many members.
  if (has_all || (made.counted >= among.copies() && is_handover(own, others))) return {made};
  made.next = step::to::refuse;
  made.why = obstacle::too_few;
  return {made};
}

// No record names the members. Unless the group goes by its options, this node only proposes its number.
inline auto succession::count_names(const summary& own, answers others) const -> tally {
  const auto counts = [&](const summary& each) {
    return each.log.is_filled && !has_lost_own_records(own, others, each);
  };
  std::size_t members = std::max(own.others.size() + 1, options_.least_members);
  for (const summary& each : others) members = std::max(members, each.others.size() + 1);
  const std::uint64_t min_followers = proposed_min_followers(own, others);
  step made{step::to::fence};
  made.counted = (counts(own) ? 1 : 0) + static_cast<std::size_t>(std::count_if(others.begin(), others.end(), counts));
  made.needed = min_followers == 0 ? 0 : members - std::min<std::size_t>(min_followers, members - 1);
  if (made.counted >= made.needed)
    return {made, made.needed != 0 && options_.has_fixed_members && own.goes_by_options()};
  if (others.size() + 1 >= members || is_handover(own, others)) return {made};
  made.next = step::to::refuse;
  made.why = obstacle::too_few;
  return {made};
}

// The best log lacks the newest claim only after a forced change, or a promotion without min_followers.
inline auto succession::count(const summary& own, answers others) const -> tally {
  const claim& best = best_of(own, others, false).latest();
  const claim* newest = own.latest().outranks(best) ? &own.latest() : &best;
  for (const summary& each : others) newest = each.latest().outranks(*newest) ? &each.latest() : newest;
  if (!best.rule && !newest->rule) return count_names(own, others);

  tally all{{step::to::fence}, true};
  const auto add = [&all](const tally& part) {
    if (all.result.next != step::to::refuse) all.result = part.result;
    all.covers = all.covers && part.covers;
  };
  // The first roster has only its leader, who confirms it alone. A successor may have passed it over.
  const auto add_seats = [&](const roster& among) {
    add(count_seats(own, others, among));
    if (among.seats.size() <= among.min_followers) add({count_names(own, others).result, true});
  };
  for (const claim* const found : {&best, newest}) {
    const bool has_followers = found->rule && found->rule->now.min_followers != 0;
    has_followers ? add_seats(found->rule->now) : add({count_names(own, others).result});
    if (!found->rule || is_confirmed(own, others, *found)) continue;
    for (const roster& each : found->rule->before) add_seats(each);
  }
  return all;
}

inline bool succession::suffice(const summary& self, answers others) const { return count(self, others).covers; }

}  // namespace lockstep::shipping
