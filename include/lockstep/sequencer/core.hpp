// A total order of messages that one leader assigns, as a pure state machine.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/random.hpp"
#include "lockstep/log/batch.hpp"
#include "lockstep/log/core_log.hpp"
#include "lockstep/log/format.hpp"
#include "lockstep/quorum/majority.hpp"
#include "lockstep/sequencer/detail/core_condition.hpp"
#include "lockstep/sequencer/detail/log_comparison.hpp"
#include "lockstep/sequencer/detail/ring.hpp"
#include "lockstep/sequencer/entry.hpp"
#include "lockstep/sequencer/holdback.hpp"
#include "lockstep/sequencer/message.hpp"
#include "lockstep/sequencer/sender_table.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

namespace lockstep::sequencer {

using lockstep::core_log;

/// A node's part in the order at one moment.
enum class role : std::uint8_t {
  follower,
  taking_over,  ///< elected, and still adopting the existing order
  leader,
  retired,  ///< inactive: the driver must replace the core, as the last effects describe
};

/// State that must be durable before the node sends a message that depends on it.
struct hard_state {
  epoch_t epoch = 0;     ///< messages of older epochs are rejected
  node_id leader = 0;    ///< the only leader that this node accepts in `epoch`; 0: none yet
  epoch_t accepted = 0;  ///< the latest epoch whose initial order is complete in the local log
  /// The log may lack records that this node has acknowledged. Setting this also resets `accepted` to 0.
  bool lost = false;

  friend bool operator==(const hard_state&, const hard_state&) = default;
};

/// One node's identity, the members, the rule for acknowledgements, and the sequencer's timeouts and limits.
struct core_options {
  node_id id = 0;
  std::uint64_t seed = 0;  ///< randomizes the waits; must differ between nodes

  /// All nodes, including this one. Must be the same on every node. Messages from other nodes are ignored.
  quorums::majority members;
  /// If true, a message is delivered and acknowledged when it is durable on a majority; otherwise, when it is durable
  /// on the leader. Must be the same on every node.
  bool quorum_acks = true;

  instant heartbeat_interval = std::chrono::milliseconds(100);
  /// How long a new leader waits in silence for the node that it fetches from and, without quorum_acks, for all
  /// answers. With quorum_acks, also how long a leader keeps numbering messages without hearing from a majority.
  instant takeover_limit = std::chrono::seconds(1);

  /// A node fetches a gap after this long, plus up to 50% of jitter. It asks again after fetch_retry of silence.
  instant fetch_wait = std::chrono::milliseconds(10);
  instant fetch_retry = std::chrono::milliseconds(200);
  std::size_t fetches_in_flight = 4;        ///< at least 1
  std::uint64_t holdback_bytes = 4u << 20;  ///< limits the records that arrived out of order
  std::uint64_t most_behind = 100'000;      ///< a node that lacks more records than this must use catch-up

  std::uint64_t max_undelivered_bytes = 64u << 20;  ///< beyond this, the leader refuses submissions as overloaded
  sender_limits senders;
};

/// The state that a core recovers after a restart.
struct stored_state {
  hard_state hard;
  /// The application's state includes the messages up to here; later ones are delivered again. At least log.base().
  index_t delivered = 0;
  /// The table as of `delivered`; std::nullopt if that is 0.
  std::optional<sender_table> senders;
  /// With quorum_acks: the records up to here were delivered before the restart, and are never truncated.
  index_t certain = 0;
  /// The last epoch that this node has accepted had no quorum_acks, whatever the options say now.
  bool was_acknowledged_alone = false;
};

/// The work that an input leaves to the driver, in order. References are valid until the next input.
struct effects {
  std::optional<index_t> truncate;    ///< 1. durably remove the records after this index
  std::vector<record_batch> append;   ///< 2. stage these records unchanged; they continue the log
  std::optional<entry> append_own;    ///<    or append this entry as a data_record of epoch()
  std::optional<hard_state> persist;  ///< 3. make this durable before the next steps
  std::vector<message> send;          ///< 4. send these; do not wait for the staged records to be durable
  std::optional<index_t> deliver;     ///< 5. deliver the remaining messages up to this index
  std::vector<answer> answers;        ///< 6. pass these to the local submitters

