// The function bodies of lockstep/raft/detail/member/watcher.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/raft/detail/member/watcher.hpp"

#include <algorithm>
#include <utility>

namespace lockstep::raft::detail {

LOCKSTEP_DECL time_point member_watcher::look(const node_status& status, time_point now) {
  for (const member_status& each : status.members) look_at_peer(each);
  const time_point next = look_at_leader(status, now);
  report_if_new(about::refusal, refused_, status.refused);
  report_if_new(about::divergence, divergence_, status.divergence);
  if (status.trouble.empty() && !trouble_.empty()) report(about::own_trouble, false, "this node works again");
  report_if_new(about::own_trouble, trouble_, status.trouble == status.divergence ? std::string() : status.trouble);
  if (std::exchange(snapshot_, status.snapshot) != status.snapshot) {
    report(about::snapshot, false, "a snapshot covers the records up to " + std::to_string(status.snapshot));
  }
  if (!std::exchange(is_removed_, status.removed) && status.removed) {
    report(about::removal, true, "this node was removed from its group");
  }
  return next;
}

LOCKSTEP_DECL time_point member_watcher::look_at_leader(const node_status& status, time_point now) {
  constexpr duration patience = std::chrono::seconds(3);  // an ordinary election is no trouble
  if (status.core.leader != 0) {
    if (status.core.leader != leader_ || status.core.term != term_ || has_reported_no_leader_) {
      leader_ = status.core.leader;
      term_ = status.core.term;
      report(about::leader, false, "node " + std::to_string(leader_) + " leads in term " + std::to_string(term_));
    }
    leaderless_since_.reset();
    has_reported_no_leader_ = false;
    return time_point::max();
  }
  if (!leaderless_since_) leaderless_since_ = now;
  if (now < *leaderless_since_ + patience) return *leaderless_since_ + patience;
  if (!std::exchange(has_reported_no_leader_, true) && !status.removed) {
    const auto connected = std::count_if(status.members.begin(), status.members.end(),
                                         [](const member_status& each) { return each.connected; });
    std::string why = "this node is connected to " + std::to_string(connected) + " of the " +
                      std::to_string(status.members.size()) + " other members";
    if (status.members.empty() || status.unfilled) why = status.not_ready;
    if (status.members.empty() && status.refill == 0) why = "this node waits to be added to a group";
    report(about::leader, true, "no leader: " + why);
  }
  return time_point::max();
}

LOCKSTEP_DECL void member_watcher::look_at_peer(const member_status& peer) {
  const std::string name = "node " + std::to_string(peer.id);
  if (peer.connected) {
    if (unreachable_.erase(peer.id) != 0) report(about::peer, false, name + " is connected");
  } else if (!peer.trouble.empty()) {
    report_if_new(about::peer, unreachable_[peer.id], "no connection to " + name + ": " + peer.trouble);
  }
}

LOCKSTEP_DECL void member_watcher::report_if_new(about is, std::string& before, const std::string& now) const {
  if (std::exchange(before, now) != now && !now.empty()) report(is, true, now);
}

LOCKSTEP_DECL void member_watcher::report(about is, bool is_trouble, std::string text) const {
  lockstep::detail::report_event(report_, is, is_trouble, std::move(text));
}

}  // namespace lockstep::raft::detail
