// raft::core: heartbeat rounds, and the linearizable reads that they confirm (dissertation, 6.4).
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <iterator>

namespace lockstep::raft {

// --- heartbeats

template <core_log Log>
void core<Log>::broadcast_heartbeat() {
  leading& lead = *as_leader();
  lead.rounds.push_back({++lead.round, now_});
  lead.heartbeat_due = now_ + options_.heartbeat_interval;
  for (peer& each : lead.peers) {
    message& heartbeat = send(each.id, message_type::heartbeat);
    heartbeat.commit = std::min(commit_, each.progress.match());
    heartbeat.round = lead.round;
  }
  confirm_rounds();
}

template <core_log Log>
void core<Log>::on_heartbeat(const message& in) {
  if (!accept_leader(in)) return;
  // A heartbeat's commit index never exceeds the index that its receiver has acknowledged.
  if (in.commit > last_index_ && !is_refilling()) {
    effects_.lost = in.commit;
    return;
  }
  known_commit_ = std::max(known_commit_, in.commit);
  if (in.commit <= last_index_)
    matched_ = std::max(matched_, in.commit);  // otherwise an earlier log has acknowledged that
  follow_commit();
  const bool has_everything = commit_ == in.commit && commit_ == last_index_ && durable_ == last_index_;
  std::get<following>(state_).quiet = in.quiet && has_everything;
  message& response = reply(in, message_type::heartbeat_response);
  response.round = in.round;
  // Acknowledge again: an earlier acknowledgement may be lost, and none is sent while no leader is known.
  response.index = acknowledged_ = acknowledgeable();
  // A read request or its response may be lost too.
  for (forwarded_read& each : forwarded_reads_) {
    if (now_ - each.asked < options_.heartbeat_interval) continue;
    each.asked = now_;
    send(in.from, message_type::read_request).round = each.id;
  }
}

template <core_log Log>
void core<Log>::on_heartbeat_response(const message& in) {
  peer* const from = find_peer(in.from);
  if (!from) return;
  from->heard = now_;
  from->round = std::max(from->round, in.round);
  confirm_rounds();
  if (in.index <= last_index_ && from->progress.on_heartbeat(in.index)) on_match_advanced(in.from);
}

template <core_log Log>
void core<Log>::confirm_rounds() {
  leading& lead = *as_leader();
  const auto answered = [&](node_id id) -> std::optional<index_t> {
    if (id == options_.id) return lead.round;
    const peer* const other = find_peer(id);
    return other ? std::optional(other->round) : std::nullopt;
  };
  const index_t quorum_round = members().voters.committed(answered);
  lead.confirmed = std::max(lead.confirmed, std::min(quorum_round, lead.round));
  const auto open = std::find_if(lead.rounds.begin(), lead.rounds.end(),
                                 [&](const sent_round& each) { return each.round > lead.confirmed; });
  if (open != lead.rounds.begin()) {
    lead.lease_from = std::prev(open)->at;
    lead.rounds.erase(lead.rounds.begin(), open);
  }
  release_reads();
  const bool waits_for_next = std::any_of(lead.reads.begin(), lead.reads.end(),
                                          [&](const pending_read& each) { return each.round > lead.round; });
  if (waits_for_next && lead.confirmed == lead.round) broadcast_heartbeat();
}

// --- reads

template <core_log Log>
const effects& core<Log>::read(std::uint64_t id, instant now, error_code& ec) {
  begin(now);
  ec.clear();
  wake();
  if (as_leader()) {
    add_read(id, 0);
  } else if (leader() == 0) {
    ec = errc::not_leader;
  } else {
    forwarded_reads_.push_back({id, now_});
    send(leader(), message_type::read_request).round = id;
  }
  return done();
}

template <core_log Log>
void core<Log>::on_read_request(const message& in) {
  if (as_leader())
    add_read(in.round, in.from);
  else
    reply(in, message_type::read_response).round = in.round;
}

// A read waits until a quorum confirms that this node still led after the read arrived. It also waits for the first
// commit of this term, because only then is the leader's commit index current (dissertation, 6.4).
template <core_log Log>
void core<Log>::add_read(std::uint64_t id, node_id from) {
  leading& lead = *as_leader();
  const index_t index = std::max(commit_, lead.first_index);
  const std::uint64_t next_round = lead.round + 1;
  lead.reads.push_back({id, from, has_lease() ? lead.confirmed : next_round, index});
  if (has_lease())
    release_reads();
  else if (lead.confirmed == lead.round)
    broadcast_heartbeat();
}

template <core_log Log>
bool core<Log>::has_lease() const {
  const leading& lead = *as_leader();
  if (options_.lease_drift <= 0 || !lead.lease_from) return false;
  if (lead.sent_timeout_now) return false;
  const double drift = options_.lease_drift;
  const double part = (1 - drift) / (1 + drift);
  return static_cast<double>((now_ - *lead.lease_from).count()) <
         part * static_cast<double>(options_.election_timeout.count());
}

template <core_log Log>
void core<Log>::release_reads() {
  leading& lead = *as_leader();
  std::erase_if(lead.reads, [&](const pending_read& each) {
    if (each.round > lead.confirmed || each.index > commit_) return false;
    answer_read(each, each.index);
    return true;
  });
}

template <core_log Log>
void core<Log>::answer_read(const pending_read& read, index_t index) {
  if (read.from == 0) {
    effects_.reads.push_back({read.id, index});
  } else {
    message& response = send(read.from, message_type::read_response);
    response.round = read.id;
    response.index = index;
    if (peer* const reader = find_peer(read.from)) reader->reads_at = std::max(reader->reads_at, index);
  }
}

template <core_log Log>
void core<Log>::on_read_response(const message& in) {
  const auto asked = std::find_if(forwarded_reads_.begin(), forwarded_reads_.end(),
                                  [&in](const forwarded_read& each) { return each.id == in.round; });
  if (asked == forwarded_reads_.end()) return;
  // A read index always names a record of the leader's own term.
  if (in.index != 0 && in.index <= commit_ && !agrees_with_commit(in, {in.term, in.index, 0})) return;
  forwarded_reads_.erase(asked);
  effects_.reads.push_back({in.round, in.index});
}

template <core_log Log>
void core<Log>::refuse_reads() {
  for (const forwarded_read& each : std::exchange(forwarded_reads_, {})) {
    effects_.reads.push_back({each.id, 0});
  }
  leading* const lead = as_leader();
  if (!lead) return;
  for (const pending_read& each : lead->reads) answer_read(each, 0);
  lead->reads.clear();
}

}  // namespace lockstep::raft
