// membership::core: the requests to join and to leave, and their answers.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/membership/core.hpp"

namespace lockstep::membership {

// --- joining

LOCKSTEP_SEQUENCER_DECL void core::ask_to_join() {
  std::vector<address> targets = options_.seeds;
  targets.push_back(leader_at_);
  if (const member* const leader = find(leader_)) targets.push_back(leader->where);
  const bool is_alone = std::all_of(targets.begin(), targets.end(), [this](const address& each) {
    return each == address() || each == options_.self.where;
  });
  if (is_alone && std::holds_alternative<joining>(state_)) return become_member();
  for (auto at = targets.begin(); at != targets.end(); ++at) {
    if (*at != address() && *at != options_.self.where && std::find(targets.begin(), at, *at) == at) {
      send(*at, message_type::join);
    }
  }
  const instant ask_due = now_ + backoff_.next(splitmix64(random_state_));
  if (std::holds_alternative<joined>(state_)) {
    state_ = joined{ask_due};
  } else {
    state_ = joining{ask_due};
  }
}

LOCKSTEP_SEQUENCER_DECL bool core::is_id_taken(const member& other) const {
  if (other.id == options_.self.id) return other.life != options_.self.life;
  const member* const known = find(other.id);
  if (!known || known->life == other.life) return false;
  return known->where != other.where || !options_.is_replaceable || !options_.is_replaceable(*known);
}

LOCKSTEP_SEQUENCER_DECL void core::on_join(const message& in) {
  if (is_id_taken(in.from)) return refuse(in.from, refusal::duplicate_node);
  const member* const known = find(in.from.id);
  // A restarted member is accepted even while there is no leader.
  const bool is_known = known && *known == in.from;
  const bool accepts = leads() || (leader_ == 0 && (list_epoch_ == 0 || is_known));
  if (in.from.id == options_.self.id || std::holds_alternative<leaving>(state_)) return;
  if (accepts && !is_known) {
    put(in.from);
    publish_change();
  }
  message& answer = send_list(in.from.where, message_type::join_ack);
  answer.joined = accepts;
  answer.life = in.from.life;
  // After a long time alone, the next round of requests would come too late for the first election.
  if (accepts && !is_known && std::holds_alternative<joining>(state_)) send(in.from.where, message_type::join);
}

LOCKSTEP_SEQUENCER_DECL void core::on_join_ack(const message& in) {
  const bool is_in = std::holds_alternative<joined>(state_);
  if (!std::holds_alternative<joining>(state_) && !(is_in && !has_leaders_list())) return;
  if (in.joined) {
    adopt_list(in);
    if (!is_in || has_leaders_list()) become_member();
    return;
  }
  const auto leader =
      std::find_if(in.members.begin(), in.members.end(), [&in](const member& each) { return each.id == in.leader; });
  if (leader == in.members.end() || leader->where == leader_at_) return;
  leader_at_ = leader->where;
  send(leader_at_, message_type::join);
}

LOCKSTEP_SEQUENCER_DECL void core::become_member() {
  backoff_.reset();
  effects_.joined = !std::holds_alternative<joined>(state_);
  if (has_leaders_list() || members_.size() == 1) {
    state_ = joined{};
  } else {
    state_ = joined{now_ + backoff_.next(splitmix64(random_state_))};
  }
}

// --- refusals

// Admission must be mutual. Otherwise the two nodes would have different lists and elect separate leaders.
LOCKSTEP_SEQUENCER_DECL void core::on_not_admitted(const message& in) {
  if (in.type == message_type::join) refuse(in.from, refusal::not_admitted);
  if (in.type == message_type::join_ack && std::holds_alternative<joining>(state_)) {
    on_refused(refusal::not_admitted, in.from);
  }
}

// not_admitted is final only when all seeds agree, so that one misconfigured seed cannot keep a node out.
LOCKSTEP_SEQUENCER_DECL void core::on_refused(refusal why, const member& by) {
  refused_by_.insert(by.id);
  const auto others =
      static_cast<std::size_t>(std::count_if(options_.seeds.begin(), options_.seeds.end(),
                                             [this](const address& each) { return each != options_.self.where; }));
  if (why == refusal::not_admitted && refused_by_.size() < others) return;
  effects_.refused = refused_join{why, by};
  state_ = refused{};
}

LOCKSTEP_SEQUENCER_DECL void core::refuse(const member& other, refusal why) {
  message& answer = send(other.where, message_type::refused);
  answer.why = why;
  answer.life = other.life;
}

// --- leaving

// A leader needs no confirmation: it sends its followers a list without itself.
LOCKSTEP_SEQUENCER_DECL void core::ask_to_leave() {
  leaving& departure = std::get<leaving>(state_);
  const member* const leader = find(leader_);
  const bool is_alone = members_.size() == 1;
  if (leads() || is_alone || ++departure.rounds > options_.leave_rounds) {
    const std::vector<member> others = std::exchange(members_, {options_.self});
    ++version_;
    for (const member& each : others) {
      if (!leads() || each.id == options_.self.id) continue;
      message& list = send_list(each.where, message_type::members);
      list.members = others;
      std::erase_if(list.members, [this](const member& one) { return one.id == options_.self.id; });
    }
    state_ = left{};
    effects_.left = true;
    return;
  }
  for (const member& each : members_) {
    if (each.id != options_.self.id && (!leader || each.id == leader->id)) send(each.where, message_type::leave);
  }
  departure.ask_due = now_ + backoff_.next(splitmix64(random_state_));
}

LOCKSTEP_SEQUENCER_DECL void core::on_leave(const message& in) {
  const member* const known = find(in.from.id);
  const bool is_member = known && known->life == in.from.life && in.from.id != options_.self.id;
  // The leader answers. While there is none, every member does.
  if (!leads() && leader_ != 0) return;
  if (is_member) {
    drop(in.from.id);
    publish_change();
  }
  send(in.from.where, message_type::leave_ack).life = in.from.life;
}

}  // namespace lockstep::membership
