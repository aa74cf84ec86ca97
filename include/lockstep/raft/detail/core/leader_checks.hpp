// raft::core: the checks that a follower makes before it trusts a leader.
//
// They never fail in a correct group. They detect wiped or restored disks, nodes that were founded with different
// members, and two leaders in one term.
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>

namespace lockstep::raft {

// Follows the sender. Returns false if this term already has another leader, or its leader was rejected.
template <core_log Log>
bool core<Log>::accept_leader(const message& in) {
  if (as_leader() || (leader() != 0 && leader() != in.from)) {
    effects_.broken = "nodes " + std::to_string(leader()) + " and " + std::to_string(in.from) + " both lead term " +
                      std::to_string(hard_.term);
    return false;
  }
  if (!refusal_.empty()) {
    effects_.refused = refusal_;
    return false;
  }
  if (std::holds_alternative<campaigning>(state_))
    become_follower(hard_.term, in.from, "another node won the election");
  follow(in.from);
  heard_leader_ = now_;
  hurries_until_ = {};
  reset_election_deadline();
  return true;
}

// Every leader has all committed records (paper, 5.4.3), unless disks were wiped or restored from old copies. Following
// such a leader would lose acknowledged records, so this rejects it and returns false.
template <core_log Log>
bool core<Log>::agrees_with_commit(const message& in, const position& theirs) {
  if (theirs.index > commit_) return true;
  const position base = log_.base();
  const std::optional<position> mine = theirs.index < base.index ? std::nullopt : log_.position_at(theirs.index);
  const bool is_same =
      mine ? mine->epoch == theirs.epoch && (mine->chain == theirs.chain || mine->chain == 0 || theirs.chain == 0)
           : theirs.epoch <= base.epoch;
  if (is_same) return true;
  refuse_leader(in, "record " + std::to_string(theirs.index) + " is committed here" +
                        (mine ? " in term " + std::to_string(mine->epoch) : "") +
                        ", but the leader has a different record, of term " + std::to_string(theirs.epoch));
  return false;
}

template <core_log Log>
void core<Log>::refuse_leader(const message& in, std::string why) {
  if (leader() == in.from) {
    refuse_reads();
    state_ = following{};
  }
  effects_.refused = refusal_ = "node " + std::to_string(in.from) + " leads term " + std::to_string(in.term) +
                                " without what node " + std::to_string(options_.id) + " knows to be committed: " + why;
}

// Two logs that have a record of the same index and term are identical up to it (paper, 5.3). If their chains differ,
// two nodes have led one term, or synced bytes have changed.
template <core_log Log>
bool core<Log>::chain_differs(const position& theirs) const {
  const std::optional<position> mine = log_.position_at(theirs.index);
  return mine && mine->chain != theirs.chain && mine->chain != 0 && theirs.chain != 0;
}

// An empty node may have been started with a list of founders, and then added to a group that others have founded,
// or that has grown from one node. Other differences are mistakes in the list.
template <core_log Log>
bool core<Log>::replaces_founders(const record& theirs) const {
  if (last_term_ != 0 || !is_refilling() || !chain_differs(theirs.position())) return false;
  const std::optional<configuration> founders = decode_configuration(theirs.payload);
  return founders && (!founders->voters.contains(options_.id) || founders->voters.incoming.size() == 1);
}

// Stops the node and returns false if the chains differ. `first_members` is the payload of `theirs` if that is the
// founding record of the leader's log.
template <core_log Log>
bool core<Log>::same_history(const position& theirs, bytes_view first_members) {
  if (!chain_differs(theirs)) return true;
  const std::optional<configuration> there = decode_configuration(first_members);
  const auto here = std::find_if(configurations_.begin(), configurations_.end(),
                                 [&](const placed_configuration& each) { return each.index == theirs.index; });
  if (there && here != configurations_.end()) {
    effects_.broken = "this node was founded with the members " + list_of(here->config) + ", and its leader with " +
                      list_of(*there) + ": start this one with the leader's list and an empty directory";
  } else {
    effects_.broken = "record " + std::to_string(theirs.index) + " of term " + std::to_string(theirs.epoch) +
                      " differs from the leader's";
  }
  return false;
}

}  // namespace lockstep::raft
