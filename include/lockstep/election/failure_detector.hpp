// failure_detector: suspects nodes whose heartbeats have stopped, and reports why. Pure: no clock, no timer.
//
//   election::failure_detector detector({.heartbeat_interval = 200ms, .by = timeout_policy{1s}}, now);
//   detector.watch(leader, now);
// a heartbeat arrived; call contact() for other messages
//   detector.tick(now);                            // at detector.deadline()
//   if (const auto why = detector.suspects(leader)) core.suspect(leader, describe(*why), now);
//
// There are two policies. timeout_policy suspects a node after a fixed silence. phi_accrual_policy (Hayashibara,
// Defago, Yared and Katayama, "The phi Accrual Failure Detector", SRDS 2004) adapts to the observed heartbeat
// intervals: phi is -log10 of the probability that a heartbeat still arrives, assuming a normal distribution.
//
// Guarantees: a node that is silent for long enough is suspected at the next tick(). The detector recognizes a pause of
// its own process by a badly missed deadline(). It then restarts every node's timer, and excludes the pause from the
// intervals. Memory is bounded by `window` intervals for each watched node.
//
// Limits: a suspected node may be alive, because a late heartbeat looks like a lost one. A pause of up to
// `pause_tolerance` goes unnoticed and counts as silence. A node that sends less often than `heartbeat_interval` may be
// suspected again and again, because the detector does not learn from intervals that cause suspicion.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/base/time.hpp"

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <numbers>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

namespace lockstep::election {

struct timeout_policy {
  std::chrono::nanoseconds timeout = std::chrono::milliseconds(1000);
};

struct phi_accrual_policy {
  /// A node is suspected when phi reaches this value. With normally distributed intervals, one heartbeat in 10 causes a
  /// false suspicion at 1, and one in 100 million at 8.
  double threshold = 8;
  std::size_t window = 100;  ///< the number of intervals kept, at least 2
  /// A lower bound for the standard deviation of the intervals, which scales phi. Even a very regular sender may be
  /// late once.
  std::chrono::nanoseconds min_deviation = std::chrono::milliseconds(50);
};

struct detector_options {
  std::chrono::nanoseconds heartbeat_interval = std::chrono::milliseconds(100);  ///< the same for all watched nodes
  std::variant<timeout_policy, phi_accrual_policy> by;
  /// Missing a deadline() by more than this counts as a pause of this process.
  std::chrono::nanoseconds pause_tolerance = std::chrono::milliseconds(200);
};

/// The evidence against a suspected node. Times use the caller's clock.
struct suspicion {
  std::optional<std::chrono::nanoseconds> last_contact;  ///< empty if there was none since watch()
  std::chrono::nanoseconds silence{};                    ///< since the last contact, watch() or local pause
  std::uint64_t missed_beats = 0;                        ///< heartbeats that were due during the silence
  double phi = 0;                                        ///< 0 with a timeout_policy
  std::chrono::nanoseconds own_pause{};  ///< how long this process was paused since last_contact; not in `silence`
};

/// Returns human-readable text, such as "silent for 1250 ms, 12 heartbeats missed".
std::string describe(const suspicion& why);

/// The upper bound of phi.
inline constexpr double most_phi = 1000;

/// Returns phi after `silence`, for intervals with this mean and positive standard deviation, all in one unit. The
/// result is in [0, most_phi] and never decreases as the silence grows.
double phi_of(double silence, double mean, double deviation) noexcept;

/// See the top of this file. Thread safety: none. Only watch() allocates.
class failure_detector {
 public:
  using instant = lockstep::instant;

  failure_detector(const detector_options& options, instant now)
      : options_(options), now_(now), deadline_(now + options.heartbeat_interval / 2) {}

  // --- inputs

  /// Starts to expect heartbeats from `id`. Resets its history if it is already watched.
  void watch(node_id id, instant now);
  void forget(node_id id);
  /// beat() reports a heartbeat from `id`, and contact() any other message. Both ignore unwatched nodes.
  void beat(node_id id, instant now);
  void contact(node_id id, instant now);
  /// Advances the time. Call it at deadline(); extra calls are harmless.
  void tick(instant now);

  // --- accessors, as of the last input

  [[nodiscard]] bool watches(node_id id) const noexcept { return find(id) != nullptr; }
  /// Returns nothing if the node is trusted or not watched.
  [[nodiscard]] std::optional<suspicion> suspects(node_id id) const;
  /// Returns 0 for an unwatched node, and with a timeout_policy.
  [[nodiscard]] double phi(node_id id) const;
  /// The time of the next tick(). There are two in each heartbeat interval.
  [[nodiscard]] instant deadline() const noexcept { return deadline_; }

 private:
  struct watched {
    node_id id = 0;
    instant silent_since{};
    std::optional<instant> last_contact;
    std::optional<instant> last_beat;  // where the next interval begins
    instant own_pause{};
    std::vector<double> intervals;  // a ring, in nanoseconds; empty with a timeout_policy
    std::size_t next = 0;           // in the ring
    std::size_t count = 0;

    void add(double interval);
  };

  void begin(instant now);
  void heard(watched& from);
  [[nodiscard]] const watched* find(node_id id) const noexcept;
  [[nodiscard]] watched* find(node_id id) noexcept { return const_cast<watched*>(std::as_const(*this).find(id)); }
  [[nodiscard]] instant silence(const watched& node) const noexcept { return now_ - node.silent_since; }
  [[nodiscard]] bool is_too_long(instant silence, const watched& node) const;
  [[nodiscard]] double phi(instant silence, const watched& node) const;

