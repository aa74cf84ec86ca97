// The messages between the nodes of a Raft group. Plain data: raft/codec.hpp encodes them.
//
// Terms and names are those of Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", figure 2,
// and of Ongaro's dissertation ("Consensus: Bridging Theory and Practice") for the extensions.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/log/batch.hpp"

#include <cstdint>

namespace lockstep::raft {

/// A term has at most one leader. It is the epoch of the records that this leader creates.
using term_t = epoch_t;

/// The kinds of Raft messages. Each number is also the kind of the message's frame.
enum class message_type : std::uint8_t {
  vote_request = 1,
  vote_response = 2,
  append = 3,
  append_response = 4,
  heartbeat = 5,
  heartbeat_response = 6,
  read_request = 7,  ///< a follower asks its leader for an index to read at (dissertation, section 6.4)
  read_response = 8,
  timeout_now = 9,  ///< the leader asks a follower to become leader in its place (section 3.10)
  snapshot_offer = 10,
};

/// A message between two nodes. Each field lists the message types that use it. It is zero in the others.
struct message {
  message_type type = message_type::heartbeat;
  node_id from = 0;
  node_id to = 0;
  term_t term = 0;

  /// vote_request: the candidate's last record. append: the record before `records`. snapshot_offer: the last record
  /// that the snapshot covers. Rejected append_response: the last record that may match, without its chain. A chain of
  /// 0 is unknown and is never compared.
  position at;
  /// append, heartbeat: the leader's commit index. A heartbeat caps it at the index that the receiver has acknowledged.
  index_t commit = 0;
  /// append_response, heartbeat_response: the last index that is durable and matches the leader's log, or the rejected
  /// index. read_response: the read index, or 0 if the sender is not the leader.
  index_t index = 0;
  /// heartbeat, heartbeat_response: the round in which the leader confirms its leadership.
  /// read_request, read_response: the id of the follower's read.
  std::uint64_t round = 0;

  bool pre = false;       ///< vote_request, vote_response: a pre-vote, which starts no term (section 9.6)
  bool quiet = false;     ///< heartbeat: no more heartbeats follow while the group is idle
  bool transfer = false;  ///< vote_request: the leader asked for this election, so stickiness does not apply
  bool granted = false;   ///< vote_response
  bool rejected = false;  ///< append_response: the append's `at` does not match
  bool lost = false;      ///< rejected append_response: the sender's disk may have lost acknowledged records

  /// append: the records after `at`, with valid headers and ascending indexes. The log checks their chain.
  record_batch records;
};

}  // namespace lockstep::raft
