// sequencer::core: makes the local log equal to its source's. The source is a follower's leader, or the node whose
// order a new leader adopts. The node truncates conflicts, holds back early records, and fetches gaps.
#pragma once

#include "lockstep/sequencer/core.hpp"

namespace lockstep::sequencer {

// The node whose log this one is compared with; 0: none.
template <core_log Log>
node_id core<Log>::source() const noexcept {
  if (const following* const follower = std::get_if<following>(&state_)) return follower->leader;
  const taking_over* const takeover = std::get_if<taking_over>(&state_);
  return takeover && takeover->source != options_.id ? takeover->source : 0;
}

// The last index that may be appended.
template <core_log Log>
index_t core<Log>::append_limit() const noexcept {
  const taking_over* const takeover = std::get_if<taking_over>(&state_);
  return takeover ? takeover->target.index : std::numeric_limits<index_t>::max();
}

// Delivered records are known to match on every node only with quorum_acks.
template <core_log Log>
void core<Log>::restart_comparison() {
  held_.clear();
  comparison_.restart(keeps_delivered() ? delivered_ : 0);
}

// --- receiving records

// `theirs` is a record or the base of the source's log.
template <core_log Log>
void core<Log>::compare_position(const position& theirs) {
  comparison_.source_has(theirs.index);
  const std::optional<position> ours = local_position(theirs.index);
  if (ours == theirs) {
    comparison_.matches_at(theirs.index);
  } else if (ours) {
    comparison_.differs_at(theirs.index);
  }
}

template <core_log Log>
void core<Log>::truncate_conflict() {
  const index_t base = position(log_.base()).index;
  if (comparison_.start) {
    // All of the leader's records after `start` belong to this epoch. So must the base of a log that is compacted
    // there.
    const index_t first = std::max(comparison_.start->index + 1, base);
    if (first <= last_.index && local_position(first)->epoch != hard_.epoch) comparison_.differs_at(first);
  }
  if (!comparison_.differs_from) return;
  if (must_keep(*comparison_.differs_from)) {
    stop_at_conflict(*comparison_.differs_from);
  } else if (*comparison_.differs_from <= base) {
    catch_up_from_source();
  } else if (*comparison_.differs_from <= comparison_.matched + 1) {
    truncate_after(*comparison_.differs_from - 1);
  }
}

template <core_log Log>
bool core<Log>::must_keep(index_t index) const noexcept {
  return keeps_delivered() && index <= ever_delivered();
}

template <core_log Log>
void core<Log>::stop_at_conflict(index_t index) {
  effects_.broken = "record " + std::to_string(index) + " was delivered, but differs from the leader's";
  retire();
}

template <core_log Log>
void core<Log>::truncate_after(index_t keep) {
  if (must_keep(keep + 1)) return stop_at_conflict(keep + 1);
  effects_.truncate = keep;
  if (keep < delivered_) {
    effects_.taken_back = true;
    return retire();
  }
  last_ = *local_position(keep);
  durable_ = std::min(durable_, keep);
  comparison_.matched = std::min(comparison_.matched, keep);
  for (; undelivered_.size() > keep - delivered_; undelivered_.pop_back()) {
    undelivered_bytes_ -= undelivered_.back().bytes;
  }
  comparison_.differs_from.reset();
}

template <core_log Log>
void core<Log>::accept_records(const position& at, const record_batch& records) {
  if (role() == role::retired || records.empty() || records.first() != at.index + 1) return;
  if (at.index > last_.index) {
    if (records.last() - last_.index <= options_.most_behind) held_.add(at, records);
    return;
  }
  if (local_position(at.index) != at) return;
  // Keep the records that match: truncating them would also remove the records after them.
  std::size_t same_bytes = 0;
  index_t next = records.first();
  for (const record& each : records) {
    const std::optional<position> ours = local_position(each.index);
    if (ours && *ours != each.position()) {
      comparison_.matched = each.index - 1;
      truncate_after(comparison_.matched);
      if (role() == role::retired) return;
      break;
    }
    if (!ours) break;
    same_bytes += log_format::record_bytes(each.payload.size());
    ++next;
  }
  comparison_.matches_at(next - 1);
  if (next <= records.last()) append_records(records.without_front(same_bytes, next));
}

// `records` must directly follow last_, by index and by position.
template <core_log Log>
bool core<Log>::append_records(record_batch records) {
  if (const index_t end = append_limit(); records.last() > end) {
    if (records.first() > end) return false;
    records = records.up_to(end);
  }
  position last = last_;
  const std::size_t before = undelivered_.size();
  for (const record& each : records) {
    const std::optional<entry> decoded = decode_entry(each.payload);
    if (!decoded || !is_message(each.kind) || each.epoch < last.epoch || each.epoch > hard_.epoch) {
      for (; undelivered_.size() != before; undelivered_.pop_back()) undelivered_bytes_ -= undelivered_.back().bytes;
      return false;
    }
    expect_delivery(*decoded, 0);
    last = each.position();
  }
  last_ = last;
  comparison_.matched = last.index;
  effects_.append.push_back(std::move(records));
  return true;
}

template <core_log Log>
void core<Log>::release_held() {
  if (comparison_.matched != last_.index || role() == role::retired) return;
  held_.release(last_.index, [this](const holdback::held& next, index_t last) {
    // An overlapping batch is dropped. It is compared record by record when it is sent again.
    if (next.at.index == last && next.at == last_) append_records(next.records);
    return last_.index;
  });
}

// --- fetching

template <core_log Log>
bool core<Log>::needs_fetch() const noexcept {
  return comparison_.differs_from || std::min(comparison_.last, append_limit()) > last_.index ||
         comparison_.matched < last_.index;
}

template <core_log Log>
void core<Log>::schedule_fetch() {
  if (!needs_fetch()) {
    comparison_.cancel_fetches();
  } else if (!comparison_.fetch_due) {
    comparison_.fetch_due = now_ + with_jitter(options_.fetch_wait);
  }
}

template <core_log Log>
void core<Log>::fetch_missing() {
  comparison_.fetch_due = now_ + with_jitter(options_.fetch_retry);
  if (comparison_.differs_from) {
    if (*comparison_.differs_from <= comparison_.lowest_kept) return catch_up_from_source();
    const position at = *local_position(comparison_.bisect(position(log_.base()).index));
    return send_fetch(at, at.index);
  }
  const index_t end = std::min(comparison_.last, append_limit());
  if (end > last_.index && end - last_.index > options_.most_behind) {
    // Catch-up only appends, so first check that the local log is a prefix of the source's.
    if (comparison_.matched < last_.index) return send_fetch(last_, last_.index);
    return catch_up_from_source();
  }
  position from = last_;
  for (const holdback::held& each : held_.waiting()) {
    if (each.at.index > from.index) send_fetch(from, each.at.index);
    if (each.records.last() <= from.index) continue;
    for (const record& one : each.records) from = one.position();
  }
  if (end > from.index || comparison_.matched < last_.index) send_fetch(from, end);
}

template <core_log Log>
void core<Log>::send_fetch(const position& at, index_t last) {
  if (!comparison_.start_fetch(at.index, options_.fetches_in_flight)) return;
  message& fetch = send(source(), message_type::fetch);
  fetch.at = at;
  fetch.index = std::max(at.index, last);
}

// A leader answers its followers, and a node whose order is adopted answers the new leader.
template <core_log Log>
void core<Log>::on_fetch(const message& in) {
  effects_.answers_fetch = true;
  const bool from_new_leader = role() == role::follower && in.from == hard_.leader;
  if (!as_leader() && !from_new_leader) return;
  if (in.at.index < position(log_.base()).index) {
    send(in.from, message_type::compacted);
    return;
  }
  const position ours = *local_position(std::min(in.at.index, last_.index));
  records_message(in.from, ours, ours == in.at ? std::clamp(in.index, ours.index, last_.index) : ours.index);
}

// Catch-up truncates nothing, so a conflict is searched for among the later records first.
template <core_log Log>
void core<Log>::on_compacted() {
  if (!comparison_.differs_from) return catch_up_from_source();
  comparison_.lowest_kept = comparison_.bisect(position(log_.base()).index) + 1;
  comparison_.fetches.clear();
  fetch_missing();
}

template <core_log Log>
void core<Log>::catch_up_from_source() {
  effects_.catch_up = source();
  retire();
}

}  // namespace lockstep::sequencer
