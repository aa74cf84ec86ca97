// sequencer::core: how a node learns from its leader that it has lost records, and when it has them again.
// core_takeover.hpp leaves such a node out of a takeover's majority.
#pragma once

#include "lockstep/sequencer/core.hpp"

namespace lockstep::sequencer {

// The leader repeats a follower's acknowledgement to it. Earlier releases ignore that.
template <core_log Log>
void core<Log>::remind(const typename leading::peer& of) {
  if (of.acked != 0) send(of.id, message_type::ack).index = of.acked;
}

// An epoch is durable before the node acknowledges in it, and its leader never has it truncate what it acknowledged.
template <core_log Log>
void core<Log>::on_reminder(const message& in) {
  const bool lacks_records = in.epoch == hard_.epoch && hard_.leader != options_.id && in.index > last_.index;
  if (hard_.lost || role() != role::follower || !(lacks_records || in.epoch > hard_.epoch)) return;
  hard_.lost = true;
  hard_.accepted = 0;
  refill_target_.reset();
}

// An emptied node may have acknowledged any record of its leader. It must not count before it has them all.
template <core_log Log>
bool core<Log>::is_unfilled() const noexcept {
  return detail::condition_of(hard_, !options_.quorum_acks).why == replicated::detail::because::empty;
}

template <core_log Log>
bool core<Log>::has_refill_target() const noexcept {
  return refill_target_ && std::min(comparison_.matched, durable_) >= *refill_target_;
}

// The records after an epoch's initial order are its leader's own.
template <core_log Log>
bool core<Log>::lacks_first_record() const noexcept {
  if (!awaits_first_records_) return false;
  const leading* const lead = std::get_if<leading>(&state_);
  const index_t start = lead ? lead->start.index : comparison_.start.value_or(last_).index;
  return start != 0 && (lead ? durable_ : std::min(comparison_.matched, durable_)) <= start;
}

template <core_log Log>
void core<Log>::end_refill() {
  const bool is_following = role() == role::follower && comparison_.start && !comparison_.differs_from;
  if (!(is_following || as_leader()) || hard_.accepted != hard_.epoch || lacks_first_record()) return;
  was_acknowledged_alone_ = false;
  if (as_leader() || has_refill_target()) hard_.lost = false;
}

}  // namespace lockstep::sequencer
