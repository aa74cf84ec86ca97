// link_window: how many bytes a shared connection may have under way. Pure.
#pragma once

#include "lockstep/base/time.hpp"
#include "lockstep/mux/format.hpp"

#include <algorithm>
#include <chrono>
#include <deque>

namespace lockstep::mux {

/// Learns how many bytes a shared connection may have under way.
///
/// Nothing overtakes the bytes in a socket, so the window keeps the link busy and that queue short. The sender puts
/// marks between its segments, and the receiver echoes each with its own clock. That gives the wait in this direction
/// alone. Round trips, as in flow/admission_window.hpp, would let traffic in one direction throttle the other.
class link_window {
 public:
  /// The bytes between two marks. The subchannels share each step equally.
  [[nodiscard]] std::size_t step() const noexcept { return std::clamp(size_ / 8, least_step, most_step); }
  /// Whether long segments must wait for an echo.
  [[nodiscard]] bool is_full() const noexcept { return under_way_ >= size_; }
  /// Heartbeats may exceed the window a little.
  [[nodiscard]] bool takes_brief_segments() const noexcept { return under_way_ < 2 * size_; }
  /// What the link may carry in the next round trip.
  [[nodiscard]] std::size_t round_trip_bytes() const noexcept { return round_trip_bytes_; }

  /// Counts bytes as under way until the next mark is echoed.
  void on_sent(std::size_t bytes, instant now) noexcept {
    if (unmarked_ == 0) unmarked_since_ = now;
    unmarked_ += bytes;
    under_way_ += bytes;
  }
  /// Whether half a step() has been sent since the last mark.
  [[nodiscard]] bool needs_mark() const noexcept { return unmarked_ >= step() / 2; }
  /// Records that a mark was sent, which covers all bytes since the previous one.
  void on_mark(instant now) {
    marks_.push_back({now, unmarked_ == 0 ? now : unmarked_since_, unmarked_, under_way_});
    unmarked_ = 0;
  }
  /// Whether some mark is still unanswered.
  [[nodiscard]] bool awaits_echo() const noexcept { return !marks_.empty(); }
  /// @param peer_us  the peer's clock, which wraps around. @pre awaits_echo()
  void on_echo(std::uint32_t peer_us, instant now);

  /// By how much the oldest mark has outlasted the recent round trips. A delay that lasts soon ceases to count.
  [[nodiscard]] instant lateness(instant now) const noexcept {
    return marks_.empty() ? instant() : now - marks_.front().sent - std::min(fastest_, fastest_before_);
  }

 private:
  struct mark {
    instant sent;
    instant began;  // when the first of its bytes was sent
    std::size_t bytes;
    std::size_t under_way;
  };

  static constexpr std::size_t least_step = 4 << 10;
  static constexpr std::size_t most_step = 1 << 20;
  static constexpr std::size_t least_size = 2 * least_step;
  static constexpr instant target_wait = std::chrono::milliseconds(100);
  static constexpr instant recent = std::chrono::seconds(2);
  static constexpr int growth = 4;  // in a round trip without a wait

  static std::size_t scaled(std::size_t bytes, instant by, instant per) noexcept {
    const double ratio = static_cast<double>(by.count()) / static_cast<double>(per.count() + 1);
    return static_cast<std::size_t>(std::min(static_cast<double>(bytes) * ratio, double{most_link_bytes}));
  }
  instant learn_wait(const mark& echoed, std::uint32_t peer_us) noexcept;
  void learn_round_trip(instant took, instant now) noexcept;

  std::size_t size_ = 128 << 10;
  std::size_t under_way_ = 0;
  std::size_t round_trip_bytes_ = 0;
  std::size_t unmarked_ = 0;
  instant unmarked_since_{};
  std::deque<mark> marks_;

  std::optional<std::uint32_t> base_us_;  // the delay without a wait, plus the difference between the clocks
  instant fastest_{};                     // round trip of this period
  instant fastest_before_{};
  instant period_ends_{};
};

/// The clock of an echo.
inline std::uint32_t wrapped_us(instant time) noexcept {
  return static_cast<std::uint32_t>(time / std::chrono::microseconds(1));
}

inline void link_window::on_echo(std::uint32_t peer_us, instant now) {
  const mark echoed = marks_.front();
  marks_.pop_front();
  under_way_ -= echoed.bytes;
  const instant took = now - echoed.sent;
  learn_round_trip(took, now);
  const instant waited = std::min(learn_wait(echoed, peer_us), took);
  if (waited > target_wait) {
    size_ = std::clamp(scaled(echoed.under_way, took - waited + target_wait, took), least_size, size_);
  } else {
    const instant allowed = (took - waited) * (waited < target_wait / 4 ? growth : 1) + target_wait;
    size_ = std::max(size_, scaled(echoed.under_way, allowed, now - echoed.began));
  }
  round_trip_bytes_ = scaled(size_, took - waited, took - waited + target_wait);
}

// A mark with few bytes before it shows the base anew, so a longer route or a drifting clock does not look like a wait.
inline instant link_window::learn_wait(const mark& echoed, std::uint32_t peer_us) noexcept {
  const std::uint32_t delay_us = peer_us - wrapped_us(echoed.sent);
  const auto beyond_base = static_cast<std::int32_t>(delay_us - base_us_.value_or(delay_us));
  if (beyond_base > 0 && echoed.under_way > least_size + least_step) return std::chrono::microseconds(beyond_base);
  base_us_ = delay_us;
  return {};
}

inline void link_window::learn_round_trip(instant took, instant now) noexcept {
  if (now >= period_ends_) {
    fastest_before_ = fastest_;
    fastest_ = took;
    period_ends_ = now + recent;
  }
  fastest_ = std::min(fastest_, took);
}

}  // namespace lockstep::mux
