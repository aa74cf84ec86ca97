// sequencer::core: construction, accessors and invariants.
#pragma once

#include "lockstep/sequencer/core.hpp"

#include <cassert>

namespace lockstep::sequencer {

template <core_log Log>
core<Log>::core(const core_options& options, Log& log, stored_state stored, instant now)
    : options_(options),
      log_(log),
      hard_(stored.hard),
      stored_hard_(stored.hard),
      last_(log.last()),
      durable_(position(log.acked()).index),
      delivered_(stored.delivered),
      certain_(stored.certain),
      bound_(stored.delivered),
      held_(options.holdback_bytes),
      was_acknowledged_alone_(stored.was_acknowledged_alone),
      senders_(stored.senders ? std::move(*stored.senders) : sender_table(options.senders)),
      now_(now),
      random_state_(options.seed) {
  assert(delivered_ >= position(log.base()).index && delivered_ <= last_.index);
  // Catch-up may have added records of a later epoch than the stored one.
  if (last_.epoch > hard_.epoch) hard_ = {last_.epoch, 0, hard_.accepted, hard_.lost};
  if (hard_.leader != options_.id) state_ = following{hard_.leader};
  restart_comparison();
}

template <core_log Log>
bool core<Log>::replay(const record& next) {
  assert(next.index == delivered_ + undelivered_.size() + 1);
  const std::optional<entry> decoded = decode_entry(next.payload);
  if (!decoded || !is_message(next.kind)) return false;
  expect_delivery(*decoded, 0);
  return true;
}

// --- accessors

template <core_log Log>
role core<Log>::role() const noexcept {
  if (std::holds_alternative<leading>(state_)) return role::leader;
  if (std::holds_alternative<taking_over>(state_)) return role::taking_over;
  return std::holds_alternative<retired>(state_) ? role::retired : role::follower;
}

template <core_log Log>
node_id core<Log>::leader() const noexcept {
  if (const following* const follower = std::get_if<following>(&state_)) return follower->leader;
  return std::holds_alternative<leading>(state_) ? options_.id : 0;
}

template <core_log Log>
index_t core<Log>::acked_by(node_id id) const noexcept {
  const leading* const lead = std::get_if<leading>(&state_);
  if (!lead) return 0;
  for (const auto& each : lead->peers) {
    if (each.id == id) return each.acked;
  }
  return 0;
}

template <core_log Log>
instant core<Log>::deadline() const noexcept {
  instant next = comparison_.fetch_due && role() != role::retired ? *comparison_.fetch_due : instant::max();
  if (const leading* const lead = std::get_if<leading>(&state_)) next = std::min(next, lead->heartbeat_due);
  if (const taking_over* const takeover = std::get_if<taking_over>(&state_)) {
    next = std::min(next, takeover->until);
    if (takeover->source == 0) next = std::min(next, takeover->ask_due);
  }
  return next;
}

// Returns nothing outside the log. Among the records that the current input appends, only the last one is found.
template <core_log Log>
std::optional<position> core<Log>::local_position(index_t index) {
  if (index == last_.index) return last_;
  if (index > last_.index || index < position(log_.base()).index) return std::nullopt;
  return log_.position_at(index);
}

template <core_log Log>
instant core<Log>::with_jitter(instant wait) noexcept {
  const auto half = static_cast<std::uint64_t>(wait.count()) / 2 + 1;
  return wait + instant(static_cast<std::int64_t>(splitmix64(random_state_) % half));
}

// --- invariants

template <core_log Log>
std::string core<Log>::broken_rule() const {
  const position last = log_.last();
  const index_t durable = position(log_.acked()).index;
  if (role() == role::retired) return {};
  if (delivered_ > durable) return "a delivered message is not durable";
  if (last.epoch > hard_.epoch) return "the log has a record of a later epoch than this node";
  if (hard_.accepted > hard_.epoch) return "an epoch is accepted that was not entered";
  if (undelivered_.size() != last.index - delivered_) return "the count of undelivered records is wrong";
  std::uint64_t bytes = 0;
  for (std::size_t i = 0; i < undelivered_.size(); ++i) {
    bytes += undelivered_[i].bytes;
    if (i != 0 && undelivered_[i].time_ns < undelivered_[i - 1].time_ns) return "log time goes back";
  }
  if (bytes != undelivered_bytes_) return "the count of undelivered bytes is wrong";
  if (held_.bytes() > options_.holdback_bytes) return "the holdback exceeds its limit";
  if (comparison_.fetches.size() > options_.fetches_in_flight) return "too many fetches are in flight";
  const leading* const lead = std::get_if<leading>(&state_);
  if (!lead) return comparison_.matched > last.index ? "the matched index exceeds the log" : "";
  if (hard_.leader != options_.id || hard_.accepted != hard_.epoch) return "a node leads an epoch that is not its own";
  if (last.index < lead->start.index) return "a leader has lost part of its initial order";
  if (last.index > lead->start.index && last.epoch != hard_.epoch) return "a leader's record has another epoch";
  const index_t safe = options_.members.committed(
      [&](node_id id) { return std::optional<index_t>(id == options_.id ? durable : acked_by(id)); });
  if (options_.quorum_acks && bound_ > std::max(safe, delivered_))
    return "the delivery bound exceeds the majority's log";
  return {};
}

}  // namespace lockstep::sequencer
