// raft::core: dispatches ticks, messages and lost connections, and lets an idle group go quiet.
//
// Every input starts with begin(), which clears the effects, and ends with done(), which adds a changed hard state and
// the index to apply.
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>

namespace lockstep::raft {

template <core_log Log>
void core<Log>::begin(instant now) {
  now_ = std::max(now_, now);
  effects_.clear();
  refresh_log_end();
}

template <core_log Log>
const effects& core<Log>::done() {
  if (hard_ != stored_hard_) effects_.persist = stored_hard_ = hard_;
  if (refill_target_ && is_refilled()) must_refill_ = 0;
  effects_.apply = applicable();
  return effects_;
}

template <core_log Log>
const effects& core<Log>::tick(instant now) {
  begin(now);
  if (is_quiet()) return done();
  if (as_leader())
    tick_leader();
  else
    tick_election();
  return done();
}

template <core_log Log>
void core<Log>::tick_leader() {
  leading& lead = *as_leader();
  if (lead.pace == leading::pace_t::waking) resume();
  if (!hears_quorum()) return become_follower(hard_.term, 0, "as leader it did not hear from a quorum");
  const bool disk_stalled = lead.disk_waits_since && now_ - *lead.disk_waits_since >= options_.disk_stall_timeout;
  if (disk_stalled) return become_follower(hard_.term, 0, "as leader its disk stalled");
  if (lead.transfer_to != 0 && now_ >= lead.transfer_until) lead.transfer_to = 0;
  if (now_ < lead.heartbeat_due) return;
  if (may_quiesce()) return quiesce();
  broadcast_heartbeat();
}

template <core_log Log>
void core<Log>::tick_election() {
  if (now_ < deadline()) return;
  if (role() == raft::role::follower) follow(0);
  if (!may_campaign()) return reset_election_deadline();
  campaign(campaign_kind::pre_vote);
}

template <core_log Log>
const effects& core<Log>::receive(const message& incoming, instant now) {
  begin(now);
  if (incoming.type != message_type::heartbeat_response) wake();
  if (!accept_term(incoming)) return done();
  switch (incoming.type) {
    case message_type::vote_request: on_vote_request(incoming); break;
    case message_type::vote_response: on_vote_response(incoming); break;
    case message_type::append: on_append(incoming); break;
    case message_type::append_response: on_append_response(incoming); break;
    case message_type::heartbeat: on_heartbeat(incoming); break;
    case message_type::heartbeat_response: on_heartbeat_response(incoming); break;
    case message_type::read_request: on_read_request(incoming); break;
    case message_type::read_response: on_read_response(incoming); break;
    case message_type::timeout_now: on_timeout_now(incoming); break;
    case message_type::snapshot_offer: on_snapshot_offer(incoming); break;
  }
  return done();
}

// Enters the message's term if it is later (paper, 5.1). Returns false if the message must not be handled.
template <core_log Log>
bool core<Log>::accept_term(const message& in) {
  const bool is_vote_request = in.type == message_type::vote_request;
  if (in.term < hard_.term) {
    // The rejection carries the current term to a stale leader or candidate.
    const bool from_leader = in.type == message_type::append || in.type == message_type::heartbeat ||
                             in.type == message_type::snapshot_offer;
    if (from_leader) reject_append(in);
    if (is_vote_request) reject_vote(in);
    return false;
  }
  if (in.term <= hard_.term) return true;
  // A pre-vote names a term that has not begun.
  if (in.pre && (is_vote_request || in.granted)) return true;
  if (is_vote_request && !in.transfer && hears_leader()) return false;  // dissertation, 4.2.3
  become_follower(in.term, 0, "node " + std::to_string(in.from) + " is in a later term");
  return true;
}

template <core_log Log>
const effects& core<Log>::disconnected(node_id other, instant now) {
  begin(now);
  if (peer* const target = find_peer(other)) {
    target->progress.become_probe();
    target->commit_sent = 0;
  }
  if (leader() == other || leader() == 0) acknowledged_ = 0;  // so that a leader's probe is answered
  if (leading* const lead = as_leader()) {
    wake();
    std::erase_if(lead->reads, [other](const pending_read& each) { return each.from == other; });
  } else if (leader() == other) {
    refuse_reads();
    if (is_quiet()) reset_election_deadline();
    std::get<following>(state_).quiet = false;
  }
  return done();
}

template <core_log Log>
const effects& core<Log>::refused_by(node_id other, instant now) {
  begin(now);
  if (as_leader() || leader() != other) return done();
  if (options_.lease_drift > 0) return done();  // this node has promised not to vote for a whole timeout
  follow(0);
  heard_leader_.reset();
  hurries_until_ = now_ + options_.election_timeout;
  hurry();
  return done();
}

template <core_log Log>
void core<Log>::note_transfer(node_id other, instant moment) {
  if (peer* const follower = find_peer(other)) {
    follower->heard = std::max(follower->heard, moment);
  } else if (leader() == other && heard_leader_ && moment > *heard_leader_) {
    election_deadline_ += moment - std::exchange(*heard_leader_, moment);
  }
}

template <core_log Log>
void core<Log>::note_absence(instant length) {
  if (leading* const lead = as_leader()) {
    for (peer& each : lead->peers) each.heard += length;
  } else if (leader() != 0) {
    election_deadline_ += length;
  }
}

template <core_log Log>
message& core<Log>::send(node_id to, message_type type) {
  message& sent = effects_.send.emplace_back();
  sent.type = type;
  sent.from = options_.id;
  sent.to = to;
  sent.term = hard_.term;
  return sent;
}

// --- quiet groups

template <core_log Log>
bool core<Log>::is_quiet() const noexcept {
  if (const leading* const lead = as_leader()) return lead->pace == leading::pace_t::quiet;
  const following* const follower = std::get_if<following>(&state_);
  return follower && follower->quiet;
}

template <core_log Log>
bool core<Log>::may_quiesce() const {
  const leading& lead = *as_leader();
  if (options_.quiesce_after == instant() || now_ - lead.active < options_.quiesce_after) return false;
  if (commit_ != last_index_ || durable_ != last_index_ || !lead.reads.empty() || lead.transfer_to != 0) return false;
  return std::all_of(lead.peers.begin(), lead.peers.end(), [&](const peer& each) {
    if (options_.quiesce_without_silent_members && now_ - each.heard >= options_.election_timeout) return true;
    return each.progress.match() == last_index_ && each.round == lead.round;
  });
}

template <core_log Log>
void core<Log>::quiesce() {
  broadcast_heartbeat();
  for (message& each : effects_.send) each.quiet = each.type == message_type::heartbeat;
  as_leader()->pace = leading::pace_t::quiet;
}

// Ends the quiet state. A follower trusts its leader for one more timeout; a node that doubts the leader wakes it too.
template <core_log Log>
void core<Log>::wake() {
  if (leading* const lead = as_leader()) {
    lead->active = now_;
    if (lead->pace == leading::pace_t::quiet) lead->pace = leading::pace_t::waking;
  } else if (is_quiet()) {
    std::get<following>(state_).quiet = false;
    heard_leader_ = now_;
    reset_election_deadline();
  }
}

// Restarts the heartbeats. This runs in a tick, because some inputs do not carry the current time.
template <core_log Log>
void core<Log>::resume() {
  leading& lead = *as_leader();
  lead.pace = leading::pace_t::beating;
  lead.active = now_;
  if (lead.disk_waits_since) lead.disk_waits_since = now_;
  for (peer& each : lead.peers) each.heard = now_;
  broadcast_heartbeat();
}

}  // namespace lockstep::raft
