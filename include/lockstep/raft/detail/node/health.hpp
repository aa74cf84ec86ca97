// Whether a Raft node keeps up with its disk and its leader, and why it is not ready. See node_status::not_ready.
#pragma once

#include "lockstep/base/member_event.hpp"
#include "lockstep/raft/node_status.hpp"
#include "lockstep/state/detail/readiness.hpp"

#include <algorithm>
#include <string>
#include <utility>

namespace lockstep::raft::detail {

class node_health : public lockstep::detail::disk_watch, public lockstep::detail::lag_watch {
 public:
  explicit node_health(const core_options& options)
      : disk_watch(options.disk_stall_timeout / 5), lag_watch(patience()) {}

  /// For a leader: whether its disk has trailed the quorum again and again, each time for a twentieth of patience().
  bool trails_quorum(index_t commit, index_t durable, time_point now) noexcept {
    constexpr int weight = 4;  // of a late sync against a timely one
    if (now < next_look_) return false;
    next_look_ = saturating_add(now, patience() / 20);
    if (durable < seen_commit_) {
      lateness_ += weight;
    } else if (commit != seen_commit_ && lateness_ > 0) {
      --lateness_;
    }
    seen_commit_ = commit;
    if (lateness_ < 20 * weight) return false;
    lateness_ = 0;
    return true;
  }

  /// These three are reported in node_status.
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }
  [[nodiscard]] index_t damaged() const noexcept { return damaged_; }
  [[nodiscard]] std::uint64_t repairs() const noexcept { return repairs_; }

  void on_disk_full(const char* error) { trouble_ = error; }
  void on_written() noexcept { trouble_.clear(); }
  void on_damaged(index_t index) noexcept { damaged_ = index; }
  void on_repaired(index_t first, index_t last) noexcept {
    if (damaged_ >= first && damaged_ <= last) damaged_ = 0;
    count_repair();
  }
  void count_repair() noexcept { ++repairs_; }

 private:
  std::string trouble_;
  index_t damaged_ = 0;
  std::uint64_t repairs_ = 0;
  time_point next_look_{};
  index_t seen_commit_ = 0;
  int lateness_ = 0;
};

/// What this node knows of the obstacles to an election, as one line.
inline std::string why_no_leader(const node_status& of) {
  std::size_t connected = 0;
  std::string obstacles;
  for (const member_status& each : of.members) {
    const std::string name = "node " + std::to_string(each.id);
    if (each.connected) {
      ++connected;
      if (each.votes && each.catches_up) obstacles += "; " + name + " does not vote until a leader has filled it";
    } else if (!each.trouble.empty() && (of.refused.empty() || !each.trouble.starts_with(of.refused))) {
      obstacles += "; " + (each.trouble.starts_with(name + ": ") ? "" : name + ": ") + each.trouble;
    }
  }
  // A refused member reconnects again and again, so its `trouble` comes and goes.
  if (!of.refused.empty()) obstacles += "; the last refusal: " + of.refused;
  return "this node is connected to " + std::to_string(connected) + " of the " + std::to_string(of.members.size()) +
         " other members" + lockstep::detail::without_controls(std::move(obstacles));
}

inline std::string why_not_ready(const node_status& of, bool lags) {
  if (of.removed) return "this node was removed from its group";
  if (!of.trouble.empty()) return of.trouble;
  if (of.refill != 0) return "this node has lost records, and does not vote until a leader has repaired it";
  if (of.core.members.voters.incoming.empty()) return "this node belongs to no group yet";
  if (of.unfilled) return "this node has met an existing group, and waits for its leader to add or fill it";
  if (of.core.leader == 0) return "no leader: " + why_no_leader(of);
  if (!lags) return {};
  return of.core.role == role::leader ? "still applying what is committed"
                                      : "this node lacks records that its leader has committed";
}

}  // namespace lockstep::raft::detail
