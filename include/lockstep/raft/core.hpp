// Raft as a pure state machine.
//
// To follow a proposal, read detail/core/replication.hpp. tests/traces/ shows the messages of typical scenarios.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/random.hpp"
#include "lockstep/base/time.hpp"
#include "lockstep/log/core_log.hpp"
#include "lockstep/log/format.hpp"
#include "lockstep/quorum/confchange.hpp"
#include "lockstep/quorum/majority.hpp"
#include "lockstep/raft/core_types.hpp"

#include <chrono>
#include <concepts>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

namespace lockstep::raft {

using lockstep::core_log;

/// One node's part in a Raft group. It is a pure state machine without I/O, clock or suspension. raft::basic_node runs
/// it on a log and a network.
///
/// @code
///   raft::core<log_type> core(options, log, stored, now);
/// a message arrived
/// core.deadline() has passed
/// a client wants to write
/// log.acked() has advanced
/// @endcode
///
/// Every input returns its effects. The driver performs them in the order in which `effects` lists them, and finishes
/// before the next input, so that the log always matches the core's view of it. The driver also ships the records:
/// whenever a follower's channel has room, it asks next_append() what to send.
///
/// The algorithm is Raft (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", called the paper
/// here, and Ongaro, "Consensus: Bridging Theory and Practice", the dissertation) with pre-vote (dissertation, 9.6),
/// leader stickiness and check-quorum (6.2, 9.6), leadership transfer (3.10), ReadIndex and leases (6.4), learners and
/// joint configurations that take effect when they are appended (4.1, 4.3), and a leader that writes to its own disk in
/// parallel with its followers (10.2.1).
///
/// Thread safety: none.
template <core_log Log>
class core {
 public:
  /// Starts as a follower from the stored state. `log` must outlive the core. Records after stored.commit may be
  /// truncated.
  core(const core_options& options, Log& log, stored_state stored, instant now);
  core(const core&) = delete;
  core& operator=(const core&) = delete;

  // --- inputs

  /// Advances the time. Call it at deadline(); extra calls are harmless.
  const effects& tick(instant now);
  /// Handles a message from a member or a future member. `incoming.to` must be this node.
  const effects& receive(const message& incoming, instant now);
  /// Reports that log.acked() may have advanced.
  const effects& persisted(instant now);

  /// Appends a record to the leader's log. Sets `ec` to not_leader, or to overloaded if too many bytes are uncommitted
  /// or a leadership transfer is in progress.
  const effects& propose(record_kind kind, bytes_view payload, error_code& ec);
  /// Appends a data record for each command, up to the first that propose() would refuse.
  const effects& propose_many(std::span<const bytes_view> commands);
  /// Proposes a membership change.
  /// @param changes  applied to members().
  /// @param ec  as for propose(). Also overloaded if the previous change is uncommitted, and wrong_node if the leader
  ///   would become a witness: it may have the only copy of some records.
  /// @param reason  set if the change itself is invalid; the call then has no effect.
  const effects& change_members(const change_list& changes, error_code& ec, change_error& reason);
  /// Leaves a joint configuration that does not end automatically.
  const effects& leave_joint(error_code& ec, change_error& reason);

  /// Requests a read index. The answer appears in effects.reads, now or later, under `id`, which must be unique among
  /// this node's pending reads. A follower asks its leader. Sets `ec` to not_leader if no leader is known.
  const effects& read(std::uint64_t id, instant now, error_code& ec);

  /// Transfers leadership to `peer_id` as soon as it has caught up, or gives up after an election timeout. Sets `ec` to
  /// not_leader, or to wrong_node if `peer_id` is not a voter that can lead.
  const effects& transfer(node_id peer_id, instant now, error_code& ec);

  /// Steps down because the log failed to append the records of the last effects.
  const effects& resign(std::string reason);

  /// From now on, behaves as if core_options::must_refill were the greatest index_t.
  const effects& await_refill(instant now);

  /// Reports a config_record that the driver has verified and appended. The configuration takes effect at once.
  const effects& adopt(index_t index, configuration config);
  /// Reports an appended epoch_record that names the group. This input has no effects.
  void adopt_group(index_t index, group_id id);

