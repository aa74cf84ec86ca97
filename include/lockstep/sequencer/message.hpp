// The messages between the nodes of a sequencer, and between a node and its clients. Plain data.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/time.hpp"
#include "lockstep/log/batch.hpp"
#include "lockstep/sequencer/entry.hpp"

#include <chrono>
#include <cstdint>
#include <optional>

namespace lockstep::sequencer {

using lockstep::instant;

/// The kinds of sequencer messages. The numbers are sent between nodes.
enum class message_type : std::uint8_t {
  takeover = 1,         ///< a new leader fences older leaders and asks where the receiver's log ends
  takeover_answer = 2,  ///< accepts the new leader and reports the end of the log
  records = 3,          ///< a position and the records after it, from the leader or a takeover's source
  fetch = 4,            ///< asks for the records after a position, or compares that position
  compacted = 5,        ///< answers a fetch of records that are no longer kept
  ack = 6,        ///< the follower's log is durable and matches the leader's up to `index`; the leader may repeat it
  refused = 7,    ///< the receiver's epoch is stale
  submit = 8,     ///< asks the leader to number a message
  submitted = 9,  ///< the leader's answer to submit
};

/// The result of a submission.
enum class submit_status : std::uint8_t {
  ordered,         ///< delivered, now or earlier, under exactly one number
  forgotten,       ///< ordered, but its number is no longer remembered
  out_of_turn,     ///< not ordered: earlier messages of the sender are missing
  unknown_sender,  ///< not ordered now: the session has expired, and earlier attempts may have succeeded
  overloaded,      ///< not ordered: it could not finish in time, or the leader has no room
  not_leader,      ///< not ordered: no leader is known, or it is still taking over, or it was deposed
};

/// A message to be ordered. The sender resubmits it unchanged until it is answered as ordered, and may submit later
/// messages in the meantime.
struct submission {
  sender_id sender = 0;
  std::uint64_t n = 0;         ///< each sender counts 1, 2, 3…
  std::uint64_t since_ns = 0;  ///< log_time_ns() when the sender began, not when this message was made
  bytes_view payload;
};

/// The answer to a client that submitted a message at this node.
struct answer {
  sender_id sender = 0;
  std::uint64_t n = 0;
  submit_status status = submit_status::ordered;
  /// ordered: the message's number. out_of_turn, unknown_sender: the last number that the answering node has delivered;
  /// later messages may exist elsewhere.
  index_t index = 0;
};

/// The result of a submission, which may be unknown.
struct outcome {
  /// Empty if the result is unknown. The message may or may not be ordered: submit it again with the same n.
  std::optional<submit_status> status;
  index_t index = 0;  ///< ordered: its number

  /// Whether the message is in the order under the number `index`. False does not prove that it is absent: see
  /// `status`.
  [[nodiscard]] bool ordered() const noexcept { return status == submit_status::ordered; }
};

/// A message between two nodes. Each field lists the message types that use it. It is zero in the others.
struct message {
  message_type type = message_type::records;
  node_id from = 0;
  node_id to = 0;
  epoch_t epoch = 0;  ///< the sender's

  /// takeover_answer: the last durable record. fetch: a record of the requester. records: the sender's record before
  /// `records`. A position that a leader sends stays valid for its whole epoch.
  position at;
  /// records: the last index to send. If it exceeds at.index, the driver attaches as many records after `at` as fit, at
  /// least one. fetch: the last index wanted, or at.index for a comparison only. ack: the last durable index.
  /// submitted: see answer.
  index_t index = 0;
  /// records from a leader: the end of the order when its epoch began.
  position start;
  /// records from a leader: a node may deliver its durable records up to this index.
  index_t bound = 0;
  epoch_t accepted = 0;    ///< takeover_answer: see hard_state
  node_id leader = 0;      ///< refused: the leader of `epoch`
  bool wants_ack = false;  ///< records
  bool lost = false;       ///< takeover_answer: see hard_state

  sender_id sender = 0;                           ///< submit, submitted
  std::uint64_t n = 0;                            ///< submit, submitted
  std::uint64_t since_ns = 0;                     ///< submit: see submission
  submit_status status = submit_status::ordered;  ///< submitted
  bytes_view payload;                             ///< submit; valid until the next input

  /// records: the records after `at`, with valid headers and ascending indexes. The log checks their chain.
  record_batch records;
};

}  // namespace lockstep::sequencer
