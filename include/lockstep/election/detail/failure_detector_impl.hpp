// The function bodies of lockstep/election/failure_detector.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/election/failure_detector.hpp"

namespace lockstep::election {

LOCKSTEP_SEQUENCER_DECL std::string describe(const suspicion& evidence) {
  const auto ms = [](std::chrono::nanoseconds time) {
    return std::to_string(std::chrono::duration_cast<std::chrono::milliseconds>(time).count()) + " ms";
  };
  std::string text = evidence.last_contact ? "silent for " : "never heard from, for ";
  text += ms(evidence.silence) + ", " + std::to_string(evidence.missed_beats) + " heartbeats missed";
  if (evidence.phi > 0) {
    char number[16];
    std::snprintf(number, sizeof number, "%.1f", evidence.phi);
    text += std::string(", phi ") + number;
  }
  if (evidence.own_pause.count() > 0) text += ", after a local pause of " + ms(evidence.own_pause);
  return text;
}

LOCKSTEP_SEQUENCER_DECL double phi_of(double silence, double mean, double deviation) noexcept {
  const double z = (silence - mean) / (deviation * std::numbers::sqrt2);
  // erfc(z) / 2 is the probability of a longer interval. It underflows at z = 27, so large z use the asymptotic series
  // of its logarithm.
  const double phi = z < 25 ? -std::log10(std::erfc(z) / 2)
                            : z * z * std::numbers::log10e + std::log10(2 * z / std::numbers::inv_sqrtpi) -
                                  std::log10(1 - 1 / (2 * z * z));
  return std::min(std::max(0.0, phi), most_phi);  // also turns -0 into 0
}

LOCKSTEP_SEQUENCER_DECL void failure_detector::watched::add(double interval) {
  if (intervals.empty()) return;
  intervals[next] = interval;
  next = (next + 1) % intervals.size();
  count = std::min(count + 1, intervals.size());
}

// A paused process receives nothing, so its pause must not count as the other nodes' silence.
LOCKSTEP_SEQUENCER_DECL void failure_detector::begin(instant now) {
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

LOCKSTEP_SEQUENCER_DECL void failure_detector::watch(node_id id, instant now) {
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

LOCKSTEP_SEQUENCER_DECL void failure_detector::forget(node_id id) {
  std::erase_if(watched_, [id](const watched& each) { return each.id == id; });
}

LOCKSTEP_SEQUENCER_DECL void failure_detector::beat(node_id id, instant now) {
  begin(now);
  watched* const from = find(id);
  if (!from) return;
  const instant interval = now_ - from->last_beat.value_or(now_);
  if (from->last_beat && !is_too_long(interval, *from)) from->add(static_cast<double>(interval.count()));
  from->last_beat = now_;
  heard(*from);
}

LOCKSTEP_SEQUENCER_DECL void failure_detector::contact(node_id id, instant now) {
  begin(now);
  if (watched* const from = find(id)) heard(*from);
}

LOCKSTEP_SEQUENCER_DECL void failure_detector::tick(instant now) {
  begin(now);
  deadline_ = now_ + options_.heartbeat_interval / 2;
}

LOCKSTEP_SEQUENCER_DECL void failure_detector::heard(watched& from) {
  from.silent_since = now_;
  from.last_contact = now_;
  from.own_pause = {};
}

LOCKSTEP_SEQUENCER_DECL std::optional<suspicion> failure_detector::suspects(node_id id) const {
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

LOCKSTEP_SEQUENCER_DECL double failure_detector::phi(node_id id) const {
  const watched* const node = find(id);
  return node ? phi(silence(*node), *node) : 0;
}

LOCKSTEP_SEQUENCER_DECL bool failure_detector::is_too_long(instant silence, const watched& node) const {
  if (const auto* const fixed = std::get_if<timeout_policy>(&options_.by)) return silence >= fixed->timeout;
  return phi(silence, node) >= std::min(std::get<phi_accrual_policy>(options_.by).threshold, most_phi);
}

LOCKSTEP_SEQUENCER_DECL double failure_detector::phi(instant silence, const watched& node) const {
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

LOCKSTEP_SEQUENCER_DECL auto failure_detector::find(node_id id) const noexcept -> const watched* {
  const auto at = std::find_if(watched_.begin(), watched_.end(), [id](const watched& each) { return each.id == id; });
  return at != watched_.end() ? &*at : nullptr;
}

}  // namespace lockstep::election
