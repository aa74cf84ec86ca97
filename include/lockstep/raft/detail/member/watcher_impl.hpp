// The function bodies of lockstep/raft/detail/member/watcher.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/raft/detail/member/watcher.hpp"
#include "lockstep/raft/detail/node/health.hpp"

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
  constexpr std::size_t most_reasons = 100;
  if (status.core.leader != 0) {
    if (status.core.leader != leader_ || status.core.term != term_ || !reasons_.empty()) {
      leader_ = status.core.leader;
      term_ = status.core.term;
      report(about::leader, false, "node " + std::to_string(leader_) + " leads in term " + std::to_string(term_));
    }
    reason_due_.reset();
    reasons_.clear();
    return time_point::max();
  }
  if (!reason_due_) reason_due_ = now + patience;
  if (now < *reason_due_) return *reason_due_;
  if (status.removed) return time_point::max();
  std::string why = status.members.empty() || status.unfilled ? status.not_ready : why_no_leader(status);
  if (status.members.empty() && status.refill == 0) why = "this node waits to be added to a group";
  if (reasons_.contains(why)) return time_point::max();
  if (reasons_.size() == most_reasons) reasons_.clear();
  reasons_.insert(why);
  reason_due_ = now + patience;
  report(about::leader, true, "no leader: " + why);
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
