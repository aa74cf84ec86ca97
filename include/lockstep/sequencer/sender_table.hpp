// sender_table: remembers the numbers of each sender's messages, so that a message is ordered exactly once however
// often it is submitted. Pure: its record of delivered messages depends only on those messages, so it is the same on
// every node.
//
// Memory is bounded by max_senders * (window + a sender's messages in flight).
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/sequencer/detail/ring.hpp"
#include "lockstep/sequencer/entry.hpp"

#include <algorithm>
#include <cassert>
#include <cstddef>
#include <cstdint>
#include <list>
#include <optional>
#include <unordered_map>
#include <utility>

namespace lockstep::sequencer {

/// The limits must be the same on every node.
struct sender_limits {
  std::uint64_t expiry_ns = 3600ull * 1'000'000'000;  ///< a sender is forgotten after this much log time of silence
  std::size_t max_senders = 10'000;                   ///< beyond this, the least recently active sender is forgotten
  std::size_t window = 64;                            ///< how many numbers of each sender are remembered, at least 1
};

/// See the top of this file. Thread safety: none.
class sender_table {
 public:
  enum class what : std::uint8_t { next, pending, ordered, forgotten, out_of_turn, unknown };
  struct verdict {
    what is = what::next;
    index_t index = 0;  ///< ordered: its number
  };

  explicit sender_table(const sender_limits& limits = {}) : limits_(limits) { assert(limits.window != 0); }
  sender_table(const sender_table& other)
      : limits_(other.limits_),
        time_ns_(other.time_ns_),
        forgotten_ns_(other.forgotten_ns_),
        remembered_(other.remembered_),
        by_use_(other.by_use_) {
    for (auto at = by_use_.begin(); at != by_use_.end(); ++at) by_sender_[at->sender] = at;
  }
  sender_table(sender_table&&) = default;
  sender_table& operator=(sender_table other) noexcept {
    limits_ = other.limits_;
    time_ns_ = other.time_ns_;
    forgotten_ns_ = other.forgotten_ns_;
    remembered_ = other.remembered_;
    by_use_.swap(other.by_use_);
    by_sender_.swap(other.by_sender_);
    return *this;
  }

  /// Records a delivered message. Call it in the order of delivery.
  void deliver(const entry& delivered, index_t index);

  /// Encodes the record of delivered messages:
  ///   | time_ns u64 | forgotten_ns u64 | senders u64 | for each sender, least recently used first:
  ///     sender u64 | used_ns u64 | last u64 | numbers u64 | that many numbers u64, of the messages up to `last` |
  void encode(byte_buffer& to) const;
  /// Returns nothing if `from` does not begin with a valid table.
  static std::optional<sender_table> decode(field_reader& from, const sender_limits& limits);

  // --- leader only: messages that are numbered but not yet delivered

  /// Classifies a submitted message. `since_ns` is the log time when the sender began, before all of its messages. A
  /// first message is refused if a sender that was active since then has been forgotten, because it may be the same
  /// one.
  [[nodiscard]] verdict check(sender_id sender, std::uint64_t n, std::uint64_t since_ns) const;
  void number(sender_id sender, std::uint64_t n);
  void forget_pending();

  // --- accessors

  /// The log time of the last delivered message, raised if needed so that it increases with every message.
  [[nodiscard]] std::uint64_t time_ns() const noexcept { return time_ns_; }
  [[nodiscard]] std::size_t size() const noexcept { return by_use_.size(); }
  /// Compares the records of delivered messages, and ignores pending ones.
  friend bool operator==(const sender_table& a, const sender_table& b) {
    auto left = a.by_use_.begin();
    auto right = b.by_use_.begin();
    for (;; ++left, ++right) {
      left = std::find_if(left, a.by_use_.end(), [](const session& each) { return each.last != 0; });
      right = std::find_if(right, b.by_use_.end(), [](const session& each) { return each.last != 0; });
      if (left == a.by_use_.end() || right == b.by_use_.end()) break;
      if (left->sender != right->sender || left->used_ns != right->used_ns || left->last != right->last ||
          !(left->numbers == right->numbers)) {
        return false;
      }
    }
    return a.time_ns_ == b.time_ns_ && a.forgotten_ns_ == b.forgotten_ns_ && left == a.by_use_.end() &&
           right == b.by_use_.end();
  }