  const detector_options options_;
  instant now_;
  instant deadline_;
  std::vector<watched> watched_;
};

// --- implementation

inline std::string describe(const suspicion& why) {
  const auto ms = [](std::chrono::nanoseconds time) {
    return std::to_string(std::chrono::duration_cast<std::chrono::milliseconds>(time).count()) + " ms";
  };
  std::string text = why.last_contact ? "silent for " : "never heard from, for ";
  text += ms(why.silence) + ", " + std::to_string(why.missed_beats) + " heartbeats missed";
  if (why.phi > 0) {
    char number[16];
    std::snprintf(number, sizeof number, "%.1f", why.phi);
    text += std::string(", phi ") + number;
  }
  if (why.own_pause.count() > 0) text += ", after a local pause of " + ms(why.own_pause);
  return text;
}

inline double phi_of(double silence, double mean, double deviation) noexcept {
  const double z = (silence - mean) / (deviation * std::numbers::sqrt2);
  // erfc(z) / 2 is the probability of a longer interval. It underflows at z = 27, so large z use the asymptotic series
  // of its logarithm.
  const double phi = z < 25 ? -std::log10(std::erfc(z) / 2)
                            : z * z * std::numbers::log10e + std::log10(2 * z / std::numbers::inv_sqrtpi) -
                                  std::log10(1 - 1 / (2 * z * z));
  return std::min(std::max(0.0, phi), most_phi);  // also turns -0 into 0
}

inline void failure_detector::watched::add(double interval) {
  if (intervals.empty()) return;
  intervals[next] = interval;
  next = (next + 1) % intervals.size();
  count = std::min(count + 1, intervals.size());
}

// A paused process receives nothing, so its pause must not count as the other nodes' silence.
inline void failure_detector::begin(instant now) {
  now_ = std::max(now_, now);
  if (now_ - deadline_ <= options_.pause_tolerance) return;
  const instant pause = now_ - deadline_;
  deadline_ = now_ + options_.heartbeat_interval / 2;
  for (watched& each : watched_) {
    each.silent_since = now_;
    each.last_beat.reset();
    each.own_pause += pause;
  }
}

inline void failure_detector::watch(node_id id, instant now) {
  begin(now);
  forget(id);
  watched& added = watched_.emplace_back();
  added.id = id;
  added.silent_since = now_;
  const auto* const accrual = std::get_if<phi_accrual_policy>(&options_.by);
  if (!accrual) return;
  added.intervals.resize(std::max<std::size_t>(accrual->window, 2));
  // The initial estimate is the configured interval, with a deviation of 25%.
  const auto expected = static_cast<double>(options_.heartbeat_interval.count());
  added.add(expected * 0.75);
  added.add(expected * 1.25);
}

inline void failure_detector::forget(node_id id) {
  std::erase_if(watched_, [id](const watched& each) { return each.id == id; });
}

inline void failure_detector::beat(node_id id, instant now) {
  begin(now);
  watched* const from = find(id);
  if (!from) return;
  const instant interval = now_ - from->last_beat.value_or(now_);
  if (from->last_beat && !is_too_long(interval, *from)) from->add(static_cast<double>(interval.count()));
  from->last_beat = now_;
  heard(*from);
}

inline void failure_detector::contact(node_id id, instant now) {
  begin(now);
  if (watched* const from = find(id)) heard(*from);
}

inline void failure_detector::tick(instant now) {
  begin(now);
  deadline_ = now_ + options_.heartbeat_interval / 2;
}

inline void failure_detector::heard(watched& from) {
  from.silent_since = now_;
  from.last_contact = now_;
  from.own_pause = {};
}

inline std::optional<suspicion> failure_detector::suspects(node_id id) const {
  const watched* const node = find(id);
  if (!node || !is_too_long(silence(*node), *node)) return std::nullopt;
  suspicion why;
  why.last_contact = node->last_contact;
  why.silence = silence(*node);
  why.missed_beats = static_cast<std::uint64_t>(why.silence / options_.heartbeat_interval);
  why.phi = phi(why.silence, *node);
  why.own_pause = node->own_pause;
  return why;
}

inline double failure_detector::phi(node_id id) const {
  const watched* const node = find(id);
  return node ? phi(silence(*node), *node) : 0;
}

inline bool failure_detector::is_too_long(instant silence, const watched& node) const {
  if (const auto* const fixed = std::get_if<timeout_policy>(&options_.by)) return silence >= fixed->timeout;
  return phi(silence, node) >= std::min(std::get<phi_accrual_policy>(options_.by).threshold, most_phi);
}

inline double failure_detector::phi(instant silence, const watched& node) const {
  const auto* const accrual = std::get_if<phi_accrual_policy>(&options_.by);
  if (!accrual) return 0;
  const auto n = static_cast<double>(node.count);
  double mean = 0;
  for (std::size_t i = 0; i < node.count; ++i) mean += node.intervals[i] / n;
  double variance = 0;
  for (std::size_t i = 0; i < node.count; ++i) variance += (node.intervals[i] - mean) * (node.intervals[i] - mean) / n;
  const double least = std::max(static_cast<double>(accrual->min_deviation.count()), 1.0);
  return phi_of(static_cast<double>(silence.count()), mean, std::max(std::sqrt(variance), least));
}

inline auto failure_detector::find(node_id id) const noexcept -> const watched* {
  const auto at = std::find_if(watched_.begin(), watched_.end(), [id](const watched& each) { return each.id == id; });
  return at != watched_.end() ? &*at : nullptr;
}

}  // namespace lockstep::election
