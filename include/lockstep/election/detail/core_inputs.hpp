// election::core: construction, the dispatch of inputs, accessors and invariants.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/election/core.hpp"

namespace lockstep::election {

LOCKSTEP_SEQUENCER_DECL core::core(const core_options& options, quorums::majority members, hard_state stored,
                                   instant now)
    : options_(options),
      members_(std::move(members)),
      hard_(stored),
      stored_hard_(stored),
      now_(now),
      random_state_(options.seed) {
  round_ = splitmix64(random_state_);  // so that a late answer to an earlier incarnation matches no request
  state_.emplace<waiting>().until = now;
  set_peers(now);
  promise_.until = now + options.election_timeout;
  for (peer& each : peers_) each.has_promise = options.leases;
}

// --- inputs

LOCKSTEP_SEQUENCER_DECL void core::begin(instant now) {
  now_ = std::max(now_, now);
  effects_.clear();
  // No input may renew a lease that has ended: the program may have stopped its job, and would hear of no change.
  if (options_.leases && leads() && !hears_majority()) step_down("as leader it did not hear from a majority");
}

LOCKSTEP_SEQUENCER_DECL const effects& core::done() {
  if (options_.leases) resume_held();
  if (leader() != 0) has_resigned_ = false;
  if (hard_ != stored_hard_) effects_.persist = stored_hard_ = hard_;
  return effects_;
}

LOCKSTEP_SEQUENCER_DECL const effects& core::tick(instant now) {
  begin(now);
  if (leading* const lead = std::get_if<leading>(&state_)) {
    if (options_.majority_gate && !hears_majority()) {
      step_down("as leader it did not hear from a majority");
    } else if (now_ >= lead->heartbeat_due) {
      lead->heartbeat_due = now_ + options_.heartbeat_interval;
      for (const peer& each : peers_) send(each.id, message_type::heartbeat);
    }
  } else if (const waiting* const wait = std::get_if<waiting>(&state_)) {
    if (now_ < wait->until) return done();
    if (!wait->asked || !may_campaign()) {
      probe_for_leader("it asks who leads");
    } else {
      if (wait->for_node != 0) passed_over_.insert(wait->for_node);
      campaign("it did not hear from a leader");
    }
  } else if (const campaigning* const candidate = std::get_if<campaigning>(&state_)) {
    if (now_ < candidate->until) return done();
    if (candidate->claims)
      abandon_campaign("a majority did not agree to it in time");
    else
      conclude();
  }
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::receive(const message& incoming, instant now) {
  begin(now);
  if (incoming.epoch >= max_epoch) return done();  // a correct node never gets that far
  peer* const from = find_peer(incoming.from);
  if (!from) {
    if (incoming.type == message_type::probe) on_probe(incoming);
    return done();
  }
  from->reachable = true;
  seen_ = std::max(seen_, incoming.epoch);
  note_resignation(*from, incoming);
  if (must_hold(incoming)) {
    from->held = incoming;
    return done();
  }
  switch (incoming.type) {
    case message_type::probe: on_probe(incoming); break;
    case message_type::election: on_election(incoming); break;
    case message_type::answer: on_answer(incoming); break;
    case message_type::claim: on_claim(incoming); break;
    case message_type::consent: on_consent(incoming); break;
    case message_type::coordinator:
    case message_type::heartbeat: on_leader_message(incoming); break;
    case message_type::heartbeat_reply: on_heartbeat_reply(incoming); break;
  }
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::suspect(node_id other, std::string_view reason, instant now) {
  begin(now);
  on_unreachable(other, "node " + std::to_string(other) + " is suspected: " + std::string(reason));
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::connected(node_id other, instant now) {
  begin(now);
  if (peer* const found = find_peer(other)) {
    found->reachable = true;
    announce_to(other);
  }
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::disconnected(node_id other, instant now) {
  begin(now);
  if (peer* const ended = find_peer(other)) {
    ended->has_promise = false;
    ended->held.reset();
  }
  on_unreachable(other, "the connection with node " + std::to_string(other) + " is lost");
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::change_members(quorums::majority members, instant now) {
  begin(now);
  // A new member has promised nothing, and a removed one may still count on this node.
  const instant confirmed = lease_end() == instant::max() ? now_ : lease_end() - lease_length();
  for (const peer& each : peers_) promise_.is_to_former_member |= each.has_promise && !members.contains(each.id);
  const quorums::majority before = std::exchange(members_, std::move(members));
  set_peers(confirmed);
  const bool is_member = members_.contains(options_.id);
  const node_id followed = leads() ? 0 : leader();
  if (followed != 0 && !members_.contains(followed)) {
    report(event::what::leader_lost, followed, hard_.epoch);
    probe_for_leader("its leader is no longer a member");
  } else if (leads() && !is_member) {
    step_down("it is no longer a member");
  } else if (std::holds_alternative<campaigning>(state_) && !is_member) {
    probe_for_leader("it is no longer a member");
  } else {
    for (const peer& each : peers_) {
      if (!before.contains(each.id)) announce_to(each.id);
    }
    conclude_if_all_answered();
  }
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::hear_of_epoch(epoch_t epoch, instant now) {
  begin(now);
  if (epoch >= max_epoch) return done();
  seen_ = std::max(seen_, epoch);
  if (leads() && epoch > hard_.epoch) step_down("epoch " + std::to_string(epoch) + " was begun elsewhere");
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::end_epoch(epoch_t epoch, instant now) {
  begin(now);
  if (epoch < hard_.epoch || epoch >= max_epoch) return done();
  if (leader() != 0) report(leads() ? event::what::stepped_down : event::what::leader_lost, leader(), hard_.epoch);
  enter_epoch(epoch + 1, 0);
  probe_for_leader("it cannot go on in epoch " + std::to_string(epoch));
  return done();
}

LOCKSTEP_SEQUENCER_DECL const effects& core::resign(epoch_t epoch, instant now) {
  begin(now);
  if (!leads() || epoch != hard_.epoch) return done();
  has_resigned_ = true;
  step_down("it resigns");
  return done();
}

// --- accessors

LOCKSTEP_SEQUENCER_DECL election::role core::role() const noexcept {
  if (leads()) return role::leader;
  if (std::holds_alternative<following>(state_)) return role::follower;
  return std::holds_alternative<campaigning>(state_) ? role::candidate : role::joining;
}

LOCKSTEP_SEQUENCER_DECL node_id core::leader() const noexcept {
  if (leads()) return options_.id;
  const following* const follower = std::get_if<following>(&state_);
  return follower ? follower->leader : 0;
}

LOCKSTEP_SEQUENCER_DECL instant core::deadline() const noexcept {
  const instant free_at = is_bound_at(now_) ? promise_.until : instant::max();
  if (const waiting* const wait = std::get_if<waiting>(&state_)) return std::min(wait->until, free_at);
  if (const campaigning* const candidate = std::get_if<campaigning>(&state_))
    return std::min(candidate->until, free_at);
  if (const leading* const lead = std::get_if<leading>(&state_)) return std::min(lead->heartbeat_due, steps_down_at());
  return instant::max();
}

LOCKSTEP_SEQUENCER_DECL core_status core::status() const {
  core_status result;
  result.id = options_.id;
  result.role = role();
  result.leader = leader();
  result.epoch = hard_.epoch;
  result.members = members_;
  result.last_change = last_change_;
  for (const peer& each : peers_) {
    result.peers.push_back({each.id, each.reachable, leads() && now_ - each.heard < options_.election_timeout});
  }
  return result;
}

LOCKSTEP_SEQUENCER_DECL std::string core::broken_rule() const {
  if (hard_ != stored_hard_) return "a change of its hard state is missing from the effects";
  const std::size_t others = members_.size() - (members_.contains(options_.id) ? 1 : 0);
  if (peers_.size() != others) return "it does not know all other members";
  for (const peer& each : peers_) {
    if (each.id == options_.id || !members_.contains(each.id)) return "a peer is not another member";
  }
  if (const node_id known = leader(); known != 0) {
    if (hard_.epoch == 0) return "it has a leader in epoch 0";
    if (!members_.contains(known)) return "the leader is not a member";
    if (!passed_over_.empty()) return "a higher node is passed over while there is a leader";
  }
  if (leads() && hard_.agreed != options_.id) return "it leads an epoch that it has not agreed to lead";
  if (!options_.majority_gate && !leads() && leader() != 0 && hard_.agreed != leader()) {
    return "it follows two leaders of one epoch";
  }
  const campaigning* const candidate = std::get_if<campaigning>(&state_);
  if (candidate && !members_.contains(options_.id)) return "the candidate is not a member";
  if (candidate && candidate->claims && hard_.agreed != options_.id) return "it claims an epoch that it gave away";
  if (candidate && candidate->claims && !options_.majority_gate) return "it claims an epoch without a gate";
  return {};
}

LOCKSTEP_SEQUENCER_DECL bool core::outranked_by(const message& in) const {
  return std::tuple(in.priority, in.from) > std::tuple(priority(), options_.id);
}

LOCKSTEP_SEQUENCER_DECL bool core::hears_majority() const {
  if (options_.leases) return now_ < steps_down_at();
  return members_.vote([this](node_id id) -> std::optional<bool> {
    const auto found = std::find_if(peers_.begin(), peers_.end(), [id](const peer& each) { return each.id == id; });
    return found == peers_.end() || now_ - found->heard < options_.election_timeout;
  }) == quorums::vote_result::won;
}

LOCKSTEP_SEQUENCER_DECL bool core::is_majority(const quorums::id_set& nodes) const {
  return members_.vote([&](node_id id) { return std::optional(nodes.contains(id)); }) == quorums::vote_result::won;
}

LOCKSTEP_SEQUENCER_DECL void core::set_peers(instant heard) {
  const std::vector<peer> before = std::exchange(peers_, {});
  for (const node_id id : members_) {
    if (id == options_.id) continue;
    const auto known = std::find_if(before.begin(), before.end(), [id](const peer& each) { return each.id == id; });
    peers_.push_back(known != before.end() ? *known : peer{id, true, heard});
  }
}

LOCKSTEP_SEQUENCER_DECL auto core::find_peer(node_id id) -> peer* {
  const auto at = std::lower_bound(peers_.begin(), peers_.end(), id,
                                   [](const peer& each, node_id wanted) { return each.id < wanted; });
  return at != peers_.end() && at->id == id ? &*at : nullptr;
}

LOCKSTEP_SEQUENCER_DECL instant core::jittered_deadline(instant timeout) {
  const auto half = std::max<std::uint64_t>(static_cast<std::uint64_t>(timeout.count()) / 2, 1);
  return now_ + timeout + instant(static_cast<std::int64_t>(splitmix64(random_state_) % half));
}

}  // namespace lockstep::election
