// The numbering and the retries of one sender's messages, without I/O.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/sequencer/message.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

namespace lockstep::sequencer {

/// When a session sends a message again, and how many it keeps in flight.
struct session_options {
  instant resend_after = std::chrono::seconds(1);  ///< after this long without any answer
  /// The wait after a refusal. It doubles with each overloaded or not_leader in a row, up to `resend_after`, so that
  /// the retries of many clients do not swamp the nodes.
  instant retry_after = std::chrono::milliseconds(50);
  /// A rejection ends the session at once if the rejecting node's order covers all answers so far. A node with a
  /// shorter order must keep rejecting for this long on one connection, because it may be a partitioned, deposed
  /// leader. Such a leader notices within core_options::takeover_limit plus the longest message delay.
  instant doubt = std::chrono::seconds(3);
  /// The most unanswered messages. Above sender_limits::window, some answers may lack their numbers. The window halves,
  /// down to 1, on timeouts and overload, and grows again with answers, so that clients share the capacity.
  std::size_t most_in_flight = 64;
};

/// Gets each of a client's messages into the order exactly once, whichever nodes fail. It has no I/O and no clock;
/// basic_submitter adds those.
///
/// @code
///   sequencer::session mine(random_id, log_time_of_the_node);
///   mine.say(text);
///   while (const auto next = mine.next(now)) send(*next);    // while there is a connection, to any node
///   if (const auto done = mine.heard(answer, now)) show(done->n, done->index);
///   mine.reconnected();                                       // to the same node or another one
///   ... again at mine.deadline()
/// @endcode
///
/// The session resends unanswered messages. The nodes recognize duplicates by their sender and number.
///
/// Limits: a session is not persistent. A restarted client takes a new sender_id, and does not learn the results of its
/// earlier messages. Once has_ended(), the results of the sent but unanswered messages stay unknown.
///
/// Thread safety: none.
class session {
 public:
  /// Starts a sender that has no messages yet.
  /// @param sender    must be unique, for example random.
  /// @param since_ns  a node's log time (basic_node::log_time_ns()), requested after `sender` was chosen.
  /// @param options   the timeouts and the window.
  session(sender_id sender, std::uint64_t since_ns, session_options options = {});

  /// Queues a copy of `payload`. Returns its number among this client's messages, starting at 1.
  std::uint64_t say(bytes_view payload);

  /// Returns the next message that is due, if any, and marks it as sent.
  /// @return a view, valid until heard().
  std::optional<submission> next(instant now);

  /// A message that is ordered now.
  struct ordered {
    std::uint64_t n = 0;
    index_t index = 0;  ///< 0: its number is no longer remembered
  };
  /// Handles a node's answer. Returns the message if this is the first answer that reports it as ordered.
  std::optional<ordered> heard(const answer& reply, instant now);

  /// An attempt has ended without an answer. If it was the first, the message is due again after `retry_after`.
  void unanswered(const submission& attempt, instant now) noexcept;

  /// Drops message `n` if each attempt with it and with the later ones was refused. Their numbers then fall by one.
  /// It needs a transport that reports its losses, because no copy of an attempt may arrive later.
  bool withdraw(std::uint64_t n);

  /// Makes all unanswered messages due at once, because the previous connection may have lost them.
  void reconnected() noexcept;

  /// For a transport that ends each attempt with heard(), unanswered() or reconnected(): no attempt times out.
  void set_transport_reports_loss(bool enabled) noexcept {
    transport_reports_loss_ = enabled;
    unattended_ = 0;
  }

  /// The time when next() may return another message.
  [[nodiscard]] instant deadline() const noexcept;

  /// Whether the nodes have rejected this sender. Call begin_again() to continue. There are three causes:
  ///   - The sender was silent for sender_limits::expiry_ns of log time, which jumps with the leader's wall clock.
  ///   - The sender has no ordered message yet, and may be confused with a forgotten one that was active after
  ///     `since_ns`.
  ///   - The nodes have lost messages that they answered as ordered, which can happen without quorum_acks.
  [[nodiscard]] bool has_ended() const noexcept { return ended_; }
  /// Continues as a new sender. Messages that are certainly not ordered keep their order and are renumbered from 1.
  /// @return the old numbers of the abandoned messages, which may or may not be ordered.
  std::vector<std::uint64_t> begin_again(sender_id sender, std::uint64_t since_ns);

  /// The id under which messages are submitted. begin_again() changes it.
  [[nodiscard]] sender_id sender() const noexcept { return sender_; }
  /// How many messages are not known to be ordered.
  [[nodiscard]] std::size_t pending() const noexcept;

 private:
  struct message_state {
    std::vector<std::byte> payload;
    instant due;
    std::optional<index_t> index;  // set once it is ordered
    unsigned sent = 0;             // the attempts that were not refused
    bool is_under_way = false;     // the last attempt has not ended
  };

  /// Shrinks only once for messages that time out together.
  void shrink_window(instant now) noexcept;
  /// Grows as in TCP: by one for each answer during slow start, then by one for each full window of answers.
  void grow_window() noexcept;

  /// The sender id adds jitter, so that clients that were refused together do not retry together.
  [[nodiscard]] instant retry_wait() const noexcept;

  [[nodiscard]] std::size_t attended() const noexcept { return std::max(unattended_, first_) - first_; }
  void due_at(instant when) noexcept;
  [[nodiscard]] instant due_of(const message_state& which) const noexcept;

  const session_options options_;
  sender_id sender_;
  std::uint64_t since_ns_;
  std::uint64_t first_ = 1;             // the number of messages_.front()
  std::deque<message_state> messages_;  // begins with the first message not known to be ordered
  index_t known_ = 0;                   // the highest number in any `ordered` answer
  std::optional<instant> doubted_;      // since when leaders with a shorter order have rejected the session
  unsigned refusals_ = 0;               // consecutive refusals that affect all messages
  std::optional<instant> refused_until_;
  std::size_t window_ = options_.most_in_flight;            // the current limit of unanswered messages
  std::size_t slow_start_limit_ = options_.most_in_flight;  // half of the last window that was too large
  std::size_t answered_ = 0;                                // answers since the window last grew
  std::optional<instant> shrunk_at_;
  std::uint64_t unattended_ = 0;  // no message before this number can become due by time alone
  bool ended_ = false;
  instant silent_at_ = instant::min();  // `resend_after` past the time when first_ last rose
  bool transport_reports_loss_ = false;
};

}  // namespace lockstep::sequencer

#ifndef LOCKSTEP_SEPARATE_SEQUENCER
#include "lockstep/sequencer/detail/session_impl.hpp"
#endif
