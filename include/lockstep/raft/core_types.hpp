// The options, the stored state, the effects and the status of raft/core.hpp. Plain data.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/time.hpp"
#include "lockstep/log/format.hpp"
#include "lockstep/quorum/config.hpp"
#include "lockstep/raft/message.hpp"
#include "lockstep/raft/progress.hpp"
#include "lockstep/state/group_id.hpp"

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::raft {

using lockstep::instant;

/// Record kinds in addition to data_record. A leader begins its term with an epoch_record, which names the group.
inline constexpr record_kind config_record = 2;   ///< the payload is a configuration
inline constexpr record_kind witness_record = 3;  ///< replaces a record with a payload in a witness's log

/// A node's part in its term. A pre_candidate asks whether it could win before it starts a new term.
enum class role : std::uint8_t { follower, pre_candidate, candidate, leader };

/// State that must be durable before the node sends a message that depends on it.
struct hard_state {
  term_t term = 0;
  node_id vote = 0;  ///< the candidate that this node voted for in `term`; 0: none

  friend bool operator==(const hard_state&, const hard_state&) = default;
};

/// A configuration and the index of its record.
struct placed_configuration {
  index_t index = 0;  ///< 0: it came from a snapshot or a bootstrap, not from the log
  configuration config;
};

/// One node's identity, and Raft's timeouts and limits.
struct core_options {
  node_id id = 0;
  std::uint64_t seed = 0;  ///< randomizes election timeouts; must differ between nodes

  /// A voter campaigns when it has not heard from a leader for this long, plus up to 50% of jitter. A leader steps down
  /// when it has not heard from a quorum for this long. Must be the same on every node.
  instant election_timeout = std::chrono::milliseconds(1000);
  instant heartbeat_interval = std::chrono::milliseconds(100);

  /// A node with a lower priority waits longer before it campaigns, up to one more timeout at priority 1. At 0 it never
  /// campaigns. Leave a quorum without such a node: it will not vote for a candidate whose log is behind its own.
  std::uint8_t priority = 100;

  /// Enables lease reads: the fraction by which the clock rates of leader and followers may differ (0.01: one second in
  /// a hundred). At 0 the leader asks a quorum for every round of reads. Leases are unsafe on machines that are
  /// suspended or restored from an image, because the lease stops with their clocks. Must be the same on every node.
  double lease_drift = 0;

  /// The group goes quiet when it has been idle for this long and all records are committed and on every member; 0:
  /// never. The leader announces that heartbeats stop, and the followers stop expecting them. The driver must then call
  /// disconnected() promptly, because nothing else shows a follower that a quiet leader is gone.
  instant quiesce_after{};
  /// The group also goes quiet while members have been silent for an election timeout, for example on a machine that is
  /// down. The leader's probe on a new connection to such a member ends the quiet state.
  bool quiesce_without_silent_members = false;

  inflights_limits in_flight;                       ///< limits the unacknowledged appends to each follower
  std::uint64_t max_uncommitted_bytes = 64u << 20;  ///< more proposals are refused as overloaded

  /// A leader steps down when its disk has made no progress for this long, so that another node can take over.
  /// After a fifth of it any node reports trouble, and a leader hands over if the others commit without it.
  instant disk_stall_timeout = std::chrono::seconds(10);

  /// A damaged log may lack records that this node has acknowledged. The node neither votes nor campaigns until its log
  /// reaches this index again, or has all that a leader may count on it for; see core::must_refill(). If the extent of
  /// the loss is unknown, set it to the greatest index_t.
  index_t must_refill = 0;

  /// The identity that this node assigns if it is the group's first leader, see draw_group(); 0: none.
  group_id new_group = 0;
};

/// A group's identity and the record that assigned it.
struct placed_group {
  index_t index = 0;  ///< 0: it was known before the log began
  group_id id = 0;    ///< 0: this log has not assigned one
};

/// The state that a core recovers after a restart.
struct stored_state {
  hard_state hard;
  index_t commit = 0;  ///< known to be committed, e.g. a snapshot's index; not before the log's base
  std::vector<placed_configuration> configurations;  ///< the one in force at `commit`, and all later ones
  placed_group group;
};

/// A record that the leader creates.
struct own_record {
  record_kind kind = data_record;
  bytes_view payload;  ///< valid until the next input; a proposal's points into the proposer's bytes
};

/// The answer to read(): the read may be served once the state machine has applied `index`.
struct released_read {
  std::uint64_t id = 0;
  index_t index = 0;  ///< 0: refused, because the leader has changed or is unreachable
};

/// The work that an input leaves to the driver, in order. References are valid until the next input.
struct effects {
  std::optional<hard_state> persist;   ///< 1. make this durable before anything else
  std::optional<index_t> truncate;     ///< 2. remove the records after this index
  record_batch append;                 ///< 3. stage these records unchanged; they continue the log
  std::vector<own_record> append_own;  ///<    or create these records in term()
  std::vector<message> send;           ///< 4. send these; do not wait for the staged records to be durable
  std::vector<released_read> reads;    ///< 5. answer these reads
  bool offer_accepted = false;         ///< 6. receive the offered snapshot
  std::string refused;  ///< if not empty: why this node rejects the sender as leader; close the connection
  index_t lost = 0;     ///< if not 0: the log ends before this acknowledged index; the node must stop
  std::string broken;   ///< if not empty: the group has violated a Raft invariant; the node must stop
  index_t apply = 0;    ///< last: apply the records up to this index, which is the core's applicable()

  /// Empties all fields, and keeps the vectors' memory for the next input.
  void clear() {
    persist.reset();
    truncate.reset();
    append = {};
    append_own.clear();
    send.clear();
    reads.clear();
    offer_accepted = false;
    refused.clear();
    lost = 0;
    broken.clear();
    apply = 0;
  }
};

/// Describes the next message for a follower.
struct append_plan {
  /// What the driver sends.
  enum class what : std::uint8_t {
    nothing,   ///< wait: the follower is up to date, or its window is full
    records,   ///< send as many of [next, last] as fit in a message, at least one
    commit,    ///< send an empty append, to pass on `commit` or to probe
    snapshot,  ///< send a snapshot: the record before `next` has been compacted
  };
  what send = what::nothing;
  index_t next = 0;
  index_t last = 0;
  index_t commit = 0;
  bool payloads = true;   ///< false: the follower is a witness, and a witness_record may replace each data_record
  bool may_wait = false;  ///< with what::commit: it is no probe, and no read waits for it
};

/// A leader's view of another member, for monitoring. Plain data.
struct peer_status {
  node_id id = 0;
  bool votes = false;
  bool heard = false;  ///< it responded within the last election timeout
  progress::state_t state = progress::state_t::probe;
  index_t match = 0;
  index_t next = 0;
  index_t lag = 0;  ///< the number of records that it has not acknowledged
};

/// The state of a core, for monitoring. Plain data.
struct core_status {
  node_id id = 0;
  raft::role role = raft::role::follower;
  node_id leader = 0;  ///< 0: none is known
  term_t term = 0;
  index_t commit = 0;
  index_t applicable = 0;
  index_t last = 0;
  bool quiet = false;
  configuration members;
  index_t members_index = 0;       ///< not committed while above `commit`
  std::size_t quorum = 0;          ///< the size of a majority of the incoming voters
  std::vector<peer_status> peers;  ///< leader only: all other members
  std::string last_change;         ///< why the node last campaigned or stepped down
};

}  // namespace lockstep::raft
