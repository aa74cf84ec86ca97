// The function bodies of lockstep/sequencer/sender_table.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/sequencer/sender_table.hpp"

namespace lockstep::sequencer {

LOCKSTEP_SEQUENCER_DECL sender_table::sender_table(const sender_limits& limits) : limits_(limits) {
  assert(limits.window != 0);
}

LOCKSTEP_SEQUENCER_DECL sender_table::sender_table(const sender_table& other)
    : limits_(other.limits_),
      time_ns_(other.time_ns_),
      forgotten_ns_(other.forgotten_ns_),
      remembered_(other.remembered_),
      by_use_(other.by_use_) {
  for (auto at = by_use_.begin(); at != by_use_.end(); ++at) by_sender_[at->sender] = at;
}

LOCKSTEP_SEQUENCER_DECL sender_table& sender_table::operator=(sender_table other) noexcept {
  limits_ = other.limits_;
  time_ns_ = other.time_ns_;
  forgotten_ns_ = other.forgotten_ns_;
  remembered_ = other.remembered_;
  by_use_.swap(other.by_use_);
  by_sender_.swap(other.by_sender_);
  return *this;
}

LOCKSTEP_SEQUENCER_DECL sender_table::session& sender_table::find_or_open(sender_id sender) {
  const auto [found, is_new] = by_sender_.try_emplace(sender);
  if (is_new) {
    found->second = by_use_.emplace(by_use_.end());
    found->second->sender = sender;
    found->second->used_ns = time_ns_;
  }
  return *found->second;
}

LOCKSTEP_SEQUENCER_DECL void sender_table::deliver(const entry& delivered, index_t index) {
  time_ns_ = std::max(time_ns_ + 1, delivered.time_ns);
  while (!by_use_.empty() && time_ns_ - by_use_.front().used_ns > limits_.expiry_ns) forget_oldest();
  session& used = find_or_open(delivered.sender);
  if (used.last == 0) ++remembered_;
  if (delivered.n != used.last + 1) used.numbers.clear();  // the sender expired, and then restarted or continued
  used.last = delivered.n;
  used.numbers.push_back(index);
  if (used.numbers.size() > limits_.window) used.numbers.pop_front();
  if (delivered.n <= used.pending_last && delivered.n > used.pending_last - used.pending)
    used.pending = used.pending_last - delivered.n;
  used.used_ns = time_ns_;
  by_use_.splice(by_use_.end(), by_use_, by_sender_.at(delivered.sender));
  while (remembered_ > limits_.max_senders) forget_oldest();
}

/// Forgets the delivered messages of the least recently used sender. Its pending messages stay.
LOCKSTEP_SEQUENCER_DECL void sender_table::forget_oldest() {
  session& oldest = by_use_.front();
  if (oldest.last != 0) {
    forgotten_ns_ = oldest.used_ns;
    --remembered_;
  }
  if (oldest.pending == 0) {
    by_sender_.erase(oldest.sender);
    by_use_.pop_front();
    return;
  }
  oldest.last = 0;
  oldest.numbers.clear();
  oldest.used_ns = time_ns_;
  by_use_.splice(by_use_.end(), by_use_, by_use_.begin());
}

LOCKSTEP_SEQUENCER_DECL void sender_table::encode(byte_buffer& buffer) const {
  field_writer out(buffer);
  out.number(time_ns_).number(forgotten_ns_).number(std::uint64_t{remembered_});
  for (const session& each : by_use_) {
    if (each.last == 0) continue;
    out.number(each.sender).number(each.used_ns).number(each.last).number(std::uint64_t{each.numbers.size()});
    for (std::size_t i = 0; i != each.numbers.size(); ++i) out.number(each.numbers[i]);
  }
}

LOCKSTEP_SEQUENCER_DECL std::optional<sender_table> sender_table::decode(field_reader& reader,
                                                                         const sender_limits& limits) {
  sender_table made(limits);
  made.time_ns_ = reader.number<std::uint64_t>();
  made.forgotten_ns_ = reader.number<std::uint64_t>();
  std::uint64_t before_ns = 0;
  for (auto left = reader.number<std::uint64_t>(); left != 0 && reader.good(); --left) {
    const auto sender = reader.number<sender_id>();
    if (made.by_sender_.contains(sender)) return std::nullopt;
    session& each = made.find_or_open(sender);
    ++made.remembered_;
    each.used_ns = reader.number<std::uint64_t>();
    each.last = reader.number<std::uint64_t>();
    const auto numbers = reader.number<std::uint64_t>();
    if (each.last == 0 || numbers > each.last || each.used_ns < before_ns || each.used_ns > made.time_ns_) {
      return std::nullopt;
    }
    before_ns = each.used_ns;
    for (std::uint64_t i = 0; i != numbers && reader.good(); ++i) {
      each.numbers.push_back(reader.number<index_t>());
      if (each.numbers.size() > limits.window) each.numbers.pop_front();
    }
  }
  return reader.good() ? std::optional(std::move(made)) : std::nullopt;
}

LOCKSTEP_SEQUENCER_DECL sender_table::verdict sender_table::check(sender_id sender, std::uint64_t n,
                                                                  std::uint64_t since_ns) const {
  const auto found = by_sender_.find(sender);
  if (found == by_sender_.end()) {
    return {n == 1 && since_ns >= forgotten_ns_ ? what::next : what::unknown};
  }
  const session& known = *found->second;
  const std::uint64_t newest = known.pending != 0 ? known.pending_last : known.last;
  if (n > newest) return {n == newest + 1 ? what::next : what::out_of_turn};
  if (n > newest - known.pending) return {what::pending};
  if (n > known.last || known.last - n >= known.numbers.size()) return {what::forgotten};
  return {what::ordered, known.numbers[known.numbers.size() - 1 - (known.last - n)]};
}

LOCKSTEP_SEQUENCER_DECL index_t sender_table::find_lost(const sender_table& earlier) const {
  for (const session& each : earlier.by_use_) {
    if (each.numbers.size() == 0 || each.used_ns <= forgotten_ns_) continue;
    const index_t index = each.numbers[each.numbers.size() - 1];
    const verdict here = check(each.sender, each.last, 0);
    if (here.is != what::forgotten && here.index != index) return index;
  }
  return 0;
}

LOCKSTEP_SEQUENCER_DECL void sender_table::number(sender_id sender, std::uint64_t n) {
  session& known = find_or_open(sender);
  known.pending = known.pending != 0 && n == known.pending_last + 1 ? known.pending + 1 : 1;
  known.pending_last = n;
}

LOCKSTEP_SEQUENCER_DECL void sender_table::forget_pending() {
  for (auto at = by_use_.begin(); at != by_use_.end();) {
    at->pending = 0;
    const auto next = std::next(at);
    if (at->last == 0) {
      by_sender_.erase(at->sender);
      by_use_.erase(at);
    }
    at = next;
  }
}

}  // namespace lockstep::sequencer
