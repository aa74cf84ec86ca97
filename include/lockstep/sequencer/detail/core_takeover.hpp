// sequencer::core: the takeover. A new leader collects the ends of the other logs, adopts the best order, and leads
// once that order is durable locally.
#pragma once

#include "lockstep/sequencer/core.hpp"

namespace lockstep::sequencer {

template <core_log Log>
void core<Log>::begin_takeover() {
  taking_over& takeover = state_.template emplace<taking_over>();
  takeover.begun = now_;
  takeover.until = now_ + options_.takeover_limit;
  restart_comparison();
  send_takeover();
  if (options_.members.size() == 1) choose_order();
}

template <core_log Log>
quorums::id_set core<Log>::awaited() const {
  quorums::id_set silent;
  const taking_over* const takeover = std::get_if<taking_over>(&state_);
  if (!takeover || takeover->source != 0) return silent;
  for (const node_id id : options_.members) {
    const auto answered = [id](const auto& each) { return each.id == id; };
    if (id != options_.id && std::none_of(takeover->answers.begin(), takeover->answers.end(), answered)) {
      silent.insert(id);
    }
  }
  return silent;
}

template <core_log Log>
void core<Log>::send_takeover() {
  as_taking_over()->ask_due = now_ + options_.heartbeat_interval;
  for (const node_id id : awaited()) send(id, message_type::takeover);
}

template <core_log Log>
void core<Log>::tick_takeover() {
  const taking_over& takeover = *as_taking_over();
  if (now_ >= takeover.until) {
    // The source may have failed.
    if (takeover.source != 0) return begin_takeover();
    choose_order();
  } else if (takeover.source == 0 && options_.quorum_acks && has_enough_answers()) {
    choose_order();  // an awaited member may have become unreachable
  }
  if (as_taking_over() && takeover.source == 0 && now_ >= takeover.ask_due) send_takeover();
}

template <core_log Log>
void core<Log>::on_takeover(const message& in) {
  if (in.from != hard_.leader) return;
  message& answer = send(in.from, message_type::takeover_answer);
  answer.at = log_.acked();
  answer.accepted = hard_.accepted;
  answer.lost = hard_.lost;
}

template <core_log Log>
void core<Log>::on_takeover_answer(const message& in) {
  taking_over* const takeover = as_taking_over();
  if (!takeover || takeover->source != 0) return;
  // This node has led the epoch before, and has lost the files that said so.
  if (options_.quorum_acks && std::max(in.accepted, in.at.epoch) == hard_.epoch) return become_follower(0);
  const auto known = [&in](const auto& each) { return each.id == in.from; };
  if (std::any_of(takeover->answers.begin(), takeover->answers.end(), known)) return;
  takeover->answers.push_back({in.from, in.accepted, in.at, in.lost});
  const bool has_all = takeover->answers.size() + 1 == options_.members.size();
  if (has_all || (options_.quorum_acks && has_enough_answers())) choose_order();
}

template <core_log Log>
std::size_t core<Log>::count_complete_logs() const {
  const auto& answers = std::get<taking_over>(state_).answers;
  const typename taking_over::member own{options_.id, hard_.accepted, last_, hard_.lost};
  const auto shows_history = [](const auto& log) { return log.accepted != 0 || log.last.index != 0 || log.lost; };
  const bool has_history = shows_history(own) || std::any_of(answers.begin(), answers.end(), shows_history);
  const bool counts_empty = !options_.quorum_acks || !has_history;
  const auto is_complete = [&](const auto& log) {
    return detail::condition_of(log, counts_empty).may(replicated::detail::right::count);
  };
  std::size_t complete = is_complete(own) ? 1 : 0;
  for (const auto& each : answers) complete += is_complete(each) ? 1U : 0U;
  return complete;
}

// Only complete logs count. Once all members have answered, waiting cannot bring a better order. But if each has lost
// its whole log, there is no order to continue.
template <core_log Log>
bool core<Log>::has_enough_answers() const {
  const auto& answers = std::get<taking_over>(state_).answers;
  const auto has_lost_all = [](const auto& log) { return log.lost && log.last.index == 0; };
  if (answers.size() + 1 == options_.members.size()) {
    return !hard_.lost || last_.index != 0 || !std::all_of(answers.begin(), answers.end(), has_lost_all);
  }
  return count_complete_logs() >= (options_.quorum_acks ? options_.members.quorum() : 1);
}

// The wait is bounded, because a member with a stalled disk is reachable, and cannot store the epoch.
template <core_log Log>
bool core<Log>::awaits_reachable() const {
  if (now_ - std::get<taking_over>(state_).begun >= 5 * options_.takeover_limit) return false;
  return awaited().common_with(reachable_) != 0;
}

// A log that is being repaired has no accepted epoch. But a record of an epoch follows that epoch's initial order.
template <core_log Log>
std::pair<epoch_t, index_t> core<Log>::rank_of(const typename taking_over::member& log) const {
  return {options_.quorum_acks ? std::max(log.accepted, log.last.epoch) : log.accepted, log.last.index};
}

// Chooses the longest order of the latest epoch among the nodes that have answered. With quorum_acks they are a
// majority, so that order contains every message that any node has delivered.
template <core_log Log>
void core<Log>::choose_order() {
  taking_over& takeover = *as_taking_over();
  if (!has_enough_answers() || awaits_reachable()) {
    takeover.until = now_ + options_.takeover_limit;
    return;
  }
  typename taking_over::member best{options_.id, hard_.accepted, last_, hard_.lost};
  for (const auto& each : takeover.answers) {
    const bool is_later = rank_of(each) > rank_of(best);
    if (is_later) best = each;
  }
  const bool meets_each_majority = count_complete_logs() + options_.members.quorum() > options_.members.size();
  may_lack_records_ = !meets_each_majority || !keeps_delivered();
  takeover.source = best.id;
  takeover.target = best.last;
  takeover.until = now_ + options_.takeover_limit;
  if (best.id == options_.id) return;
  comparison_.start = best.last;
  compare_position(best.last);
  truncate_conflict();
  if (role() != role::retired && needs_fetch()) fetch_missing();
}

template <core_log Log>
void core<Log>::try_finish_takeover() {
  const taking_over& takeover = *as_taking_over();
  if (takeover.source == 0 || last_ != takeover.target) return;
  if (durable_ != last_.index) return;
  become_leader();
}

template <core_log Log>
void core<Log>::become_leader() {
  hard_.lost = may_lack_records_ && (hard_.lost || is_unfilled());  // until end_refill()
  hard_.accepted = hard_.epoch;
  leading& lead = state_.template emplace<leading>();
  lead.start = last_;
  for (const node_id id : options_.members) {
    if (id != options_.id) lead.peers.push_back({id, 0, now_});
  }
  restart_comparison();
  bound_ = lead.bound_sent = delivered_;
  count_undelivered_as_pending();
  // If the previous leader's clock was ahead, log time continues from there instead of waiting for this clock.
  const std::uint64_t last_ns = last_time_ns();
  if (last_ns > wall_ns_ + static_cast<std::uint64_t>((now_ - wall_at_).count())) {
    wall_ns_ = last_ns;
    wall_at_ = now_;
  }
  lead.heartbeat_due = now_ + options_.heartbeat_interval;
  broadcast(last_, last_.index, ack_policy::always);
}

template <core_log Log>
void core<Log>::count_undelivered_as_pending() {
  for (std::size_t i = 0; i < undelivered_.size(); ++i) {
    senders_.number(undelivered_[i].sender, undelivered_[i].n);
  }
}

// A follower accepts the epoch only when the leader's initial order is durable here, without conflicting records. A
// later takeover treats this log as the order of the accepted epoch.
template <core_log Log>
void core<Log>::accept_epoch() {
  if (!comparison_.start) return;
  const bool has_all = !comparison_.differs_from && comparison_.matched >= comparison_.start->index;
  if (!has_all) return;
  if (is_unfilled() && !has_refill_target()) return;
  if (durable_ < comparison_.start->index) return;
  if (is_unfilled() && lacks_first_record()) hard_.lost = true;
  hard_.accepted = hard_.epoch;
}

}  // namespace lockstep::sequencer