  /// If not 0, the core has retired. Run catch-up's follower against this node, then create a new core from the log and
  /// the stored state, and give it the same role.
  node_id catch_up = 0;
  /// If true, the core has retired because `truncate` removes delivered messages. Create a new core at once, with an
  /// application state and a sender table from before `truncate`.
  bool taken_back = false;
  /// If not empty, the core has retired because the group has violated an invariant. The node must stop.
  std::string broken;

  /// If true, the first message of records in `send` answers a fetch. Other such messages may be merged.
  bool answers_fetch = false;

  /// Empties all fields, and keeps the vectors' memory for the next input.
  void clear() {
    truncate.reset();
    append.clear();
    append_own.reset();
    persist.reset();
    send.clear();
    deliver.reset();
    answers.clear();
    catch_up = 0;
    taken_back = false;
    broken.clear();
    answers_fetch = false;
  }
};

/// One node's part in a total order of messages that one leader assigns. It is a pure state machine without I/O, clock
/// or suspension. sequencer::basic_node runs it on a log.
///
/// @code
///   sequencer::core<log_type> core(options, log, stored, now);
///   for (each record after stored.delivered) core.replay(record);
/// the election chose this node
/// the election chose another node
/// a local client submits a message
/// a message from another node arrived
/// core.deadline() has passed
/// log.acked() has advanced
/// @endcode
///
/// Every input returns its effects. The driver performs them in the order in which `effects` lists them, and finishes
/// before the next input. It reads the messages to deliver from the log, up to the index in the effects.
///
/// The leader numbers messages 1, 2, 3… A message's number is its record's index, and the record's `position`
/// identifies the whole order up to it. A new leader continues the numbering after a takeover: it asks the others where
/// their logs end, which also makes them reject older leaders, and adopts the longest order of the latest epoch. Nodes
/// with conflicting records truncate them. (This is the recovery of Zab: Junqueira, Reed, Serafini, "Zab:
/// High-performance broadcast for primary-backup systems", DSN 2011. The bully election and the fixed sequencer are
/// textbook algorithms.)
///
/// Guarantees: every node delivers messages in the order of their numbers, without gaps. It delivers each (sender, n)
/// once, and a sender's messages in the order of n. A delivered message is durable locally. A leader of an older epoch
/// changes nothing. A resubmitted message keeps its number.
///
/// With quorum_acks, a message is delivered and answered as ordered only when it is durable on a majority. Every
/// surviving member therefore delivers it under the same number, whichever nodes crash (uniform total order).
///
/// A node that has lost records (hard_state::lost) counts in no takeover's majority until a leader has repaired it.
/// With quorum_acks, neither does a node that has never held an order, unless no answering node has. Only if all
/// members answer, the best order among them is adopted whatever they have lost. An older copy of a log looks like one
/// that lags, so a takeover also waits for each member that the driver reports as reachable.
///
/// Limits:
///   - The election must provide the leader and its unique epoch. With quorum_acks, only one of two competing leaders
///     can deliver, whatever their epochs. Without it, each side of a partition continues alone.
///   - Without quorum_acks, an acknowledged message may be durable only on the leader. It is lost if the next leader
///     cannot find it within takeover_limit. Its number is then reused, and nodes that have delivered it roll back
///     (effects::taken_back).
///   - An unanswered submission may be lost. Submit it again, at any node, with the same n.
///   - Senders expire: see sender_limits. An expired sender's messages are refused, never ordered twice.
///   - A node that is far behind, or needs compacted records, must use catch-up (effects::catch_up).
///   - The members cannot change.
///
/// Thread safety: none.
template <core_log Log>
class core {
 public:
  /// Starts as a follower from the stored state. `log` must outlive the core.
  core(const core_options& options, Log& log, stored_state stored, instant now);
  core(const core&) = delete;
  core& operator=(const core&) = delete;

  /// Before the first input, call this for each record after stored.delivered, in order.
  /// @return false if the record is not a message, which means that the log is not a sequencer's.
  [[nodiscard]] bool replay(const record& next);

  // --- inputs

