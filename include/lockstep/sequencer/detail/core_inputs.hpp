// sequencer::core: dispatches the election's results, ticks and messages.
//
// Every input starts with begin(), which clears the effects. It ends with done(), which finishes a takeover and
// delivers messages if the input has made that possible.
#pragma once

#include "lockstep/sequencer/core.hpp"

#include <cassert>

namespace lockstep::sequencer {

template <core_log Log>
void core<Log>::begin(instant now) {
  now_ = std::max(now_, now);
  effects_.clear();
  if (role() == role::retired) return;
  last_ = log_.last();
  durable_ = std::min(position(log_.acked()).index, last_.index);
  assert(undelivered_.size() == last_.index - delivered_ && "an append that the log refuses ends the core");
}

template <core_log Log>
const effects& core<Log>::done() {
  if (role() == role::retired) {
    // These effects may depend on truncated records.
    effects_.send.clear();
    effects_.append.clear();
  } else {
    if (as_taking_over()) try_finish_takeover();
    if (as_leader()) update_bound();
    if (hard_.lost || was_acknowledged_alone_) end_refill();
    if (!is_paced_) deliver(deliverable());
  }
  if (hard_ != stored_hard_) effects_.persist = stored_hard_ = hard_;
  return effects_;
}

template <core_log Log>
bool core<Log>::refuses(epoch_t epoch, node_id leader) const {
  return epoch < hard_.epoch || (epoch == hard_.epoch && hard_.leader != 0 && leader != hard_.leader);
}

template <core_log Log>
const effects& core<Log>::lead(epoch_t epoch, instant now, std::uint64_t wall_ns, error_code& ec) {
  begin(now);
  // A node never leads an epoch twice: a restart may have lost records of that epoch that other nodes still have.
  const bool has_led = epoch == hard_.epoch && (hard_.accepted == epoch || as_taking_over());
  const bool is_late = has_led || last_.epoch >= epoch || refuses(epoch, options_.id);
  ec = {};
  if (role() == role::retired) {
    ec = errc::closed;
  } else if (is_late || epoch > max_epoch) {
    ec = errc::stale_epoch;
  } else {
    enter_epoch(epoch, options_.id);
    wall_ns_ = wall_ns;
    wall_at_ = now_;
    begin_takeover();
  }
  return done();
}

template <core_log Log>
const effects& core<Log>::follow(node_id leader, epoch_t epoch, instant now, error_code& ec) {
  begin(now);
  ec = {};
  if (role() == role::retired) {
    ec = errc::closed;
  } else if (leader == 0) {
    // As after a restart, the epoch stays assigned to this node, which no longer leads it.
    if (role() != role::follower && epoch >= hard_.epoch) become_follower(0);
  } else if (leader == options_.id || !options_.members.contains(leader)) {
    ec = errc::wrong_node;
  } else if (refuses(epoch, leader) || epoch > max_epoch) {
    ec = errc::stale_epoch;
  } else if (leader != hard_.leader || epoch != hard_.epoch) {
    enter_epoch(epoch, leader);
  }
  return done();
}

template <core_log Log>
const effects& core<Log>::tick(instant now) {
  begin(now);
  if (role() == role::retired) return done();
  if (leading* const lead = as_leader(); lead && now_ >= lead->heartbeat_due) {
    lead->heartbeat_due = now_ + options_.heartbeat_interval;
    for (const typename leading::peer& each : lead->peers) {
      if (now_ - each.heard > 2 * options_.heartbeat_interval) remind(each);
    }
    broadcast(last_, last_.index, ack_policy::always);
  }
  if (as_taking_over()) tick_takeover();
  if (comparison_.fetch_due && now_ >= *comparison_.fetch_due) {
    comparison_.fetches.clear();
    fetch_missing();
  }
  return done();
}

template <core_log Log>
void core<Log>::note_transfer(node_id other, instant moment) {
  if (leading* const lead = as_leader()) {
    for (typename leading::peer& each : lead->peers) {
      if (each.id == other) each.heard = std::max(each.heard, moment);
    }
  }
  if (taking_over* const takeover = as_taking_over(); takeover && (other == source() || awaited().contains(other))) {
    takeover->until = std::max(takeover->until, moment + options_.takeover_limit);
  }
  if (other == source()) comparison_.postpone_fetches(moment + options_.fetch_retry);
}

template <core_log Log>
const effects& core<Log>::receive(const message& incoming, instant now) {
  begin(now);
  if (role() == role::retired || incoming.from == options_.id || !options_.members.contains(incoming.from))
    return done();
  if (incoming.type == message_type::ack) on_reminder(incoming);
  const bool is_valid_in_any_epoch = incoming.type == message_type::submit || incoming.type == message_type::submitted;
  if (!is_valid_in_any_epoch && !accept_sender_epoch(incoming)) return done();
  switch (incoming.type) {
    case message_type::takeover: on_takeover(incoming); break;
    case message_type::takeover_answer: on_takeover_answer(incoming); break;
    case message_type::records: on_records(incoming); break;
    case message_type::fetch: on_fetch(incoming); break;
    case message_type::compacted:
      if (incoming.from == source()) on_compacted();
      break;
    case message_type::ack: on_ack(incoming); break;
    case message_type::refused: break;  // only its epoch matters
    case message_type::submit: on_forwarded(incoming); break;
    case message_type::submitted: on_submitted(incoming); break;
  }
  return done();
}

// Follows a new leader that the message reveals, or refuses a stale one. Returns whether the epochs are now equal.
template <core_log Log>
bool core<Log>::accept_sender_epoch(const message& in) {
  const bool from_leader = in.type == message_type::takeover || in.type == message_type::records;
  const bool is_new = in.epoch > hard_.epoch || (in.epoch == hard_.epoch && hard_.leader == 0 && in.epoch != 0);
  if (is_new && in.epoch <= max_epoch) {
    if (from_leader) enter_epoch(in.epoch, in.from);
    if (in.type == message_type::refused && in.leader != options_.id) enter_epoch(in.epoch, in.leader);
  }
  const bool is_stale = in.epoch < hard_.epoch && (from_leader || in.type == message_type::fetch);
  if (is_stale) send(in.from, message_type::refused).leader = hard_.leader;
  return in.epoch == hard_.epoch;
}

template <core_log Log>
message& core<Log>::send(node_id to, message_type type) {
  message& made = effects_.send.emplace_back();
  made.type = type;
  made.from = options_.id;
  made.to = to;
  made.epoch = hard_.epoch;
  return made;
}

// --- roles

template <core_log Log>
void core<Log>::enter_epoch(epoch_t epoch, node_id leader) {
  hard_.epoch = epoch;
  hard_.leader = leader;
  become_follower(leader);
}

template <core_log Log>
void core<Log>::become_follower(node_id leader) {
  state_ = following{leader};
  bound_ = delivered_;
  acked_ = 0;
  refill_target_.reset();
  senders_.forget_pending();
  restart_comparison();
}

template <core_log Log>
void core<Log>::retire() {
  state_ = retired{};
  held_.clear();
}

}  // namespace lockstep::sequencer
