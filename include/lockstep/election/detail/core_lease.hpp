// election::core: the leader's lease, and the promises on which it rests.
//
// A node that consents to a claim, or confirms a heartbeat, promises to back no other node for an election timeout. The
// leader counts 80 % of that time from when it sent the last such message that a majority has answered. Its lease
// therefore ends first, if each clock runs within 10 % of the true rate: 0.8 / 0.9 < 1 / 1.1.
//
// A promise ends early if its holder shows that it does not lead, or its process has ended. Promises are not stored, so
// a node that starts assumes one to every member.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/election/core.hpp"

namespace lockstep::election {

// --- the leader

template <class TimeOf>
instant core::lease_end_by(TimeOf heard_at) const {
  if (!options_.leases || peers_.empty()) return instant::max();
  instant confirmed = instant::min();
  for (const peer& each : peers_) {
    std::size_t since_then = 1;
    for (const peer& other : peers_) since_then += heard_at(other) >= heard_at(each) ? 1U : 0U;
    if (since_then >= members_.quorum()) confirmed = std::max(confirmed, heard_at(each));
  }
  return confirmed + lease_length();
}

LOCKSTEP_SEQUENCER_DECL instant core::lease_end() const {
  return lease_end_by([](const peer& of) { return of.heard; });
}

LOCKSTEP_SEQUENCER_DECL instant core::steps_down_at() const {
  return lease_end_by([](const peer& of) { return std::max(of.heard, of.flowed); });
}

LOCKSTEP_SEQUENCER_DECL void core::note_transfer(node_id other, instant moment) {
  if (peer* const known = find_peer(other)) known->flowed = std::max(known->flowed, moment);
}

// Earlier releases do not return the leader's clock.
LOCKSTEP_SEQUENCER_DECL instant core::confirmed_at(const message& reply) const noexcept {
  return reply.round == 0 ? now_ : std::min(now_, instant(static_cast<std::int64_t>(reply.round)));
}

// --- the other nodes

LOCKSTEP_SEQUENCER_DECL void core::promise_to(node_id leader) {
  if (!options_.leases) return;
  promise_ = {hard_.epoch, false, now_ + options_.election_timeout};
  for (peer& each : peers_) {
    each.has_promise = each.id == leader;
    each.held.reset();
  }
}

// The sender of these messages can lead only a later epoch than its own, and needs new consents for that.
LOCKSTEP_SEQUENCER_DECL void core::note_resignation(peer& from, const message& in) {
  if (in.type != message_type::probe && in.type != message_type::election) return;
  if (in.epoch >= promise_.epoch) from.has_promise = false;
  from.held.reset();
}

LOCKSTEP_SEQUENCER_DECL bool core::has_promise_beside(node_id candidate) const noexcept {
  if (promise_.is_to_former_member) return true;
  return std::any_of(peers_.begin(), peers_.end(),
                     [candidate](const peer& each) { return each.has_promise && each.id != candidate; });
}

LOCKSTEP_SEQUENCER_DECL bool core::may_back(node_id candidate) const noexcept {
  return now_ >= promise_.until || !has_promise_beside(candidate);
}

// A refusal would cost the candidate an election timeout, and an early answer would let it claim an epoch in vain.
LOCKSTEP_SEQUENCER_DECL bool core::must_hold(const message& in) const {
  const bool asks = in.type == message_type::claim || (in.type == message_type::election && outranked_by(in));
  return asks && leader() == 0 && !may_back(in.from);
}

LOCKSTEP_SEQUENCER_DECL void core::resume_held() {
  for (peer& each : peers_) {
    if (!each.held || must_hold(*each.held)) continue;
    const message in = *each.held;
    each.held.reset();
    if (in.type == message_type::claim) {
      on_claim(in);
    } else {
      on_election(in);
    }
  }
  conclude_if_all_answered();
}

}  // namespace lockstep::election