  /// Reports that this node was elected. On error the call has no effect.
  /// @param epoch    must have no other leader.
  /// @param now      the monotonic time.
  /// @param wall_ns  the wall clock, for log time.
  /// @param ec       stale_epoch if the epoch is old, already used, or another leader's; closed if the core has
  ///   retired.
  const effects& lead(epoch_t epoch, instant now, std::uint64_t wall_ns, error_code& ec);
  /// Replaces that wall clock once the takeover has ended. Log time still never decreases.
  void set_log_time(std::uint64_t time_ns, instant now) noexcept {
    wall_ns_ = time_ns;
    wall_at_ = now_ = std::max(now_, now);
  }
  /// Reports that another node was elected. The call is optional if that leader's messages arrive first. If `leader` is
  /// 0, there is no leader, and this node steps down. Sets `ec` as lead() does, or to wrong_node if `leader` is this
  /// node or not a member.
  const effects& follow(node_id leader, epoch_t epoch, instant now, error_code& ec);

  /// Submits a message. The answer appears in effects.answers, now or later. It may never appear, because messages to
  /// and from the leader can be lost.
  const effects& submit(const submission& request, instant now);
  /// Handles a message. `incoming.to` must be this node.
  const effects& receive(const message& incoming, instant now);
  /// Reports that log.acked() may have advanced.
  const effects& persisted(instant now);
  /// Advances the time. Call it at deadline(); extra calls are harmless.
  const effects& tick(instant now);
  /// Names the members for which a takeover waits, up to five takeover limits, although it has enough answers.
  void set_reachable(quorums::id_set members) { reachable_ = std::move(members); }
  /// Reports that a long message to or from `other` made progress at `moment`. That is no silence. Call it before
  /// tick().
  void note_transfer(node_id other, instant moment);
  /// Reports a new connection with `other`. The next tick() repeats the fetches that the old one may have lost.
  void note_reconnection(node_id other) noexcept {
    if (other == source() && comparison_.fetch_due) comparison_.fetch_due = now_;
    if (other == source()) comparison_.fetches.clear();
  }
  /// The log had no space for effects::append_own. The result replaces those effects, and refuses the message.
  /// Needs pace_delivery().
  const effects& refuse_numbered();

  /// For a program whose leaders each begin with a message that says whether may_lack_records(). A log that was lost or
  /// empty is then complete only with such a message, so that the next takeover doubts whatever this one did.
  /// Call it before the first input.
  void await_first_records() noexcept { awaits_first_records_ = true; }

  // --- for a driver that delivers at its own pace

  /// From now on only confirm_delivery() delivers.
  void pace_delivery() noexcept { is_paced_ = true; }
  /// The last message that may be delivered: the leader has released it, and it is durable here.
  [[nodiscard]] index_t deliverable() const noexcept;
  /// The leader has released the messages up to here, which this node may still lack.
  [[nodiscard]] index_t bound() const noexcept { return bound_; }
  /// The application has the messages up to `last`, which is at most deliverable(). The effects are their answers.
  const effects& confirm_delivery(index_t last);

  // --- accessors

