// The outcome of a change of one member, and the objections to an operator's slips. Pure. See
// basic_node::apply_change().
#pragma once

#include "lockstep/base/asio_flavor.hpp"
#include "lockstep/quorum/confchange.hpp"
#include "lockstep/state/group_id.hpp"

#include <string>

namespace lockstep::raft {

/// The result of basic_node_base::apply_change().
struct change_outcome {
  /// Starts as a success.
  change_outcome() {}

  /// - No error: the change is committed.
  /// - invalid_argument: it is refused. not_leader, overloaded, closed: it was not made, and may be tried again.
  /// - timed_out: the outcome is unknown.
  error_code error;
  change_error why = change_error::none;  ///< the rule that has refused it; none also for a wrong node at the address
  std::string text;                       ///< the human-readable reason for a refusal

  /// Whether the change itself was rejected, in which case `text` has the reason.
  [[nodiscard]] bool is_refused() const noexcept { return error == std::errc::invalid_argument; }
};

/// For a command that an operator has typed: why it cannot be meant. Empty: it may be. apply_change() accepts a change
/// that is in effect already, so that a program can retry it.
inline std::string objection_to(const configuration& current, const change& request) {
  const std::string name = "node " + std::to_string(request.node);
  if (request.address.empty()) return current.is_member(request.node) ? std::string() : name + " is not a member";
  for (const auto& [id, where] : current.addresses) {
    if (where != request.address) continue;
    const char* const fault = id == request.node ? " is a member already, at " : " has the address ";
    return ("node " + std::to_string(id)).append(fault).append(where);
  }
  return {};
}

/// Why the node that answers at the new address must not become that member. Empty: it may. 0 stands for an unknown id.
inline std::string objection_to_newcomer(const change& request, node_id newcomer_id, group_id newcomer_group,
                                         group_id own_group) {
  const std::string it = "the node at " + request.address;
  if (newcomer_id != 0 && newcomer_id != request.node) {
    return it + " is node " + std::to_string(newcomer_id) + ", not " + std::to_string(request.node) +
           "; nothing was changed";
  }
  if (newcomer_group == 0 || own_group == 0 || newcomer_group == own_group) return {};
  return it + " has data of another group (" + name_of(newcomer_group) + ", and this one is " + name_of(own_group) +
         "); nothing was changed. A new member joins with an empty directory, and without a list of founders";
}

}  // namespace lockstep::raft

namespace lockstep::replicated {
using raft::objection_to;  // for argument-dependent lookup
}  // namespace lockstep::replicated