  /// Reports that an offered snapshot has replaced the log, which now begins at `last`. `config` was in force there,
  /// and `group` is the identity in the snapshot, or 0. Requires that needs_snapshot(at) held.
  const effects& installed(const position& last, configuration config, instant now, group_id group = 0);
  /// The driver must check this before it replaces the log: during the transfer, this node may have received and
  /// acknowledged later records.
  [[nodiscard]] bool needs_snapshot(const position& last);

  /// Reports that the connection to `other` is lost, with all messages in flight. A follower that loses its leader
  /// refuses its forwarded reads, because an answer may be lost or belong to a request from before a crash. If the
  /// leader was quiet, the follower restarts its election timer.
  const effects& disconnected(node_id other, instant now);
  /// Reports that `other` is not connected and its port refuses connections. If it was the leader, this node campaigns
  /// soon, and the pre-vote protects a leader that the others still hear. With leases it waits for the timeout.
  const effects& refused_by(node_id other, instant now);

  /// Reports that a long message to or from `other` made progress at `moment`. Heartbeats may wait behind it, so it
  /// counts as contact between a leader and its follower. It confirms no read and no lease. This input has no effects.
  void note_transfer(node_id other, instant moment);
  /// Reports that this node could not listen for this long, which is not the others' silence. It has no effects.
  void note_absence(instant length);
  /// Adds to the silence after which this node gives up its leader or its quorum. Leases stay as short as they are.
  void allow_delay(instant extra) noexcept { allowed_delay_ = std::max(extra, instant()); }

  // --- shipping: a leader's driver calls these for each other member

  /// Decides what to send to that member now. It changes nothing: report the message with sent() or snapshot_sent().
  [[nodiscard]] append_plan next_append(node_id peer_id);
  /// Reports a sent append of size `bytes` that ends at `last`. For an empty append, `last` is plan.next - 1.
  void sent(node_id peer_id, index_t last, std::uint64_t bytes, const append_plan& plan);
  /// Reports that a snapshot up to `index` is being sent. The follower's response or snapshot_failed() ends that state.
  void snapshot_sent(node_id peer_id, index_t index);
  /// Reports that a snapshot did not arrive. The leader probes that follower again.
  void snapshot_failed(node_id peer_id);

  // --- accessors

  /// The role after the last input. A deposed leader keeps its role until it notices.
  [[nodiscard]] raft::role role() const noexcept;
  /// The current term, which is durable once the last effects are performed.
  [[nodiscard]] term_t term() const noexcept { return hard_.term; }
  /// The candidate that this node has voted for in term(), or 0.
  [[nodiscard]] node_id vote() const noexcept { return hard_.vote; }
  /// This node's core_options::id.
  [[nodiscard]] node_id id() const noexcept { return options_.id; }
  /// The leader as far as this node knows, or 0 if it knows none.
  [[nodiscard]] node_id leader() const noexcept;
  /// The last index that this node knows to be committed. It never decreases.
  [[nodiscard]] index_t commit() const noexcept { return commit_; }
  /// The last index that may be applied: committed and locally durable, so that a crash leaves no state ahead of the
  /// log.
  [[nodiscard]] index_t applicable() const noexcept { return std::min(commit_, durable_); }
  /// The newest configuration in the log. It is in force even before it is committed.
  [[nodiscard]] const configuration& members() const noexcept { return configurations_.back().config; }
  /// The configuration in force at `index`, which must not precede the last compacted record.
  [[nodiscard]] const configuration& members_at(index_t index) const;
  /// The index of the record that holds members(). It is uncommitted while it exceeds commit().
  [[nodiscard]] index_t members_index() const noexcept { return configurations_.back().index; }
  /// The group's identity, or 0 if the log has none yet. A new leader may replace it until group_is_certain().
  [[nodiscard]] group_id group() const noexcept { return group_.id; }
  /// Whether the record that names group() is committed.
  [[nodiscard]] bool group_is_certain() const noexcept { return group_.id != 0 && group_.index <= commit_; }
  /// core_options::must_refill, or 0 once a leader has repaired this node. The driver should then store that.
  [[nodiscard]] index_t must_refill() const noexcept { return must_refill_; }
  /// The time of the next tick(), or instant::max() if no timer is running.
  [[nodiscard]] instant deadline() const noexcept;
  /// Copies the state for monitoring, which allocates.
  [[nodiscard]] core_status status() const;
  /// The leader's view of another member. Null if `id` is unknown or this node is not the leader.
  [[nodiscard]] const progress* progress_of(node_id id) const;
  /// On a leader, the size of its own uncommitted records; see core_options::max_uncommitted_bytes.
  [[nodiscard]] std::uint64_t uncommitted_bytes() const noexcept { return uncommitted_.bytes(); }
  /// The human-readable reason why this node last campaigned or stepped down.
  [[nodiscard]] const std::string& last_change() const noexcept { return last_change_; }

