// The options of a member under a leader with followers.
#pragma once

#include "lockstep/base/address.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/state/reports.hpp"
#include "lockstep/state/snapshots.hpp"

#include <map>

namespace lockstep::shipping {

/// The group, this node's place in it, and how many followers must have a write before it is acknowledged.
struct LOCKSTEP_VISIBLE member_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  member_options() {}
  /// Sets `cluster`, `id` and `members`, which are all that a member needs.
  member_options(std::string group, node_id own_id, std::map<node_id, address> addresses)
      : cluster(std::move(group)), id(own_id), members(std::move(addresses)) {}

  std::string cluster;  ///< the same on every member
  node_id id = 0;
  std::map<node_id, address> members;  ///< all, including this one
  std::string directory;               ///< created if missing; its parent must exist. Empty: CLUSTER-ID

  std::size_t min_followers = 0;      ///< a write is acknowledged when so many followers have it too. The same on all
  bool lowers_min_followers = false;  ///< otherwise a directory that has stored a higher number is refused
  log_options log;
  compaction_options snapshots;
  replicated::check_options checks;
  bool log_time_follows_calendar = false;  ///< as in raft::node_options; the same on all members
  /// Called on the environment's executor. It must not throw or destroy the member.
  std::function<void(const replicated::member_event&)> on_event;
};

}  // namespace lockstep::shipping
