// commit_delay: decides when a leader tells one follower of a commit that no record follows yet. Pure.
//
// A client that writes in a loop sends its next record right after a commit, and that record carries the commit index
// for free. So the leader waits for it, but only after it has seen this pattern several times in a row. A lone write
// reaches the followers' states without delay.
#pragma once

#include "lockstep/base/time.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>

namespace lockstep::raft::detail {

class commit_delay {
 public:
  static constexpr instant longest = std::chrono::milliseconds(2);

  /// The follower lacks only the commit index. @return when to send it.
  instant due(instant now) noexcept {
    if (!committed_at_) committed_at_ = now;
    return waits() ? *committed_at_ + longest : now;
  }

  void on_records_sent(instant now) noexcept {
    if (!committed_at_) return;
    streak_ = now - *committed_at_ <= soon ? streak_ + 1 : 0;
    if (streak_ > needed_) needed_ = least_streak;
    committed_at_.reset();
  }

  void on_commit_sent(instant now) noexcept {
    if (!waits() || !committed_at_ || now < *committed_at_ + longest) return;
    // If the very first wait was in vain, the writer probably waits for this follower. Then try less often.
    if (streak_ == needed_) needed_ = std::min(8 * needed_, most_streak);
    streak_ = 0;
    committed_at_.reset();
  }

 private:
  static constexpr instant soon = std::chrono::microseconds(500);
  static constexpr std::uint64_t least_streak = 4;
  static constexpr std::uint64_t most_streak = 4096;

  [[nodiscard]] bool waits() const noexcept { return streak_ >= needed_; }

  std::optional<instant> committed_at_;  // of the first commit since the last records
  std::uint64_t streak_ = 0;             // commits in a row that records have followed soon
  std::uint64_t needed_ = least_streak;
};

}  // namespace lockstep::raft::detail
