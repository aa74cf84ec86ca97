// admission_window: how much work may be under way, learned from how long calls take. Pure.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/time.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <span>
#include <utility>

namespace lockstep {

/// An amount of work. A link is limited by its bytes, and a state machine often by its calls.
struct work_load {
  std::uint64_t calls = 0;
  std::uint64_t bytes = 0;

  /// Adds calls and bytes separately.
  friend work_load operator+(work_load a, work_load b) noexcept { return {a.calls + b.calls, a.bytes + b.bytes}; }
  /// Subtracts calls and bytes separately. `b` must be a part of `a`.
  friend work_load operator-(work_load a, work_load b) noexcept { return {a.calls - b.calls, a.bytes - b.bytes}; }
};

/// Counts one call for each request, and all their bytes.
inline work_load load_of(std::span<const bytes_view> requests) noexcept {
  work_load all{requests.size(), 0};
  for (const bytes_view each : requests) all.bytes += each.size();
  return all;
}

/// Learns from the duration of calls how much work may be under way.
///
/// The window keeps the slowest resource busy, and the queue before it short. It need not know whether that resource is
/// a link, a disk or a processor. A call that is alone takes the base latency. The target is twice that, plus 200 ms.
/// A call that ends sooner widens the window, and a later one narrows it in proportion (Little's law).
class admission_window {
 public:
  /// Admitted work.
  struct ticket {
    work_load own;
    work_load ahead;  ///< what was under way when it entered
    instant since{};
  };

  /// The work that has entered and not left yet.
  [[nodiscard]] work_load under_way() const noexcept { return under_way_; }
  /// The current limit. No more work enters once either its calls or its bytes are reached.
  [[nodiscard]] work_load size() const noexcept { return size_; }

  /// Whether work may enter that must end within `time_left`. With nothing under way, any work may.
  /// @param is_overloaded  assumes no capacity beyond the one that was seen.
  [[nodiscard]] bool has_room(work_load load, instant now, instant time_left, bool is_overloaded) noexcept {
    if (now >= period_ends_) begin_period(now);
    if (under_way_.calls == 0) return true;
    if (under_way_.calls >= size_.calls || under_way_.bytes >= size_.bytes) return false;
    // A few calls that hang are a fault, and no overload.
    const instant stalled = under_way_.calls < first_size.calls / 2 ? instant() : now - moved_at_;
    if (time_left - stalled > 16 * target()) return true;  // spares most calls the estimate
    return time_left - time_left / 5 >= expected_time(load, is_overloaded) + stalled;
  }
  /// How long this work takes without other work; 0 if that is not known yet.
  [[nodiscard]] instant time_alone(work_load load) const noexcept {
    return scaled(base_, std::min(1.0, smaller_ratio(load, base_load_)));
  }
  /// The same, but 0 until a second round of calls has ended. A pause may have delayed all of the first.
  [[nodiscard]] instant sure_time_alone(work_load load) const noexcept {
    return has_second_round_ ? time_alone(load) : instant();
  }
  /// The base latency rises when a link or a disk becomes slower, but only a call that is alone shows that.
  [[nodiscard]] bool must_drain(instant now) const noexcept {
    return under_way_.calls != 0 && now - base_at_ > 16 * target();
  }

  /// Counts work as under way, even beyond the limit: ask has_room() first.
  ticket enter(work_load load, instant now) noexcept {
    if (under_way_.calls == 0) moved_at_ = began_at_ = now;
    if (under_way_.calls == 0 && !needs_lone_call_) base_at_ = now;
    longest_bytes_ = std::max(longest_bytes_, load.bytes);
    return {load, std::exchange(under_way_, under_way_ + load), now};
  }
  /// Frees the room of a ticket. Call it once for each enter().
  void leave(const ticket& gone) noexcept { under_way_ = under_way_ - gone.own; }

  /// Learns from work that has ended in the ordinary way.
  void on_finished(const ticket& done, instant now) noexcept;
  /// Learns from work that was given up, or took a detour. That shows only that the window may be too wide.
  void on_unfinished(const ticket& gone, instant now) noexcept {
    if (base_load_.calls != 0 && gone.ahead.calls != 0 && now - gone.since > target()) narrow(gone, now - gone.since);
  }

 private:
  static constexpr work_load first_size{16, 128 << 10};
  static constexpr std::uint64_t most_bytes = 32 << 20;
  static constexpr double most_growth = 4;  // in one round trip

  static double ratio(std::uint64_t a, std::uint64_t b) noexcept {
    return b == 0 ? 1e9 : static_cast<double>(a) / static_cast<double>(b);
  }
  static double ratio(instant a, instant b) noexcept {
    return ratio(static_cast<std::uint64_t>(a.count()), static_cast<std::uint64_t>(b.count()));
  }
  // It is not known whether calls or bytes cost the time. The smaller guess refuses no call that could finish.
  static double smaller_ratio(work_load a, work_load b) noexcept {
    return std::min(ratio(a.calls, b.calls), ratio(a.bytes, b.bytes));
  }
  static std::uint64_t scaled(std::uint64_t count, double by) noexcept {
    return static_cast<std::uint64_t>(std::min(static_cast<double>(count) * by, 1e17));
  }
  static instant scaled(instant time, double by) noexcept {
    return instant(static_cast<instant::rep>(scaled(static_cast<std::uint64_t>(time.count()), by)));
  }
  static work_load scaled(work_load load, double by) noexcept {
    return {scaled(load.calls, by) + 1, std::min(scaled(load.bytes, by) + 1, most_bytes)};
  }
  // A batch ends with its last call, which also waits for the others.
  static work_load before_last(work_load ahead, work_load own) noexcept {
    return own.calls <= 1 ? ahead : ahead + own - work_load{1, own.bytes / own.calls};
  }
  static work_load larger(work_load a, work_load b) noexcept {
    return {std::max(a.calls, b.calls), std::max(a.bytes, b.bytes)};
  }

