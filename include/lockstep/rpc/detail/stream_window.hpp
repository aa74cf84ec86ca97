// stream_window: the credit that a stream's reader grants. Pure.
//
// The window grows when the reader has taken half of it quickly and yet had to wait: then the round trip is the limit.
// A slow reader or a slow link leaves it as it is.
#pragma once

#include "lockstep/env/env.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <utility>

namespace lockstep::detail {

class stream_window {
 public:
  static constexpr std::size_t widest = 16 << 20;
  static constexpr std::size_t connection_growth = 2 * widest;  ///< of all its streams together

  stream_window() = default;
  explicit stream_window(std::size_t bytes) noexcept
      : first_(std::clamp<std::size_t>(bytes, 1, UINT32_MAX)), size_(first_) {}

  [[nodiscard]] std::size_t size() const noexcept { return size_; }
  [[nodiscard]] std::size_t growth() const noexcept { return size_ - first_; }

  void note_read(std::size_t cost) noexcept { owed_ += cost; }
  /// Every reader waits for its first item, so that shows nothing.
  void note_wait() noexcept { has_waited_ = owed_ != 0 || since_ != time_point(); }
  [[nodiscard]] bool is_credit_due() const noexcept { return owed_ >= first_ / 2; }

  /// @param spare  what is left of connection_growth. A stream takes at most half, so that later ones can grow too.
  std::size_t take_credit(time_point now, std::size_t& spare) noexcept {
    std::size_t added = 0;
    measured_ += owed_;
    if (measured_ >= size_ / 2) {
      const bool is_quick = since_ == time_point() || now - since_ < std::chrono::milliseconds(500);
      const std::size_t most = std::min(first_, widest / 64) * 64;
      if (has_waited_ && is_quick && size_ < most) added = std::min({3 * size_, most - size_, spare / 2});
      size_ += added;
      spare -= added;
      measured_ = 0;
      since_ = now;
      has_waited_ = false;
    }
    return std::exchange(owed_, 0) + added;
  }

 private:
  std::size_t first_ = 1;
  std::size_t size_ = 1;
  std::size_t owed_ = 0;      // read, but not yet returned as credit
  std::size_t measured_ = 0;  // returned after since_
  time_point since_{};
  bool has_waited_ = false;
};

}  // namespace lockstep::detail
