// election::core: the changes of role, and the messages that cause them.
//
// A successful campaign runs through campaign(), on_election(), on_answer() and conclude(). With the gate it continues
// through on_claim() and on_consent(). It ends in become_leader().
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/election/core.hpp"

namespace lockstep::election {

// --- roles

LOCKSTEP_SEQUENCER_DECL void core::probe_for_leader(const std::string& why) {
  wait_for(0, why);
  announce();
}

LOCKSTEP_SEQUENCER_DECL void core::wait_for(node_id node, const std::string& why) {
  record_change(why);
  ++round_;
  overdue_.reset();
  waiting& wait = state_.emplace<waiting>();
  wait.asked = true;
  wait.for_node = node;
  wait.until = jittered_deadline(options_.election_timeout);
}

LOCKSTEP_SEQUENCER_DECL void core::campaign(const std::string& why) {
  if (!may_campaign()) return probe_for_leader(why);
  record_change(why);
  ++round_;
  report(event::what::election_begun, options_.id, next_epoch());
  state_.emplace<campaigning>().until = jittered_deadline(options_.answer_timeout);
  announce();
  conclude_if_all_answered();
}

LOCKSTEP_SEQUENCER_DECL void core::conclude_if_all_answered() {
  const campaigning* const candidate = std::get_if<campaigning>(&state_);
  if (!candidate || candidate->claims) return;
  const bool all = std::all_of(peers_.begin(), peers_.end(), [&](const peer& each) {
    return !each.reachable || candidate->agreeing.contains(each.id);
  });
  if (all) conclude();
}

// Ends the round of answers, in which no node has objected. Leads at once, or claims an epoch if there is a gate.
LOCKSTEP_SEQUENCER_DECL void core::conclude() {
  campaigning& candidate = std::get<campaigning>(state_);
  if (!options_.majority_gate) {
    enter_epoch(next_epoch(), options_.id);
    return become_leader();
  }
  candidate.agreeing.insert(options_.id);
  // Do not begin an epoch that cannot be won: when this node reconnects, its later epoch would depose the leader.
  if (!is_majority(candidate.agreeing)) return abandon_campaign("a majority did not answer it");
  if (!may_back(options_.id)) {
    candidate.until = promise_.until;
    return;
  }
  enter_epoch(next_epoch(), options_.id);
  candidate.claims = true;
  candidate.claimed_at = now_;
  candidate.until = jittered_deadline(options_.answer_timeout);
  candidate.agreeing = {options_.id};
  announce();
  if (is_majority(candidate.agreeing)) become_leader();
}

// The node yields to higher nodes again. Otherwise all nodes could keep competing for the same epochs.
LOCKSTEP_SEQUENCER_DECL void core::abandon_campaign(const std::string& why) {
  passed_over_.clear();
  campaigning abandoned = std::move(std::get<campaigning>(state_));
  wait_for(0, why);
  overdue_ = std::move(abandoned);
}

// Any other reason to wait has cleared `overdue_`. So has a probe, because it releases the others from their promises.
LOCKSTEP_SEQUENCER_DECL void core::resume_campaign() {
  if (!overdue_ || !std::holds_alternative<waiting>(state_) || !may_campaign()) return;
  state_ = *std::exchange(overdue_, std::nullopt);
  --round_;
}

LOCKSTEP_SEQUENCER_DECL void core::become_leader() {
  record_change(options_.majority_gate ? "a majority agreed to it" : "no higher node answered it");
  const instant confirmed = options_.leases ? std::get<campaigning>(state_).claimed_at : now_;
  state_.emplace<leading>().heartbeat_due = now_ + options_.heartbeat_interval;
  passed_over_.clear();
  for (peer& each : peers_) each.heard = confirmed;
  report(event::what::became_leader, options_.id, hard_.epoch);
  announce();
}

LOCKSTEP_SEQUENCER_DECL void core::become_follower(const message& in) {
  const bool is_new_epoch = in.epoch > hard_.epoch;
  if (!is_new_epoch && leader() == in.from) return;
  if (leads()) report(event::what::stepped_down, options_.id, hard_.epoch);
  if (is_new_epoch) enter_epoch(in.epoch, in.from);
  passed_over_.clear();
  state_ = following{in.from};
  record_change("node " + std::to_string(in.from) + " leads");
  report(event::what::leader_known, in.from, hard_.epoch);
}

LOCKSTEP_SEQUENCER_DECL void core::step_down(const std::string& why) {
  report(event::what::stepped_down, options_.id, hard_.epoch);
  probe_for_leader(why);
}

LOCKSTEP_SEQUENCER_DECL void core::on_unreachable(node_id other, const std::string& why) {
  peer* const lost = find_peer(other);
  if (!lost) return;
  const bool was_reachable = std::exchange(lost->reachable, false);
  const waiting* const wait = std::get_if<waiting>(&state_);
  if (leader() == other) {
    report(event::what::leader_lost, other, hard_.epoch);
    campaign(why);
  } else if (wait && wait->for_node == other && was_reachable) {
    campaign(why);
  } else {
    conclude_if_all_answered();
  }
}

LOCKSTEP_SEQUENCER_DECL void core::enter_epoch(epoch_t epoch, node_id agreed) {
  assert(epoch > hard_.epoch || (epoch == hard_.epoch && (hard_.agreed == 0 || hard_.agreed == agreed)));
  hard_ = {epoch, agreed};
}

// --- messages

LOCKSTEP_SEQUENCER_DECL void core::on_probe(const message& in) {
  if (leads()) {
    send(in.from, message_type::coordinator);
    return;
  }
  const bool was_leader = leader() == in.from;
  if (was_leader && in.epoch < hard_.epoch) return;  // sent before it became leader
  answer(in);
  if (!was_leader) return;
  report(event::what::leader_lost, in.from, hard_.epoch);
  campaign("its leader asks who leads");
}

LOCKSTEP_SEQUENCER_DECL void core::on_election(const message& in) {
  if (leads()) {
    send(in.from, message_type::coordinator);
    return;
  }
  const bool was_leader = leader() == in.from;
  if (was_leader && in.epoch < hard_.epoch) return;  // sent before it became leader
  answer(in);
  if (was_leader) {
    report(event::what::leader_lost, in.from, hard_.epoch);
    wait_for(outranked_by(in) ? in.from : 0, "its leader holds an election");
  }
  if (std::holds_alternative<following>(state_)) return;
  const waiting* const wait = std::get_if<waiting>(&state_);
  const bool is_undecided = wait && wait->for_node == 0;
  if (outranked_by(in)) {
    overdue_.reset();
    // The higher node answers no campaign while it stores its epoch, so none may begin now.
    if ((is_undecided || std::holds_alternative<campaigning>(state_)) && !passed_over_.contains(in.from)) {
      wait_for(in.from, "node " + std::to_string(in.from) + ", which is higher, holds an election");
    }
  } else if (is_undecided && may_campaign()) {
    campaign("node " + std::to_string(in.from) + ", which is lower, holds an election");
  }
}

LOCKSTEP_SEQUENCER_DECL void core::on_answer(const message& in) {
  if (overdue_ && !overdue_->claims && in.round + 1 == round_) resume_campaign();
  if (in.round != round_) return;
  const std::string name = "node " + std::to_string(in.from);
  const node_id heard = in.leader == options_.id ? 0 : in.leader;
  if (waiting* const wait = std::get_if<waiting>(&state_)) {
    if (heard != 0) {
      wait->until = jittered_deadline(options_.election_timeout);
      return;
    }
    wait->leaderless.insert(in.from);
    const auto answered = [&](const peer& each) { return wait->leaderless.contains(each.id); };
    if (std::all_of(peers_.begin(), peers_.end(), answered)) campaign("no node hears a leader");
  } else if (campaigning* const candidate = std::get_if<campaigning>(&state_); candidate && !candidate->claims) {
    if (heard != 0) return wait_for(0, name + " hears node " + std::to_string(heard) + " lead");
    const bool gives_way = outranked_by(in) && !passed_over_.contains(in.from);
    if (gives_way) return wait_for(in.from, name + " is higher and alive");
    candidate->agreeing.insert(in.from);
    conclude_if_all_answered();
  }
}

LOCKSTEP_SEQUENCER_DECL void core::on_claim(const message& in) {
  const node_id heard = leader();
  if (heard == in.from && in.epoch <= hard_.epoch) return;  // it has won meanwhile
  const bool has_agreed = hard_.agreed != 0 && hard_.agreed != in.from;
  const bool is_free = in.epoch > hard_.epoch || (in.epoch == hard_.epoch && !has_agreed);
  const bool has_other_leader = heard != 0 && heard != in.from;
  const bool granted = is_free && !has_other_leader;
  if (granted) {
    if (heard != 0) report(event::what::leader_lost, heard, hard_.epoch);
    enter_epoch(in.epoch, in.from);
    promise_to(in.from);
    wait_for(in.from, "it agreed to node " + std::to_string(in.from));
  }
  send(in.from, message_type::consent).granted = granted;
}

LOCKSTEP_SEQUENCER_DECL void core::on_consent(const message& in) {
  if (overdue_ && overdue_->claims && in.granted && in.epoch == hard_.epoch) resume_campaign();
  campaigning* const candidate = std::get_if<campaigning>(&state_);
  if (!candidate || !candidate->claims || !in.granted || in.epoch != hard_.epoch) return;
  if (options_.leases && now_ >= candidate->claimed_at + lease_length()) return;
  candidate->agreeing.insert(in.from);
  if (is_majority(candidate->agreeing)) become_leader();
}

// Handles coordinator and heartbeat. The reply carries the current epoch to a stale leader.
LOCKSTEP_SEQUENCER_DECL void core::on_leader_message(const message& in) {
  bool is_followed = in.epoch >= hard_.epoch;
  const node_id known = leader();
  if (in.epoch == hard_.epoch && options_.majority_gate) {
    is_followed = known == 0 || known == in.from;
    if (!is_followed && !options_.outlasts_lost_consents) {
      effects_.broken = "nodes " + std::to_string(known) + " and " + std::to_string(in.from) + " both lead epoch " +
                        std::to_string(hard_.epoch);
      return;
    }
  } else if (in.epoch == hard_.epoch) {
    // A node follows only one leader in an epoch. The second leader learns of the first from the reply, and campaigns
    // again. If the first still leads, it learns of the second when it answers.
    if (hard_.agreed == 0) hard_.agreed = in.from;
    is_followed = hard_.agreed == in.from;
  }
  if (is_followed) {
    become_follower(in);
    promise_to(in.from);
  }
  message& reply = send(in.from, message_type::heartbeat_reply);
  reply.round = in.round;
  reply.leader = in.epoch == reply.epoch && !is_followed && !options_.majority_gate ? hard_.agreed : leader();
}

LOCKSTEP_SEQUENCER_DECL void core::on_heartbeat_reply(const message& in) {
  if (!leads() || in.epoch < hard_.epoch) return;
  if (in.epoch > hard_.epoch) {
    step_down("node " + std::to_string(in.from) + " is in epoch " + std::to_string(in.epoch));
  } else if (in.leader == options_.id) {
    instant& heard = find_peer(in.from)->heard;
    heard = std::max(heard, confirmed_at(in));
  } else {
    report(event::what::stepped_down, options_.id, hard_.epoch);
    campaign("node " + std::to_string(in.leader) + " has led the same epoch");
  }
}

// Sends `other` the message that this node broadcasts in its current role.
LOCKSTEP_SEQUENCER_DECL void core::announce_to(node_id other) {
  if (leads()) {
    send(other, message_type::coordinator);
  } else if (const campaigning* const candidate = std::get_if<campaigning>(&state_)) {
    send(other, candidate->claims ? message_type::claim : message_type::election);
  } else if (const waiting* const wait = std::get_if<waiting>(&state_); wait && wait->asked) {
    overdue_.reset();
    send(other, message_type::probe);
  }
}

LOCKSTEP_SEQUENCER_DECL void core::announce() {
  for (const peer& each : peers_) announce_to(each.id);
}

LOCKSTEP_SEQUENCER_DECL message& core::send(node_id to, message_type type) {
  message& sent = effects_.send.emplace_back();
  sent.type = type;
  sent.from = options_.id;
  sent.to = to;
  sent.epoch = hard_.epoch;
  if (type == message_type::election || type == message_type::answer) {
    sent.priority = priority();
  }
  if (type == message_type::election || type == message_type::probe) sent.round = round_;
  if (options_.leases && (type == message_type::coordinator || type == message_type::heartbeat)) {
    sent.round = static_cast<std::uint64_t>(now_.count());
  }
  return sent;
}

LOCKSTEP_SEQUENCER_DECL void core::answer(const message& in) {
  message& sent = send(in.from, message_type::answer);
  sent.round = in.round;
  sent.leader = leader() == in.from ? 0 : leader();
}

}  // namespace lockstep::election
