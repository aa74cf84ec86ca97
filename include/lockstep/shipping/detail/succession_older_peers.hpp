// How lockstep/shipping/succession.hpp judges members of earlier releases; see detail/older_peers.hpp.
#pragma once

#include "lockstep/shipping/succession.hpp"

namespace lockstep::shipping {

// --- a node of 0.3.0

// It steps down for any higher claim, whatever the logs hold.
inline bool succession::goes_by_claims(const summary& other) { return other.is_legacy(); }

// It does not tell whether it has one.
inline bool succession::may_have_leader(const summary& other) { return other.has_leader || other.is_legacy(); }

inline bool succession::all_can_promise(answers members) {
  return std::none_of(members.begin(), members.end(), std::mem_fn(&summary::is_legacy));
}

// --- a group that goes by its options

inline bool succession::has_other_guarantee(const summary& own, const summary& other) const {
  const bool must_agree = options_.has_fixed_members && own.goes_by_options() && other.goes_by_options();
  return must_agree && other.log.is_filled && other.min_followers != own.min_followers;
}

// A member that was down may have missed a change of the number. The lower one needs more promises.
inline std::uint64_t succession::proposed_min_followers(const summary& own, answers others) {
  std::uint64_t least = own.min_followers;
  for (const summary& each : own.goes_by_options() ? others : answers()) {
    if (each.min_followers != 0 && (least == 0 || each.min_followers < least)) least = each.min_followers;
  }
  return least;
}

inline std::uint64_t succession::inherited_min_followers() const {
  const summary& own = surveyed_.back();
  std::uint64_t most = 0;
  for (const summary& each : surveyed_) {
    // A leader may just have lowered the number, which its followers do not know yet.
    const bool may_know_more = own.leader.owns_latest ? is_better(own, each, own) : each.log.rank() >= own.log.rank();
    if (may_know_more) most = std::max(most, each.min_followers);
  }
  return most;
}

}  // namespace lockstep::shipping
