// Failure detection from heartbeats, by a fixed timeout or by phi accrual.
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

/// Suspects a node after a fixed time of silence.
struct timeout_policy {
  std::chrono::nanoseconds timeout = std::chrono::milliseconds(1000);
};

/// Suspects a node when its silence is improbable, judging by its recent heartbeat intervals.
struct phi_accrual_policy {
  /// A node is suspected when phi reaches this value. With normally distributed intervals, one heartbeat in 10 causes a
  /// false suspicion at 1, and one in 100 million at 8.
  double threshold = 8;
  std::size_t window = 100;  ///< the number of intervals kept, at least 2
  /// A lower bound for the standard deviation of the intervals, which scales phi. Even a very regular sender may be
  /// late once.
  std::chrono::nanoseconds min_deviation = std::chrono::milliseconds(50);
};

/// How often a failure_detector expects heartbeats, and the policy by which it judges their absence.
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
std::string describe(const suspicion& evidence);

/// The upper bound of phi.
inline constexpr double most_phi = 1000;

/// Returns phi after `silence`, for intervals with this mean and positive standard deviation, all in one unit. The
/// result is in [0, most_phi] and never decreases as the silence grows.
double phi_of(double silence, double mean, double deviation) noexcept;

/// Suspects nodes whose heartbeats have stopped, and reports why. It has no clock or timer: the caller passes the time.
///
/// @code
///   election::failure_detector detector({.heartbeat_interval = 200ms, .by = timeout_policy{1s}}, now);
///   detector.watch(leader, now);
///   detector.beat(leader, now);                    // a heartbeat arrived; call contact() for other messages
///   detector.tick(now);                            // at detector.deadline()
///   if (const auto why = detector.suspects(leader)) core.suspect(leader, describe(*why), now);
/// @endcode
///
/// There are two policies. timeout_policy suspects a node after a fixed silence. phi_accrual_policy (Hayashibara,
/// Defago, Yared and Katayama, "The phi Accrual Failure Detector", SRDS 2004) adapts to the observed heartbeat
/// intervals: phi is -log10 of the probability that a heartbeat still arrives, assuming a normal distribution.
///
/// Guarantees: a node that is silent for long enough is suspected at the next tick(). The detector recognizes a pause
/// of its own process by a badly missed deadline(). It then restarts every node's timer, and excludes the pause from
/// the intervals. Memory is bounded by `window` intervals for each watched node.
///
/// Limits: a suspected node may be alive, because a late heartbeat looks like a lost one. A pause of up to
/// `pause_tolerance` goes unnoticed and counts as silence. A node that sends less often than `heartbeat_interval` may
/// be suspected again and again, because the detector does not learn from intervals that cause suspicion.
///
/// Thread safety: none. Only watch() allocates.
class failure_detector {
 public:
  using instant = lockstep::instant;

  /// Starts with no watched node. The first tick() is due after half a heartbeat interval.
  failure_detector(const detector_options& options, instant now)
      : options_(options), now_(now), deadline_(now + options.heartbeat_interval / 2) {}

  // --- inputs

  /// Starts to expect heartbeats from `id`. Resets its history if it is already watched.
  void watch(node_id id, instant now);
  /// Stops watching `id`, if it is watched, and drops its history.
  void forget(node_id id);
  /// Reports a heartbeat from `id`. An unwatched node is ignored.
  void beat(node_id id, instant now);
  /// Reports any other message from `id`. It ends the silence, but does not count as a heartbeat interval.
  void contact(node_id id, instant now);
  /// Advances the time. Call it at deadline(); extra calls are harmless.
  void tick(instant now);

  // --- accessors, as of the last input

  /// True between watch() and forget().
  [[nodiscard]] bool watches(node_id id) const noexcept { return find(id) != nullptr; }
  /// The evidence against `id`. Returns nothing if the node is trusted or not watched.
  [[nodiscard]] std::optional<suspicion> suspects(node_id id) const;
  /// The level of suspicion, as phi_accrual_policy::threshold measures it. Returns 0 for an unwatched node, and with a
  /// timeout_policy.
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

}  // namespace lockstep::election

#ifndef LOCKSTEP_SEPARATE_SEQUENCER
#include "lockstep/election/detail/failure_detector_impl.hpp"
#endif
