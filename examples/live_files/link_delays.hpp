// link_delays: how late a heartbeat may be on this node's links, and how much must be under way to fill them. Pure.
//
// The election timeout suits fast links. On a long link, TCP needs several round trips to repair a loss. On a slow one,
// the blocks of a file fill the router's queue, which then drops heartbeats.
#pragma once

#include "live_files/protocol.hpp"

#include <lockstep/env/env.hpp>

#include <algorithm>

namespace lockstep::live_files {

class link_delays {
 public:
  /// Raft drops a connection that is silent for much longer.
  static constexpr duration most = std::chrono::seconds(4);

  /// One slow sample may be a pause of a process, so it takes two to raise the round trip.
  void on_round_trip(duration took) noexcept {
    round_trip_ = std::min(took, last_trip_);
    last_trip_ = took;
  }
  /// Each file takes a few round trips.
  [[nodiscard]] std::size_t files_at_once() const noexcept {
    return std::clamp<std::size_t>(static_cast<std::size_t>(round_trip_ / std::chrono::milliseconds(1)), 8, 64);
  }
  /// A node commits one record of small files at a time. It grows until the link's rate outweighs the round trips.
  [[nodiscard]] std::size_t next_record_bytes(std::size_t last_bytes, duration took) const noexcept {
    const auto eighths = static_cast<std::size_t>(8 * 8 * round_trip_ / (took + std::chrono::milliseconds(10)));
    return std::clamp<std::size_t>(last_bytes * std::min<std::size_t>(eighths, 64) / 8, most_record_bytes, 4 << 20);
  }

  void on_request() noexcept { ++pending_; }
  /// @param bytes  0 after a failure.
  void on_answer(std::size_t bytes, time_point asked, time_point now) noexcept {
    --pending_;
    if (bytes < largest_inside) return;
    const duration earlier = is_recent(received_at_, now) ? block_time_ / 2 : duration();
    block_time_ = std::max(earlier, now - std::max(asked, received_at_));
    received_at_ = now;
  }
  void on_served(time_point now) noexcept { served_at_ = now; }

  /// A link counts as slow until a block has shown its rate. The sender never learns that rate. A leader's timeout
  /// delays its replacement only if it can send but not receive.
  [[nodiscard]] duration allowed(bool leads, time_point now) const noexcept {
    if (leads && is_recent(served_at_, now)) return most;
    if (is_recent(received_at_, now)) return std::min(most, trips * (round_trip_ + block_time_));
    return pending_ != 0 ? most : std::min(most, trips * round_trip_);
  }

 private:
  static constexpr int trips = 5;
  static bool is_recent(time_point at, time_point now) noexcept { return now < at + 3 * most; }

  duration round_trip_{};
  duration last_trip_ = duration::max();
  duration block_time_{};  // between two blocks, while the second is awaited
  std::size_t pending_ = 0;
  time_point received_at_ = time_point::min();
  time_point served_at_ = time_point::min();
};

}  // namespace lockstep::live_files