 private:
  struct session {
    sender_id sender = 0;
    std::uint64_t used_ns = 0;
    std::uint64_t last = 0;          // the last delivered n; 0: none is remembered
    detail::ring<index_t> numbers;   // the numbers of the delivered messages up to `last`
    std::uint64_t pending_last = 0;  // the newest of the pending ones
    std::uint64_t pending = 0;
  };
  using session_list = std::list<session>;

  session& find_or_open(sender_id sender);
  void forget_oldest();

  sender_limits limits_;
  std::uint64_t time_ns_ = 0;
  std::uint64_t forgotten_ns_ = 0;  // the latest activity of any forgotten sender
  std::size_t remembered_ = 0;      // senders with delivered messages
  session_list by_use_;             // least recently used first
  std::unordered_map<sender_id, session_list::iterator> by_sender_;
};

// --- implementation

inline sender_table::session& sender_table::find_or_open(sender_id sender) {
  const auto [found, is_new] = by_sender_.try_emplace(sender);
  if (is_new) {
    found->second = by_use_.emplace(by_use_.end());
    found->second->sender = sender;
    found->second->used_ns = time_ns_;
  }
  return *found->second;
}

inline void sender_table::deliver(const entry& delivered, index_t index) {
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
inline void sender_table::forget_oldest() {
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

inline void sender_table::encode(byte_buffer& to) const {
  field_writer out(to);
  out.number(time_ns_).number(forgotten_ns_).number(std::uint64_t{remembered_});
  for (const session& each : by_use_) {
    if (each.last == 0) continue;
    out.number(each.sender).number(each.used_ns).number(each.last).number(std::uint64_t{each.numbers.size()});
    for (std::size_t i = 0; i != each.numbers.size(); ++i) out.number(each.numbers[i]);
  }
}

inline std::optional<sender_table> sender_table::decode(field_reader& from, const sender_limits& limits) {
  sender_table made(limits);
  made.time_ns_ = from.number<std::uint64_t>();
  made.forgotten_ns_ = from.number<std::uint64_t>();
  std::uint64_t before_ns = 0;
  for (auto left = from.number<std::uint64_t>(); left != 0 && from.good(); --left) {
    const auto sender = from.number<sender_id>();
    if (made.by_sender_.contains(sender)) return std::nullopt;
    session& each = made.find_or_open(sender);
    ++made.remembered_;
    each.used_ns = from.number<std::uint64_t>();
    each.last = from.number<std::uint64_t>();
    const auto numbers = from.number<std::uint64_t>();
    if (each.last == 0 || numbers > each.last || each.used_ns < before_ns || each.used_ns > made.time_ns_) {
      return std::nullopt;
    }
    before_ns = each.used_ns;
    for (std::uint64_t i = 0; i != numbers && from.good(); ++i) {
      each.numbers.push_back(from.number<index_t>());
      if (each.numbers.size() > limits.window) each.numbers.pop_front();
    }
  }
  return from.good() ? std::optional(std::move(made)) : std::nullopt;
}

inline sender_table::verdict sender_table::check(sender_id sender, std::uint64_t n, std::uint64_t since_ns) const {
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

inline void sender_table::number(sender_id sender, std::uint64_t n) {
  session& known = find_or_open(sender);
  known.pending = known.pending != 0 && n == known.pending_last + 1 ? known.pending + 1 : 1;
  known.pending_last = n;
}

inline void sender_table::forget_pending() {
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
