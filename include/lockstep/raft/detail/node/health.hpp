// Whether a Raft node keeps up with its disk and its leader, and why it is not ready. See node_status::not_ready.
#pragma once

#include "lockstep/raft/node_status.hpp"
#include "lockstep/state/detail/readiness.hpp"

#include <algorithm>
#include <string>
#include <utility>

namespace lockstep::raft::detail {

class node_health : public lockstep::detail::disk_watch {
 public:
  explicit node_health(const core_options& options) : disk_watch(options.disk_stall_timeout / 5) {}

  // --- the disk

  /// For a leader: whether its disk has trailed the quorum again and again, each time for a twentieth of the patience.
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

  // --- the leader

  /// A leader, maybe this node, has committed up to `commit`. After a start or a snapshot, that is due at once.
  void on_commit(index_t commit, time_point now) noexcept {
    committed_ = std::max(committed_, commit);
    if (!std::exchange(knows_commit_, true)) return owe(now, duration(0));
    if (applied_ >= owed_) owe(now, patience());
  }
  /// The node must first apply this much, from its own log or from a snapshot.
  void on_backlog(index_t last, time_point now) noexcept {
    committed_ = std::max(committed_, last);
    knows_commit_ = false;
    owe(now, duration(0));
  }
  /// What was committed during a long catch-up is overdue as well.
  void on_applied(index_t index, time_point now) noexcept {
    const bool has_paid = std::exchange(applied_, index) < owed_ && index >= owed_;
    if (has_paid) owe(now, now - owed_since_ < patience() ? patience() : duration(0));
  }
  [[nodiscard]] bool lags(time_point now) const noexcept { return applied_ < owed_ && now >= due_at_; }

 private:
  void owe(time_point now, duration within) noexcept {
    owed_ = committed_;
    owed_since_ = now;
    due_at_ = saturating_add(now, within);
  }

  std::string trouble_;
  index_t damaged_ = 0;
  std::uint64_t repairs_ = 0;
  time_point next_look_{};
  index_t seen_commit_ = 0;
  int lateness_ = 0;
  index_t applied_ = 0;
  index_t committed_ = 0;
  index_t owed_ = 0;  // must be applied by due_at_
  bool knows_commit_ = false;
  time_point owed_since_{};
  time_point due_at_{};
};

inline std::string why_not_ready(const node_status& of, bool lags) {
  if (of.removed) return "this node was removed from its group";
  if (!of.trouble.empty()) return of.trouble;
  if (of.refill != 0) return "this node has lost records, and does not vote until a leader has refilled it";
  if (of.core.members.voters.incoming.empty()) return "this node belongs to no group yet";
  if (of.unfilled) return "this node has met an existing group, and waits for its leader to add or fill it";
  if (of.core.leader == 0) return "no leader";
  if (!lags) return {};
  return of.core.role == role::leader ? "still applying what is committed"
                                      : "this node lacks records that its leader has committed";
}

}  // namespace lockstep::raft::detail