  /// Describes a violated invariant, or returns an empty string. Slow: meant for debugging and simulation.
  [[nodiscard]] std::string broken_rule() const;

 private:
  enum class campaign_kind : std::uint8_t {
    pre_vote,  // the election timer expired
    election,  // a quorum granted the pre-vote
    transfer,  // the leader sent timeout_now
  };

  struct peer {
    node_id id = 0;
    raft::progress progress;
    instant heard{};          // its last response in this term, or when the leader began to track it
    index_t commit_sent = 0;  // the highest commit index sent to it
    std::uint64_t round = 0;  // the last heartbeat round that it answered
    index_t reads_at = 0;     // the last read index that it was given
  };
  struct following {
    node_id leader = 0;
    bool quiet = false;  // the leader has suspended its heartbeats
  };
  struct campaigning {
    bool pre = false;
    std::vector<std::pair<node_id, bool>> votes;
  };
  struct pending_read {
    std::uint64_t id = 0;
    node_id from = 0;         // 0: this node
    std::uint64_t round = 0;  // the heartbeat round that confirms it
    index_t index = 0;
  };
  struct forwarded_read {
    std::uint64_t id = 0;
    instant asked{};  // when the request was last sent
  };
  struct sent_round {
    std::uint64_t round = 0;
    instant at{};
  };
  struct leading {
    index_t first_index = 0;  // the index of this term's epoch_record
    std::vector<peer> peers;  // all other members, by id
    enum class pace_t : std::uint8_t { beating, quiet, waking } pace = pace_t::beating;
    instant active{};  // the time of the last activity
    instant heartbeat_due{};
    std::uint64_t round = 0;            // the last heartbeat round sent
    std::uint64_t confirmed = 0;        // the last round that a quorum answered
    std::optional<instant> lease_from;  // when the confirmed round was sent
    std::vector<sent_round> rounds;     // sent but not confirmed
    std::vector<pending_read> reads;
    node_id transfer_to = 0;
    instant transfer_until{};
    bool sent_timeout_now = false;  // voids the lease: voters ignore it in a transfer, however late that starts
    std::optional<instant> disk_waits_since;  // the disk's last progress; set while records wait for it
  };

  // --- detail/core/inputs.hpp
  void begin(instant now);
  const effects& done();
  void tick_leader();
  void tick_election();
  bool accept_term(const message& in);
  message& send(node_id to, message_type type);
  message& reply(const message& in, message_type type) { return send(in.from, type); }
  [[nodiscard]] bool is_quiet() const noexcept;
  [[nodiscard]] bool may_quiesce() const;
  void quiesce();
  void wake();
  void resume();

  // --- detail/core/election.hpp
  void reset_election_deadline();
  [[nodiscard]] instant delay_by_priority() const;
  void hurry();
  [[nodiscard]] bool may_campaign() const;
  void campaign(campaign_kind kind, node_id requested_by = 0);
  void on_vote_request(const message& in);
  [[nodiscard]] bool hears_leader() const;
  [[nodiscard]] instant silence_limit() const noexcept { return options_.election_timeout + allowed_delay_; }
  [[nodiscard]] bool can_still_vote_for(const message& request) const;
  [[nodiscard]] bool is_up_to_date(const position& last) const;
  void grant_vote(const message& request);
  void reject_vote(const message& request);
  void on_vote_response(const message& in);
  void count_votes();
  void become_leader();
  void become_follower(term_t term, node_id new_leader, std::string why);
  void enter_term(hard_state next);
  void follow(node_id new_leader);
  [[nodiscard]] bool hears_quorum();

  // --- detail/core/replication.hpp
  [[nodiscard]] error_code why_refused(bytes_view proposed) const;
  void append_as_leader(record_kind kind, bytes_view payload);
  void on_append(const message& in);
  void append_records(const message& in);
  void truncate_after(index_t keep);
  void reject_append(const message& in);
  [[nodiscard]] bool is_refilled() const;
  void acknowledge(node_id to);
  [[nodiscard]] index_t acknowledgeable() const;
  void on_append_response(const message& in);
  void on_match_advanced(node_id follower);
  void update_commit();
  void follow_commit();
  void commit_to(index_t index);