  /// The role after the last input. An elected node is taking_over until it has adopted the existing order.
  [[nodiscard]] sequencer::role role() const noexcept;
  /// This node's core_options::id.
  [[nodiscard]] node_id id() const noexcept { return options_.id; }
  /// The latest epoch that this node has entered. It rejects messages of older ones.
  [[nodiscard]] epoch_t epoch() const noexcept { return hard_.epoch; }
  /// The state that is durable once the last effects are performed.
  [[nodiscard]] const hard_state& hard() const noexcept { return hard_; }
  /// The leader as far as this node knows, or 0 if it knows none.
  [[nodiscard]] node_id leader() const noexcept;
  /// The number of the last delivered message. It never decreases.
  [[nodiscard]] index_t delivered() const noexcept { return delivered_; }
  /// Like delivered(), but it includes the deliveries before a restart: see stored_state::certain.
  [[nodiscard]] index_t ever_delivered() const noexcept { return std::max(delivered_, certain_); }
  /// The log time of the last message that this node delivered.
  [[nodiscard]] std::uint64_t log_time_ns() const noexcept { return senders_.time_ns(); }
  /// The log time of the last message in the log, delivered or not.
  [[nodiscard]] std::uint64_t last_time_ns() const;
  /// The table that detects repeated submissions. Store it with the application's state as of delivered().
  [[nodiscard]] const sender_table& senders() const noexcept { return senders_; }
  /// The size of the records after delivered(); see core_options::max_undelivered_bytes.
  [[nodiscard]] std::uint64_t undelivered_bytes() const noexcept { return undelivered_bytes_; }
  /// The size of the records that are held back because they arrived out of order.
  [[nodiscard]] std::uint64_t held_bytes() const noexcept { return held_.bytes(); }
  /// The last index that member `id` has acknowledged; 0 unless this node leads.
  [[nodiscard]] index_t acked_by(node_id id) const noexcept;
  /// Whether this node leads, and hears enough members to number a message.
  [[nodiscard]] bool numbers_messages() const { return role() == role::leader && hears_quorum(); }
  /// Whether this node follows a leader that has not shown its order yet, and may still refuse all messages.
  [[nodiscard]] bool awaits_takeover() const { return role() == role::follower && leader() != 0 && !comparison_.start; }
  /// Whether delivered messages never leave the order: quorum_acks holds, and held for the last accepted epoch.
  [[nodiscard]] bool keeps_delivered() const noexcept { return options_.quorum_acks && !was_acknowledged_alone_; }
  /// Whether this leader's order may lack messages that were acknowledged. Its takeover has then missed a complete log
  /// of some majority, or their leader had no quorum_acks. It cannot know of a majority on older copies.
  [[nodiscard]] bool may_lack_records() const noexcept { return may_lack_records_; }
  /// The members whose answers the takeover still lacks; none once it has chosen an order.
  [[nodiscard]] quorums::id_set awaited() const;
  /// The time of the next tick(), or instant::max() if no timer is running.
  [[nodiscard]] instant deadline() const noexcept;

  /// Describes a violated invariant, or returns an empty string. Slow: meant for debugging and simulation.
  [[nodiscard]] std::string broken_rule() const;

 private:
  struct following {
    node_id leader = 0;
  };
  struct taking_over {
    /// Another member's answer to the takeover.
    struct member {
      node_id id = 0;
      epoch_t accepted = 0;
      position last;
      bool lost = false;
    };
    std::vector<member> answers;  // from the other members
    node_id source = 0;           // the node whose order is adopted; 0: undecided
    position target;              // the end of that order
    instant ask_due{};
    instant begun{};
    instant until{};
  };
  struct leading {
    /// The leader's view of a follower.
    struct peer {
      node_id id = 0;
      index_t acked = 0;
      instant heard{};  // its last acknowledgement
    };
    position start;           // the end of the order when this epoch began
    std::vector<peer> peers;  // all other members
    index_t bound_sent = 0;
    instant heartbeat_due{};
  };
  struct retired {};

  enum class ack_policy : std::uint8_t { on_progress, always };

  // A record that waits for delivery.
  struct numbered {
    sender_id sender = 0;
    std::uint64_t n = 0;
    std::uint64_t time_ns = 0;
    std::uint64_t bytes = 0;
    node_id asked_by = 0;  // the node that waits for the answer; 0: none
  };

  // --- detail/core_inputs.hpp
  void begin(instant now);
  const effects& done();
  [[nodiscard]] bool refuses(epoch_t epoch, node_id leader) const;
  bool accept_sender_epoch(const message& in);
  void enter_epoch(epoch_t epoch, node_id leader);
  void become_follower(node_id leader);
  void retire();
  message& send(node_id to, message_type type);

  // --- detail/core_takeover.hpp
  void begin_takeover();
  void send_takeover();
  void tick_takeover();
  void on_takeover(const message& in);
  void on_takeover_answer(const message& in);
  [[nodiscard]] std::size_t count_complete_logs() const;
  [[nodiscard]] bool has_enough_answers() const;
  [[nodiscard]] bool awaits_reachable() const;
  [[nodiscard]] std::pair<epoch_t, index_t> rank_of(const typename taking_over::member& log) const;
  void choose_order();
  void try_finish_takeover();
  void become_leader();
  void accept_epoch();

