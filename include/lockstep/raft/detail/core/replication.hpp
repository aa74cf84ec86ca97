// raft::core: the path of a proposal, in order, from propose() to the commit (paper, 5.3).
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <cassert>

namespace lockstep::raft {

// --- the leader appends

template <core_log Log>
const effects& core<Log>::propose(record_kind kind, bytes_view payload, error_code& ec) {
  begin(now_);
  ec = why_refused(payload);
  if (!ec) append_as_leader(kind, payload);
  return done();
}

template <core_log Log>
const effects& core<Log>::propose_many(std::span<const bytes_view> commands) {
  begin(now_);
  for (const bytes_view each : commands) {
    if (why_refused(each)) break;
    append_as_leader(data_record, each);
  }
  return done();
}

template <core_log Log>
error_code core<Log>::why_refused(bytes_view proposed) const {
  const leading* const lead = as_leader();
  if (!lead) return errc::not_leader;
  const bool is_full =
      uncommitted_.bytes() != 0 && uncommitted_.bytes() + proposed.size() > options_.max_uncommitted_bytes;
  if (is_full || lead->transfer_to != 0) return errc::overloaded;
  return {};
}

template <core_log Log>
void core<Log>::append_as_leader(record_kind kind, bytes_view payload) {
  effects_.append_own.push_back({kind, payload});
  ++last_index_;
  last_term_ = hard_.term;
  uncommitted_.add(last_index_, payload.size());
  wake();
  auto& disk_waits_since = as_leader()->disk_waits_since;
  if (!disk_waits_since) disk_waits_since = now_;
}

// --- the leader ships

template <core_log Log>
append_plan core<Log>::next_append(node_id peer_id) {
  append_plan plan;
  const peer* const target = find_peer(peer_id);
  if (!target || target->progress.is_paused()) return plan;
  plan.next = target->progress.next();
  plan.commit = commit_;
  const bool is_witness = members().witnesses.contains(peer_id);
  plan.last = is_witness ? durable_at_full_voters() : last_index_;
  plan.payloads = !is_witness || needs_payloads(*target);
  if (plan.next <= position(log_.base()).index) {
    plan.send = append_plan::what::snapshot;
  } else if (plan.next <= plan.last) {
    plan.send = append_plan::what::records;
  } else if (target->commit_sent < commit_ || target->progress.state() == progress::state_t::probe) {
    plan.send = append_plan::what::commit;
    plan.may_wait = target->progress.state() != progress::state_t::probe && target->reads_at <= target->commit_sent;
  }
  return plan;
}

template <core_log Log>
void core<Log>::sent(node_id peer_id, index_t last, std::uint64_t bytes, const append_plan& plan) {
  peer* const target = find_peer(peer_id);
  if (!target) return;
  target->progress.on_sent(last, bytes);
  target->commit_sent = std::max(target->commit_sent, plan.commit);
}

// --- the follower appends

template <core_log Log>
void core<Log>::on_append(const message& in) {
  if (!accept_leader(in) || !agrees_with_commit(in, in.at)) return;
  if (must_refill_ != 0 && !refill_target_) refill_target_ = std::max(in.at.index, in.commit);
  if (in.at.index > commit_) {
    if (in.at.index > last_index_) return reject_append(in);
    if (term_at(in.at.index) != in.at.epoch) return reject_append(in);  // paper, 5.3
    // The founding members differ. Make the leader send its first record, so that the error can list them.
    if (chain_differs(in.at) && in.at.index == 1) return reject_append(in);
    if (!same_history(in.at)) return;
  }
  append_records(in);
}

// Skips the records that the log already has, truncates it at the first conflict, and appends the rest.
template <core_log Log>
void core<Log>::append_records(const message& in) {
  index_t end = in.at.index;  // the log matches the leader's up to here
  std::size_t known_bytes = 0;
  for (auto at = in.records.begin(); at != in.records.end(); ++at) {
    const record each = *at;
    if (each.index > last_index_) break;
    if (each.index > commit_) {
      if (term_at(each.index) != each.epoch || replaces_founders(each)) {
        truncate_after(each.index - 1);
        break;
      }
      if (!same_history(each.position(), each.index == 1 ? each.payload : bytes_view())) return;
    } else if (!agrees_with_commit(in, each.position())) {
      return;
    }
    end = each.index;
    known_bytes += log_format::record_bytes(each.payload.size());
  }
  if (end < in.records.last() && !in.records.empty()) {
    effects_.append = in.records.without_front(known_bytes, end + 1);
    end = in.records.last();
  }
  matched_ = std::max({matched_, end, std::min(commit_, last_index_)});
  // An append that only passes on a commit needs no answer. A probe does, and looks the same only if the leader has
  // noticed a lost connection first. It is then repeated after each heartbeat, until the commit rests or has passed it.
  const bool is_only_commit = in.records.empty() && in.commit > known_commit_ && in.commit <= in.at.index &&
                              acknowledged_ != 0 && acknowledged_ == acknowledgeable();
  known_commit_ = std::max(known_commit_, in.commit);
  follow_commit();
  if (effects_.append.empty() && !is_only_commit) acknowledge(in.from);  // persisted() acknowledges new records
}

template <core_log Log>
void core<Log>::truncate_after(index_t keep) {
  assert(keep >= commit_);
  last_term_ = term_at(keep);
  last_index_ = keep;
  effects_.truncate = keep;
  durable_ = std::min(durable_, keep);
  matched_ = std::min(matched_, keep);
  if (group_.index > keep) group_ = {};
  while (configurations_.size() > 1 && members_index() > keep) {
    configurations_.pop_back();
  }
}

template <core_log Log>
void core<Log>::reject_append(const message& in) {
  message& response = reply(in, message_type::append_response);
  response.rejected = true;
  response.index = in.at.index;
  if (in.term < hard_.term) return;
  response.lost = is_refilling();
  if (response.lost && last_term_ == 0) return;  // its own list of founders need not be the leader's first record
  const index_t from = std::min(in.at.index - 1, last_index_);
  const index_t common = last_possible_match(commit_, from, in.at.epoch, [&](index_t index) { return term_at(index); });
  response.at = {term_at(common), common, 0};
}

// --- the records become durable

template <core_log Log>
const effects& core<Log>::persisted(instant now) {
  begin(now);
  const index_t before = std::exchange(durable_, std::min(position(log_.acked()).index, last_index_));
  if (leading* const lead = as_leader()) {
    if (durable_ == last_index_)
      lead->disk_waits_since.reset();
    else if (durable_ != before)
      lead->disk_waits_since = now_;
    update_commit();
  } else {
    follow_commit();
    if (leader() != 0 && acknowledgeable() > acknowledged_) acknowledge(leader());
  }
  return done();
}

// What did this node acknowledge before its loss? An append that was sent since then bounds all that still matters. The
// leader never sends from below its match index, so `at` covers what it may yet count, and `commit` what it has
// counted. Whatever an earlier leader has committed precedes this term's first record (paper, 5.4.3).
template <core_log Log>
bool core<Log>::is_refilled() const {
  if (durable_ < *refill_target_) return false;
  return position(log_.acked()).epoch == hard_.term;
}

template <core_log Log>
void core<Log>::acknowledge(node_id to) {
  send(to, message_type::append_response).index = acknowledged_ = acknowledgeable();
}

template <core_log Log>
index_t core<Log>::acknowledgeable() const {
  return std::min(matched_, durable_);
}

// --- the leader commits, and then the follower

template <core_log Log>
void core<Log>::on_append_response(const message& in) {
  peer* const from = as_leader() ? find_peer(in.from) : nullptr;
  if (!from) return;
  from->heard = now_;
  if (in.rejected) {
    const index_t least = position(log_.base()).index;
    const index_t hint = last_possible_match(least, std::min(in.at.index, last_index_), in.at.epoch,
                                             [&](index_t index) { return term_at(index); });
    if (in.lost)
      from->progress.on_loss(hint);
    else
      (void)from->progress.on_reject(in.index, hint);
    return;
  }
  if (in.index > last_index_) return;  // a correct follower never sends this
  if (from->progress.on_ack(in.index)) on_match_advanced(in.from);
}

template <core_log Log>
void core<Log>::on_match_advanced(node_id follower) {
  update_commit();
  // The commit may have ended this node's leadership.
  const leading* const lead = as_leader();
  if (lead && lead->transfer_to == follower) send_timeout_now_if_ready(*find_peer(follower));
}

template <core_log Log>
void core<Log>::update_commit() {
  const leading& lead = *as_leader();
  const auto durable_at = [&](node_id id) -> std::optional<index_t> {
    if (id == options_.id) return durable_;
    const peer* const other = find_peer(id);
    return other ? std::optional(other->progress.match()) : std::nullopt;
  };
  const index_t quorum_index = members().voters.committed(durable_at);
  // Counting replicas commits only records of this term. Earlier records are committed with them (paper, 5.4.2).
  if (quorum_index < lead.first_index) return;
  commit_to(std::min(quorum_index, last_index_));
}

// A follower commits the records that a leader has committed, as far as they match and are durable here.
template <core_log Log>
void core<Log>::follow_commit() {
  commit_to(std::min({known_commit_, matched_, durable_}));
}

template <core_log Log>
void core<Log>::commit_to(index_t index) {
  if (index <= commit_) return;
  commit_ = index;
  while (configurations_.size() > 1 && configurations_[1].index <= commit_) {
    configurations_.erase(configurations_.begin());
  }
  if (!as_leader()) return;
  uncommitted_.release(commit_);
  release_reads();
  if (members_index() <= commit_) finish_committed_change();
}

}  // namespace lockstep::raft
