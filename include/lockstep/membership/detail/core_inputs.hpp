// membership::core: construction, the dispatch of inputs, accessors and invariants.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/membership/core.hpp"

namespace lockstep::membership {

LOCKSTEP_SEQUENCER_DECL core::core(core_options options, instant now)
    : options_(std::move(options)),
      state_(joining{now}),
      members_{options_.self},
      backoff_(options_.first_wait, options_.longest_wait),
      now_(now),
      random_state_(options_.seed) {}

LOCKSTEP_SEQUENCER_DECL void core::begin(instant now) {
  now_ = std::max(now_, now);
  effects_.clear();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::tick(instant now) {
  begin(now);
  const joining* const asks = std::get_if<joining>(&state_);
  const joined* const is_in = std::get_if<joined>(&state_);
  if (asks ? now_ >= asks->ask_due : is_in && now_ >= is_in->ask_due) ask_to_join();
  if (const leaving* const departure = std::get_if<leaving>(&state_); departure && now_ >= departure->ask_due)
    ask_to_leave();
  if (std::holds_alternative<joined>(state_) && leads() && now_ >= announce_due_) announce();
  return effects_;
}

LOCKSTEP_SEQUENCER_DECL const effects& core::receive(const message& incoming, instant now) {
  begin(now);
  if (is_over()) return effects_;
  if (incoming.cluster != options_.cluster) {
    if (incoming.type == message_type::join) refuse(incoming.from, refusal::wrong_cluster);
    // A wrong_cluster refusal necessarily comes from another cluster.
    if (incoming.type != message_type::refused) return effects_;
  }
  const bool is_answer = incoming.type == message_type::join_ack || incoming.type == message_type::refused ||
                         incoming.type == message_type::leave_ack;
  if (is_answer && incoming.life != options_.self.life) return effects_;
  if (incoming.type != message_type::refused && !admits(incoming.from)) {
    on_not_admitted(incoming);
    return effects_;
  }
  switch (incoming.type) {
    case message_type::join: on_join(incoming); break;
    case message_type::join_ack: on_join_ack(incoming); break;
    case message_type::refused:
      if (std::holds_alternative<joining>(state_)) on_refused(incoming.why, incoming.from);
      break;
    case message_type::leave: on_leave(incoming); break;
    case message_type::leave_ack:
      if (!std::holds_alternative<leaving>(state_)) break;
      state_ = left{};
      effects_.left = true;
      break;
    case message_type::members: on_members(incoming); break;
  }
  return effects_;
}

LOCKSTEP_SEQUENCER_DECL const effects& core::lead_by(node_id leader, epoch_t epoch, instant now) {
  begin(now);
  if (is_over() || epoch < epoch_) return effects_;
  const bool is_new = leader != leader_ || epoch != epoch_;
  leader_ = leader;
  epoch_ = epoch;
  if (leads() && std::holds_alternative<joining>(state_)) become_member();
  if (is_new && leads()) publish_change();
  if (!is_new || !std::holds_alternative<joined>(state_)) return effects_;
  backoff_.reset();
  if (has_leaders_list()) {
    state_ = joined{};
  } else {
    state_ = joined{now_ + backoff_.next(splitmix64(random_state_))};
  }
  return effects_;
}

LOCKSTEP_SEQUENCER_DECL const effects& core::leave(instant now) {
  begin(now);
  if (is_over() || std::holds_alternative<leaving>(state_)) return effects_;
  backoff_.reset();
  state_ = leaving{now_};
  ask_to_leave();
  return effects_;
}

LOCKSTEP_SEQUENCER_DECL const effects& core::remove(node_id id, instant now, error_code& ec) {
  begin(now);
  ec = {};
  if (!leads() || is_over()) {
    ec = errc::not_leader;
  } else if (id == options_.self.id || !find(id)) {
    ec = errc::wrong_node;
  } else {
    drop(id);
    publish_change();
  }
  return effects_;
}

LOCKSTEP_SEQUENCER_DECL message& core::send(const address& to, message_type type) {
  message& made = effects_.send.emplace_back();
  made.type = type;
  made.cluster = options_.cluster;
  made.from = options_.self;
  made.to = to;
  return made;
}

// --- accessors

LOCKSTEP_SEQUENCER_DECL const member* core::find(node_id id) const noexcept {
  const auto at = std::lower_bound(members_.begin(), members_.end(), id,
                                   [](const member& each, node_id one) { return each.id < one; });
  return at != members_.end() && at->id == id ? &*at : nullptr;
}

LOCKSTEP_SEQUENCER_DECL instant core::deadline() const noexcept {
  if (const joining* const asks = std::get_if<joining>(&state_)) return asks->ask_due;
  if (const leaving* const departure = std::get_if<leaving>(&state_)) return departure->ask_due;
  const joined* const is_in = std::get_if<joined>(&state_);
  if (!is_in) return instant::max();
  return leads() ? std::min(is_in->ask_due, announce_due_) : is_in->ask_due;
}

LOCKSTEP_SEQUENCER_DECL std::string core::broken_rule() const {
  for (std::size_t i = 1; i < members_.size(); ++i) {
    if (members_[i].id <= members_[i - 1].id) return "two members have one id, or they are out of order";
  }
  const member* const self = find(options_.self.id);
  if (!self || *self != options_.self) return "a node is missing from its own list";
  if (list_epoch_ > epoch_) return "the list's epoch is later than the node's";
  return {};
}

}  // namespace lockstep::membership
