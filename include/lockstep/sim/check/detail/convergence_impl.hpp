// The bodies of convergence. See sim/check/convergence.hpp.
#pragma once

#include "lockstep/sim/check/convergence.hpp"
#include "lockstep/sim/detail/decl.hpp"

namespace lockstep::sim::check {

LOCKSTEP_SIM_DECL violation convergence::holds(node_id node, const position& at, moment when,
                                               std::optional<std::uint64_t> state) {
  const auto [found, added] = seen_.try_emplace(place{at.epoch, at.index}, sighting{at.chain, node, when, {}, 0, 0});
  sighting& first = found->second;
  if (first.chain != at.chain) {
    return detail::node(node) + " holds " + detail::text(at) + " at time " + detail::text(when) + ", but " +
           detail::node(first.node) + " held chain " + detail::hex(first.chain) + " there at time " +
           detail::text(first.when);
  }
  if (!state) return std::nullopt;
  if (!first.state) {
    first.state = state;
    first.state_node = node;
    first.state_when = when;
  } else if (*first.state != *state) {
    return detail::node(node) + " has state " + detail::hex(*state) + " after " + detail::text(at) + " at time " +
           detail::text(when) + ", but " + detail::node(first.state_node) + " had state " + detail::hex(*first.state) +
           " there at time " + detail::text(first.state_when);
  }
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void convergence::ends(node_id node, const position& at, std::optional<std::uint64_t> state) {
  ends_[node] = {at, state};
}

LOCKSTEP_SIM_DECL violation convergence::converged(node_id leader) const {
  const auto leading = ends_.find(leader);
  if (leading == ends_.end()) return "the leader, " + detail::node(leader) + ", did not report its final position";
  const end& goal = leading->second;
  for (const auto& [node, reached] : ends_) {
    const std::string prefix = detail::node(node) + " ends at " + detail::text(reached.at);
    if (reached.at != goal.at) {
      return prefix + ", but the leader, " + detail::node(leader) + ", at " + detail::text(goal.at);
    }
    if (reached.state && goal.state && *reached.state != *goal.state) {
      return prefix + " with state " + detail::hex(*reached.state) + ", but the leader, " + detail::node(leader) +
             ", has state " + detail::hex(*goal.state) + " there";
    }
  }
  return std::nullopt;
}

}  // namespace lockstep::sim::check
