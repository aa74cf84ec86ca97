// The bodies of convergence. See sim/check/convergence.hpp.
#pragma once

#include "lockstep/sim/check/convergence.hpp"
#include "lockstep/sim/detail/decl.hpp"

namespace lockstep::sim::check {

LOCKSTEP_SIM_DECL violation convergence::holds(node_id node, const position& log_position, moment now,
                                               std::optional<std::uint64_t> state) {
  const auto [found, added] = seen_.try_emplace(place{log_position.epoch, log_position.index},
                                                sighting{log_position.chain, node, now, {}, 0, 0});
  sighting& first = found->second;
  if (first.chain != log_position.chain) {
    return detail::node(node) + " holds " + detail::text(log_position) + " at time " + detail::text(now) + ", but " +
           detail::node(first.node) + " held chain " + detail::hex(first.chain) + " there at time " +
           detail::text(first.when);
  }
  if (!state) return std::nullopt;
  if (!first.state) {
    first.state = state;
    first.state_node = node;
    first.state_when = now;
  } else if (*first.state != *state) {
    return detail::node(node) + " has state " + detail::hex(*state) + " after " + detail::text(log_position) +
           " at time " + detail::text(now) + ", but " + detail::node(first.state_node) + " had state " +
           detail::hex(*first.state) + " there at time " + detail::text(first.state_when);
  }
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void convergence::ends(node_id node, const position& log_position,
                                         std::optional<std::uint64_t> state) {
  ends_[node] = {log_position, state};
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