  // --- detail/core_numbering.hpp
  void on_forwarded(const message& in);
  void on_submit(const submission& in, node_id from);
  [[nodiscard]] bool hears_quorum() const;
  void on_submitted(const message& in);
  [[nodiscard]] std::uint64_t next_time_ns() const;
  void number(const submission& in, node_id from);
  void answer_to(node_id from, const submission& in, submit_status status, index_t index = 0);
  void expect_delivery(const entry& in, node_id asked_by);
  void broadcast(const position& at, index_t last, ack_policy acks);
  message& records_message(node_id to, const position& at, index_t last);
  void on_records(const message& in);
  void acknowledge(ack_policy when);
  void on_ack(const message& in);
  void update_bound();
  void deliver(index_t end);
  void count_undelivered_as_pending();

  // --- detail/core_comparison.hpp
  void restart_comparison();
  void compare_position(const position& theirs);
  void truncate_conflict();
  void truncate_after(index_t keep);
  [[nodiscard]] bool must_keep(index_t index) const noexcept;
  void stop_at_conflict(index_t index);
  void accept_records(const position& at, const record_batch& records);
  bool append_records(record_batch records);
  void release_held();
  void schedule_fetch();
  void fetch_missing();
  void send_fetch(const position& at, index_t last);
  [[nodiscard]] bool needs_fetch() const noexcept;
  [[nodiscard]] node_id source() const noexcept;
  [[nodiscard]] index_t append_limit() const noexcept;
  void on_fetch(const message& in);
  void on_compacted();
  void catch_up_from_source();

  // --- detail/core_refill.hpp
  void remind(const typename leading::peer& of);
  void on_reminder(const message& in);
  [[nodiscard]] bool is_unfilled() const noexcept;
  [[nodiscard]] bool has_refill_target() const noexcept;
  [[nodiscard]] bool lacks_first_record() const noexcept;
  void end_refill();

  // --- detail/core_state.hpp
  [[nodiscard]] std::optional<position> local_position(index_t index);
  [[nodiscard]] instant with_jitter(instant wait) noexcept;

  static std::uint64_t stored_bytes(bytes_view payload) noexcept {
    return log_format::record_bytes(entry_head_bytes + payload.size());
  }
  [[nodiscard]] taking_over* as_taking_over() { return std::get_if<taking_over>(&state_); }
  [[nodiscard]] leading* as_leader() { return std::get_if<leading>(&state_); }

  const core_options options_;
  Log& log_;
  hard_state hard_;
  hard_state stored_hard_;                // the state on disk once the effects are performed
  position last_;                         // the log's end once the effects are performed, not counting append_own
  index_t durable_ = 0;                   // the last durable record of the local log
  index_t delivered_ = 0;                 // never decreases
  index_t certain_ = 0;                   // see stored_state
  index_t bound_ = 0;                     // this epoch's order may be delivered up to here
  index_t acked_ = 0;                     // follower: the last index acknowledged to the current leader
  std::optional<index_t> refill_target_;  // the last record for which this epoch's leader may count on this node
  std::variant<following, taking_over, leading, retired> state_;
  detail::log_comparison comparison_;  // with the log of source()
  quorums::id_set reachable_;
  holdback held_;
  detail::ring<numbered> undelivered_;  // the records in (delivered_, last_]
  std::uint64_t undelivered_bytes_ = 0;
  bool is_paced_ = false;
  bool awaits_first_records_ = false;
  bool was_acknowledged_alone_;  // see stored_state
  bool may_lack_records_ = false;
  sender_table senders_;
  std::uint64_t wall_ns_ = 0;  // leader: the wall clock at wall_at_
  instant wall_at_{};
  instant now_{};
  std::uint64_t random_state_;
  effects effects_;
};

}  // namespace lockstep::sequencer

#include "lockstep/sequencer/detail/core_comparison.hpp"
#include "lockstep/sequencer/detail/core_inputs.hpp"
#include "lockstep/sequencer/detail/core_numbering.hpp"
#include "lockstep/sequencer/detail/core_refill.hpp"
#include "lockstep/sequencer/detail/core_state.hpp"
#include "lockstep/sequencer/detail/core_takeover.hpp"