  [[nodiscard]] instant target() const noexcept { return 2 * base_ + std::chrono::milliseconds(200); }
  [[nodiscard]] instant expected_time(work_load own, bool is_overloaded) const noexcept;

  void learn_base(const ticket& done, instant took, instant now) noexcept;
  void narrow(const ticket& late, instant took) noexcept;
  void begin_period(instant now) noexcept;

  work_load size_ = first_size;
  work_load under_way_;
  instant moved_at_{};  // when work last ended, or began after a pause

  instant began_at_{};  // when work last began after a pause

  work_load proven_;                 // the size that the calls of this period justify
  std::uint64_t longest_bytes_ = 0;  // of a recent call
  instant period_ends_{};

  instant base_{};
  work_load base_load_;
  instant base_at_{};  // when it was last measured
  instant confirmed_at_{};
  instant last_alone_{};
  instant first_ended_at_ = instant::max();
  bool has_second_round_ = false;
  bool needs_lone_call_ = false;  // the base latency may have risen

  instant waited_{};  // by the last call that was not alone, beyond the base latency
  work_load waited_for_;
};

// --- implementation

// A long link hides the first calls in its round trip, and shows no wait. Beyond them, only the rate that was seen is
// sure.
inline instant admission_window::expected_time(work_load own, bool is_overloaded) const noexcept {
  const work_load ahead = before_last(under_way_, own);
  const double of_seen = smaller_ratio(ahead, waited_for_);
  const instant hoped = time_alone(own) + scaled(waited_, of_seen);
  if (!is_overloaded) return hoped;
  const double of_first = std::max(ratio(ahead.calls, first_size.calls), ratio(ahead.bytes, first_size.bytes));
  return std::max(hoped, scaled(base_ + waited_, std::min(of_seen, of_first)));
}

inline void admission_window::on_finished(const ticket& done, instant now) noexcept {
  const instant took = now - done.since;
  moved_at_ = now;
  has_second_round_ = has_second_round_ || done.since >= first_ended_at_;
  first_ended_at_ = std::min(first_ended_at_, now);
  learn_base(done, took, now);
  if (done.ahead.calls != 0) {
    waited_ = took - base_;
    waited_for_ = before_last(done.ahead, done.own);
  }
  if (took > target()) return narrow(done, took);
  // The base latency of a few large calls may be all work, and no round trip.
  const double growth = done.ahead.calls == 0 ? ratio(target(), took) : ratio(target() - base_, took - base_);
  proven_ = larger(proven_, scaled(done.ahead + done.own, std::min(growth, most_growth)));
  // Calls that entered together show the whole rate by how far apart they end, so a long link needs no further rounds.
  const bool is_burst = done.ahead.calls != 0 && done.ahead.calls + done.own.calls >= first_size.calls;
  if (is_burst && base_ >= std::chrono::milliseconds(10) && done.since - began_at_ <= base_ / 8) {
    proven_.calls =
        std::max(proven_.calls, scaled(done.ahead.calls + done.own.calls, std::min(growth, 16 * most_growth)));
  }
  size_ = larger(size_, proven_);
}

inline void admission_window::narrow(const ticket& late, instant took) noexcept {
  const work_load fitting = scaled(late.ahead + late.own, ratio(target(), took));
  size_ = {std::min(size_.calls, fitting.calls), std::min(size_.bytes, fitting.bytes)};
  // One large call at a time would leave the link idle for a round trip after each.
  if (took < 20 * base_) size_ = larger(size_, {4, std::min(longest_bytes_ + 1024, most_bytes)});
  proven_ = size_;
}

// One slow call may be an accident, so it takes two to raise the base latency.
inline void admission_window::learn_base(const ticket& done, instant took, instant now) noexcept {
  if (done.ahead.calls != 0 && took > base_) return;
  // A sync or a frame may have made this call wait for later ones. That is no base latency, and would grow each round.
  const bool is_first = base_load_.calls == 0;
  const bool was_shared = under_way_.calls != done.own.calls && took > base_ && !is_first;
  if (!was_shared) {
    const instant before = done.ahead.calls == 0 ? std::exchange(last_alone_, took) : took;
    base_ = is_first ? took : std::min(took, before);
    base_load_ = done.own;
  }
  // Long calls beside short ones are late too. While the short ones confirm the base latency, it has not risen.
  if (took <= target()) confirmed_at_ = now;
  needs_lone_call_ = now - confirmed_at_ > 16 * target();
  base_at_ = needs_lone_call_ ? instant() : now;
}

// The next burst may cost more than the last one, so a window that is no longer used starts over.
inline void admission_window::begin_period(instant now) noexcept {
  const instant length = 4 * target();
  const bool was_idle = under_way_.calls == 0 && now - moved_at_ >= length;
  const work_load most = was_idle ? first_size : larger(first_size, proven_);
  size_ = was_idle ? first_size : work_load{std::min(size_.calls, most.calls), std::min(size_.bytes, most.bytes)};
  if (was_idle) waited_ = {};
  proven_ = {};
  longest_bytes_ = std::min(longest_bytes_ / 2, under_way_.bytes);
  period_ends_ = now + length;
}

}  // namespace lockstep
