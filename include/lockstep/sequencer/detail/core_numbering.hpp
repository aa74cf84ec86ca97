// sequencer::core: the path of a message, in order, from submit() to its delivery and its answer.
#pragma once

#include "lockstep/sequencer/core.hpp"

#include <tuple>

namespace lockstep::sequencer {

// --- a node submits

template <core_log Log>
const effects& core<Log>::submit(const submission& request, instant now) {
  begin(now);
  if (role() != role::follower || leader() == 0) {
    on_submit(request, options_.id);
    return done();
  }
  message& forwarded = send(leader(), message_type::submit);
  forwarded.sender = request.sender;
  forwarded.n = request.n;
  forwarded.since_ns = request.since_ns;
  forwarded.payload = request.payload;
  return done();
}

// --- the leader numbers and broadcasts

template <core_log Log>
void core<Log>::on_forwarded(const message& in) {
  const submission forwarded{in.sender, in.n, in.since_ns, in.payload};
  // A node in a later epoch has another leader.
  if (in.epoch > hard_.epoch) return answer_to(in.from, forwarded, submit_status::not_leader);
  on_submit(forwarded, in.from);
}

template <core_log Log>
void core<Log>::on_submit(const submission& in, node_id from) {
  if (!as_leader()) return answer_to(from, in, submit_status::not_leader);
  using what = sender_table::what;
  const sender_table::verdict known = senders_.check(in.sender, in.n, in.since_ns);
  const bool is_here = known.is == what::pending || known.is == what::ordered || known.is == what::forgotten;
  if (!is_here && !hears_quorum()) return answer_to(from, in, submit_status::not_leader);
  switch (known.is) {
    case what::next: return number(in, from);
    case what::pending:
      for (std::size_t i = undelivered_.size(); i-- != 0;) {
        numbered& each = undelivered_[i];
        if (each.sender == in.sender && each.n == in.n) {
          each.asked_by = from;
          return;
        }
      }
      return;
    case what::ordered: return answer_to(from, in, submit_status::ordered, known.index);
    case what::forgotten: return answer_to(from, in, submit_status::forgotten);
    case what::out_of_turn: return answer_to(from, in, submit_status::out_of_turn, delivered_);
    case what::unknown: return answer_to(from, in, submit_status::unknown_sender, delivered_);
  }
}

// Whether a majority has responded recently. If not, another leader may have ordered messages that this one lacks.
// Always true without quorum_acks, where each side of a partition keeps its own order.
template <core_log Log>
bool core<Log>::hears_quorum() const {
  if (!options_.quorum_acks) return true;
  const std::vector<typename leading::peer>& peers = std::get<leading>(state_).peers;
  const auto responsive = std::count_if(peers.begin(), peers.end(), [this](const typename leading::peer& each) {
    return now_ - each.heard <= options_.takeover_limit;
  });
  return static_cast<std::size_t>(responsive) + 1 >= options_.members.quorum();
}

template <core_log Log>
std::uint64_t core<Log>::last_time_ns() const {
  return undelivered_.empty() ? senders_.time_ns() : undelivered_.back().time_ns;
}

// The log time of a message that is numbered now.
template <core_log Log>
std::uint64_t core<Log>::next_time_ns() const {
  return std::max(last_time_ns(), wall_ns_ + static_cast<std::uint64_t>((now_ - wall_at_).count()));
}

template <core_log Log>
void core<Log>::number(const submission& in, node_id from) {
  if (undelivered_bytes_ != 0 && undelivered_bytes_ + stored_bytes(in.payload) > options_.max_undelivered_bytes) {
    return answer_to(from, in, submit_status::overloaded);
  }
  effects_.append_own = entry{in.sender, in.n, next_time_ns(), in.payload};
  expect_delivery(*effects_.append_own, from);
  senders_.number(in.sender, in.n);
  broadcast(last_, last_.index + 1, ack_policy::on_progress);
}

template <core_log Log>
const effects& core<Log>::refuse_numbered() {
  assert(is_paced_ && effects_.append_own);
  const numbered refused = undelivered_.back();
  undelivered_.pop_back();
  undelivered_bytes_ -= refused.bytes;
  senders_.forget_pending();
  count_undelivered_as_pending();
  effects_.clear();
  answer_to(refused.asked_by, {refused.sender, refused.n, 0, {}}, submit_status::overloaded);
  return effects_;
}

template <core_log Log>
void core<Log>::expect_delivery(const entry& in, node_id asked_by) {
  undelivered_.push_back({in.sender, in.n, in.time_ns, stored_bytes(in.payload), asked_by});
  undelivered_bytes_ += undelivered_.back().bytes;
}

template <core_log Log>
void core<Log>::broadcast(const position& at, index_t last, ack_policy acks) {
  as_leader()->bound_sent = bound_;
  for (const auto& each : as_leader()->peers) records_message(each.id, at, last).wants_ack = acks == ack_policy::always;
}

template <core_log Log>
message& core<Log>::records_message(node_id to, const position& at, index_t last) {
  message& made = send(to, message_type::records);
  made.at = at;
  made.index = last;
  if (const leading* const lead = as_leader()) {
    made.start = lead->start;
    made.bound = bound_;
  }
  return made;
}

// --- the followers append and acknowledge

// core_comparison.hpp has the steps that truncate a conflict, hold back early records and fetch a gap.
template <core_log Log>
void core<Log>::on_records(const message& in) {
  if (in.from != source()) return;
  const auto known = [this] { return std::tuple(last_.index, comparison_.matched, comparison_.differs_from); };
  const auto before = known();
  if (role() == role::follower) {
    if (!comparison_.start) {
      comparison_.start = in.start;
      compare_position(in.start);
    }
    bound_ = std::max(bound_, in.bound);
    // A heartbeat names the leader's last record.
    if (in.wants_ack && !refill_target_) refill_target_ = std::max(in.at.index, in.index);
  }
  compare_position(in.at);
  if (!in.records.empty() && in.records.first() == in.at.index + 1) comparison_.source_has(in.records.last());
  if (in.records.empty()) comparison_.source_has(in.index);  // otherwise the rest is on its way, or known already
  ++comparison_.overtaken;
  truncate_conflict();
  accept_records(in.at, in.records);
  release_held();
  if (role() == role::retired) return;
  if (role() == role::follower) {
    accept_epoch();
    acknowledge(in.wants_ack ? ack_policy::always : ack_policy::on_progress);
  }
  // Fetch more at once only after progress. Otherwise records that overflow the holdback would be fetched in a loop.
  const bool progressed = comparison_.finish_fetch(in.at.index) && known() != before;
  if (progressed && as_taking_over()) as_taking_over()->until = now_ + options_.takeover_limit;
  if (progressed && needs_fetch()) fetch_missing();
  schedule_fetch();
}

template <core_log Log>
const effects& core<Log>::persisted(instant now) {
  begin(now);
  if (role() != role::follower) return done();
  accept_epoch();
  acknowledge(ack_policy::on_progress);
  return done();
}

template <core_log Log>
void core<Log>::acknowledge(ack_policy when) {
  if (hard_.accepted != hard_.epoch || !comparison_.start) return;
  const index_t index = std::min(comparison_.matched, durable_);
  if (index <= acked_ && when == ack_policy::on_progress) return;
  acked_ = index;
  send(hard_.leader, message_type::ack).index = index;
}

template <core_log Log>
void core<Log>::on_ack(const message& in) {
  leading* const lead = as_leader();
  if (!lead) return;
  for (typename leading::peer& each : lead->peers) {
    if (each.id != in.from) continue;
    each.heard = now_;
    if (in.index < each.acked) remind(each);
    if (in.index <= last_.index) each.acked = std::max(each.acked, in.index);
  }
}

template <core_log Log>
void core<Log>::update_bound() {
  leading& lead = *as_leader();
  const auto durable_at = [this](node_id id) { return std::optional(id == options_.id ? durable_ : acked_by(id)); };
  const index_t safe = options_.quorum_acks ? options_.members.committed(durable_at) : durable_;
  bound_ = std::max(bound_, safe);
  if (bound_ <= lead.bound_sent) return;
  const std::optional<position> at = local_position(bound_);
  broadcast(*at, at->index, ack_policy::on_progress);
}

// --- the nodes deliver and answer

template <core_log Log>
index_t core<Log>::deliverable() const noexcept {
  index_t end = std::min(bound_, durable_);
  if (role() != role::leader) end = std::min(end, comparison_.matched);
  return end;
}

template <core_log Log>
const effects& core<Log>::confirm_delivery(index_t last) {
  assert(last <= deliverable());
  effects_.clear();
  deliver(last);
  return effects_;
}

template <core_log Log>
void core<Log>::deliver(index_t end) {
  while (delivered_ < end) {
    const numbered next = undelivered_[0];
    undelivered_.pop_front();
    undelivered_bytes_ -= next.bytes;
    ++delivered_;
    senders_.deliver({next.sender, next.n, next.time_ns, {}}, delivered_);
    if (next.asked_by != 0) {
      answer_to(next.asked_by, {next.sender, next.n, 0, {}}, submit_status::ordered, delivered_);
    }
    effects_.deliver = delivered_;
  }
}

template <core_log Log>
void core<Log>::answer_to(node_id from, const submission& in, submit_status status, index_t index) {
  if (from == options_.id) {
    effects_.answers.push_back({in.sender, in.n, status, index});
    return;
  }
  message& answer = send(from, message_type::submitted);
  answer.sender = in.sender;
  answer.n = in.n;
  answer.status = status;
  answer.index = index;
}

template <core_log Log>
void core<Log>::on_submitted(const message& in) {
  answer result{in.sender, in.n, in.status, in.index};
  const bool reports_gap = in.status == submit_status::out_of_turn || in.status == submit_status::unknown_sender;
  // A later leader may have ordered the messages that the stale one lacks.
  if (reports_gap && in.epoch < hard_.epoch) result = {in.sender, in.n, submit_status::not_leader, 0};
  effects_.answers.push_back(result);
}

}  // namespace lockstep::sequencer