  // --- detail/core/leader_checks.hpp
  bool accept_leader(const message& in);
  bool agrees_with_commit(const message& in, const position& theirs);
  void refuse_leader(const message& in, std::string why);
  [[nodiscard]] bool chain_differs(const position& theirs) const;
  [[nodiscard]] bool replaces_founders(const record& theirs) const;
  bool same_history(const position& theirs, bytes_view first_members = {});

  // --- detail/core/reads.hpp
  void broadcast_heartbeat();
  void on_heartbeat(const message& in);
  void on_heartbeat_response(const message& in);
  void confirm_rounds();
  void on_read_request(const message& in);
  void add_read(std::uint64_t id, node_id from);
  [[nodiscard]] bool has_lease() const;
  void release_reads();
  void answer_read(const pending_read& read, index_t index);
  void on_read_response(const message& in);
  void refuse_reads();

  // --- detail/core/members.hpp
  bool may_change_members(error_code& ec, change_error& why);
  [[nodiscard]] bool must_delay_change() const;
  void append_configuration(configuration config);
  void update_peers();
  void finish_committed_change();
  [[nodiscard]] bool needs_payloads(const peer& witness) const;
  [[nodiscard]] index_t durable_at_full_voters();

  // --- detail/core/transfer.hpp
  void send_timeout_now_if_ready(const peer& to);
  void hand_over();
  void on_timeout_now(const message& in);

  // --- detail/core/snapshots.hpp
  void on_snapshot_offer(const message& in);

  // --- detail/core/state.hpp
  peer* find_peer(node_id id);
  void refresh_log_end();
  [[nodiscard]] term_t term_at(index_t index);

  leading* as_leader() { return std::get_if<leading>(&state_); }
  [[nodiscard]] const leading* as_leader() const { return std::get_if<leading>(&state_); }
  [[nodiscard]] bool is_refilling() const noexcept { return durable_ < must_refill_; }

  const core_options options_;
  Log& log_;
  hard_state hard_;
  hard_state stored_hard_;    // the state on disk once the effects are performed
  index_t last_index_ = 0;    // the log's last record once the effects are performed
  term_t last_term_ = 0;      // that record's term
  index_t durable_ = 0;       // the last durable record of the local log
  index_t commit_ = 0;        // never decreases
  index_t matched_ = 0;       // follower: the log matches the current leader's up to here
  index_t acknowledged_ = 0;  // follower: the last index acknowledged to the current leader
  index_t known_commit_ = 0;  // follower: the highest commit index from any leader; may exceed the log
  index_t must_refill_ = 0;
  std::optional<index_t> refill_target_;  // the last record for which this term's leader may count on this node
  std::vector<placed_configuration> configurations_;  // the one in force at commit_, and all later ones
  placed_group group_;                                // all epoch_records of the log name this group
  group_payload group_bytes_;                         // leader: the payload of the epoch_record in effects_
  std::string refusal_;                               // if not empty: why this term's leader is rejected
  std::variant<following, campaigning, leading> state_;
  instant now_{};
  std::optional<instant> heard_leader_;  // the time of the last message from any leader
  instant election_deadline_{};
  instant allowed_delay_{};
  instant hurries_until_{};                      // the leader is gone, and so a pre-vote is repeated quickly
  inflights uncommitted_;                        // leader: its own uncommitted records
  byte_buffer config_bytes_;                     // leader: the payload of the config_record in effects_
  std::vector<forwarded_read> forwarded_reads_;  // follower: reads that wait for the leader's answer
  std::uint64_t random_state_;
  std::string last_change_;
  effects effects_;
};

}  // namespace lockstep::raft

#include "lockstep/raft/detail/core/election.hpp"
#include "lockstep/raft/detail/core/inputs.hpp"
#include "lockstep/raft/detail/core/leader_checks.hpp"
#include "lockstep/raft/detail/core/members.hpp"
#include "lockstep/raft/detail/core/reads.hpp"
#include "lockstep/raft/detail/core/replication.hpp"
#include "lockstep/raft/detail/core/snapshots.hpp"
#include "lockstep/raft/detail/core/state.hpp"
#include "lockstep/raft/detail/core/transfer.hpp"
