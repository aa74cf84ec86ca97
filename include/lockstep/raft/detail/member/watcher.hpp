// member_watcher: turns the changes of a node's status into events.
#pragma once

#include "lockstep/raft/member_event.hpp"

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

namespace lockstep::raft::detail {

class member_watcher {
 public:
  explicit member_watcher(std::function<void(const member_event&)> report) : report_(std::move(report)) {}

  /// Reports what has changed since the last call.
  /// @return when to call it again even if nothing changes.
  time_point look(const node_status& status, time_point now);

 private:
  using about = member_event::about;

  time_point look_at_leader(const node_status& status, time_point now);
  void look_at_peer(const member_status& peer);
  void report_if_new(about is, std::string& before, const std::string& now) const;
  void report(about is, bool is_trouble, std::string text) const;

  const std::function<void(const member_event&)> report_;
  node_id leader_ = 0;
  term_t term_ = 0;
  std::optional<time_point> reason_due_;        // set while there is no leader
  std::set<std::string> reasons_;               // for having no leader, that were reported since there was one
  std::map<node_id, std::string> unreachable_;  // with the reason that was reported
  index_t snapshot_ = 0;
  bool is_removed_ = false;
  std::string refused_, trouble_, divergence_;
};

}  // namespace lockstep::raft::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/raft/detail/member/watcher_impl.hpp"
#endif
