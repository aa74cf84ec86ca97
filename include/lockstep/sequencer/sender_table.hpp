// The table by which a sequencer detects repeated submissions.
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

/// How long and how much a sender_table remembers. The limits must be the same on every node.
struct sender_limits {
  std::uint64_t expiry_ns = 3600ull * 1'000'000'000;  ///< a sender is forgotten after this much log time of silence
  std::size_t max_senders = 10'000;                   ///< beyond this, the least recently active sender is forgotten
  std::size_t window = 64;                            ///< how many numbers of each sender are remembered, at least 1
};

/// Remembers the numbers of each sender's messages, so that a message is ordered exactly once however often it is
/// submitted. Its record of delivered messages depends only on those messages, so it is the same on every node.
///
/// Memory is bounded by max_senders * (window + a sender's messages in flight).
///
/// Thread safety: none.
class sender_table {
 public:
  /// The classes of submitted messages. The leader numbers only a `next` one.
  enum class what : std::uint8_t { next, pending, ordered, forgotten, out_of_turn, unknown };
  /// The result of check().
  struct verdict {
    what is = what::next;
    index_t index = 0;  ///< ordered: its number
  };

  /// Starts with no sender, at log time 0.
  explicit sender_table(const sender_limits& limits = {});
  /// Makes an independent copy, in time linear in the number of senders.
  sender_table(const sender_table& other);
  sender_table(sender_table&&) = default;
  /// Replaces the whole table, including its limits.
  sender_table& operator=(sender_table other) noexcept;

  /// Records a delivered message. Call it in the order of delivery.
  void deliver(const entry& delivered, index_t index);

  /// Encodes the record of delivered messages:
  ///   | time_ns u64 | forgotten_ns u64 | senders u64 | for each sender, least recently used first:
  ///     sender u64 | used_ns u64 | last u64 | numbers u64 | that many numbers u64, of the messages up to `last` |
  void encode(byte_buffer& buffer) const;
  /// Returns nothing if `reader` does not begin with a valid table.
  static std::optional<sender_table> decode(field_reader& reader, const sender_limits& limits);

  // --- leader only: messages that are numbered but not yet delivered

  /// Classifies a submitted message. `since_ns` is the log time when the sender began, before all of its messages. A
  /// first message is refused if a sender that was active since then has been forgotten, because it may be the same
  /// one.
  [[nodiscard]] verdict check(sender_id sender, std::uint64_t n, std::uint64_t since_ns) const;
  /// Marks a message as pending, so that check() recognizes it before it is delivered.
  void number(sender_id sender, std::uint64_t n);
  /// Drops the marks of number(), and the senders that have no delivered message.
  void forget_pending();

  // --- accessors

  /// The log time of the last delivered message, raised if needed so that it increases with every message.
  [[nodiscard]] std::uint64_t time_ns() const noexcept { return time_ns_; }
  /// The number of senders, including those that have only pending messages.
  [[nodiscard]] std::size_t size() const noexcept { return by_use_.size(); }
  /// A message of `earlier` that this table's order certainly lacks; 0: none. A forgotten sender proves nothing.
  [[nodiscard]] index_t find_lost(const sender_table& earlier) const;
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

}  // namespace lockstep::sequencer

#ifndef LOCKSTEP_SEPARATE_SEQUENCER
#include "lockstep/sequencer/detail/sender_table_impl.hpp"
#endif
