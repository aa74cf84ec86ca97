// The election of a leader by priority, as a pure state machine.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/base/random.hpp"
#include "lockstep/base/time.hpp"
#include "lockstep/quorum/majority.hpp"

#include <algorithm>
#include <cassert>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

namespace lockstep::election {

using lockstep::instant;

/// A node's part in the election at one moment.
enum class role : std::uint8_t {
  joining,    ///< knows no leader: it probes for one, or waits for the outcome of an election
  candidate,  ///< has asked whether it may lead
  follower,
  leader,
};

/// The kinds of election messages. The numbers are sent between nodes.
enum class message_type : std::uint8_t {
  probe = 1,            ///< asks which node leads
  election = 2,         ///< the sender campaigns, unless a higher node is alive or a node hears a leader
  answer = 3,           ///< a non-leader's reply to probe and election: it is alive and hears `leader`
  claim = 4,            ///< majority gate: the sender asks to lead `epoch`
  consent = 5,          ///< the reply to a claim
  coordinator = 6,      ///< the sender leads `epoch`; also the leader's reply to probe and election
  heartbeat = 7,        ///< the sender still leads `epoch`
  heartbeat_reply = 8,  ///< the reply to coordinator and heartbeat: names the sender's leader and epoch
};

/// A message between members. Each field lists the message types that use it, and is zero in the others.
struct message {
  message_type type = message_type::probe;
  node_id from = 0;
  node_id to = 0;
  epoch_t epoch = 0;           ///< the sender's
  std::uint64_t priority = 0;  ///< election, answer: the sender's
  /// probe, election: numbers the sender's requests. coordinator, heartbeat: with leases, the sender's clock. answer,
  /// heartbeat_reply: the request's round.
  std::uint64_t round = 0;
  node_id leader = 0;    ///< answer: the sender's leader. heartbeat_reply: the leader that it accepts in `epoch`
  bool granted = false;  ///< consent: the sender agrees to no other leader of `epoch`, now or ever
};

/// State that must be durable before the node sends a message that depends on it.
struct hard_state {
  epoch_t epoch = 0;
  node_id agreed = 0;  ///< the leader of `epoch` that this node has agreed to; 0: none

  friend bool operator==(const hard_state&, const hard_state&) = default;
};

/// One node's identity and priority, and the timeouts of the election.
struct core_options {
  node_id id = 0;
  std::optional<std::uint64_t> priority;  ///< the highest wins, and the higher id breaks ties; defaults to the id
  std::uint64_t seed = 0;                 ///< randomizes timeouts; must differ between nodes and between starts
  bool majority_gate = true;              ///< must be the same on every node

  /// How long a node waits for a leader before it campaigns. With the gate, also how long a leader continues without
  /// hearing from a majority. Must exceed three answer timeouts, the time that a higher node needs to be elected. Less
  /// than 50% of jitter is added to this timeout and to the next.
  instant election_timeout = std::chrono::milliseconds(1000);
  instant answer_timeout = std::chrono::milliseconds(300);  ///< the wait for objections; later support counts
  instant heartbeat_interval = std::chrono::milliseconds(100);
  /// Needs the gate, and a driver that calls disconnected() only for a process that has ended. The elector sets it.
  bool leases = false;
  /// @cond
  // Not part of the interface: the sequencer's emptied members forget their consents, and its logs tell two leaders of
  // one epoch apart. So the second one is sent to a later epoch, and no node stops.
  bool outlasts_lost_consents = false;
  /// @endcond
};

/// A change of leadership, for the application or its log.
struct event {
  /// The kinds of change.
  enum class what : std::uint8_t {
    leader_lost,     ///< this node no longer follows `node`
    election_begun,  ///< this node campaigns; if it wins, it leads `epoch` or a later one
    became_leader,   ///< this node leads `epoch`
    leader_known,    ///< this node follows `node`, the leader of `epoch`
    stepped_down,    ///< this node no longer leads `epoch`
  };
  what is = what::leader_lost;
  node_id node = 0;
  epoch_t epoch = 0;

  friend bool operator==(const event&, const event&) = default;
};

/// The work that an input leaves to the driver, in order. References are valid until the next input.
struct effects {
  std::optional<hard_state> persist;  ///< 1. make this durable before anything else
  std::vector<message> send;          ///< 2. send these
  std::vector<event> events;          ///< 3. report these, in order
  std::string broken;                 ///< if not empty: an epoch has two leaders despite the gate; the node must stop

  /// Empties all fields, and keeps the vectors' memory for the next input.
  void clear() {
    persist.reset();
    send.clear();
    events.clear();
    broken.clear();
  }
};

/// A node's view of another member, for monitoring. Plain data.
struct peer_status {
  node_id id = 0;
  bool reachable = false;  ///< neither suspected nor disconnected since its last message
  bool heard = false;      ///< leader only: it has confirmed this epoch within the last election timeout
};

/// The state of a core, for monitoring. Plain data.
struct core_status {
  node_id id = 0;
  election::role role = election::role::joining;
  node_id leader = 0;  ///< 0: none is known
  epoch_t epoch = 0;
  quorums::majority members;
  std::vector<peer_status> peers;  ///< all other members
  std::string last_change;
};

// The states of a core.
namespace detail {
struct waiting {
  bool asked = false;    // false from the start until the first probe or election
  node_id for_node = 0;  // the candidate that this node yielded or consented to; 0: none
  instant until{};
  quorums::id_set leaderless;  // the nodes that answered that they hear no leader
};
struct following {
  node_id leader = 0;
};
struct campaigning {
  bool claims = false;  // has claimed hard_.epoch
  instant claimed_at{};
  instant until{};
  quorums::id_set agreeing;  // the nodes without objection; after the claim, the consenting nodes and this one
};
struct leading {
  instant heartbeat_due{};
};
}  // namespace detail

/// One node's part in the election of a leader by priority. It is a pure state machine without I/O, clock or
/// suspension. basic_elector runs it on a network and a disk.
///
/// @code
///   election::core core({.id = 2, .seed = seed}, {1, 2, 3}, stored, now);
///   perform(core.tick(now));                       // core.deadline() has passed; the first tick sends probes
///   perform(core.receive(message, now));           // a message arrived
///   perform(core.suspect(leader, why, now));       // the failure detector suspects the leader
///   perform(core.disconnected(other, now));        // or connected()
/// @endcode
///
/// Every input returns its effects. The driver performs them in the order in which `effects` lists them, and finishes
/// before the next input. Do not act on the core's accessors until then.
///
/// This is the bully algorithm (Garcia-Molina, "Elections in a Distributed Computing System", IEEE Transactions on
/// Computers C-31(1), 1982). A node that misses the leader asks the others. It yields to a live higher node, and leads
/// if there is none. Every leader begins a new epoch. Two things differ from the paper:
///   - A working leader is not displaced. A candidate asks lower nodes too, and gives up if any node still hears a
///     leader. A higher node that returns therefore follows the current leader.
///   - With the majority gate, a candidate claims an epoch, and leads it only when a majority of the members consents.
///
/// Guarantees: a node's epoch never decreases, even across crashes, and is durable before the node sends it. If
/// messages arrive and no node fails, exactly one member leads and all others follow it. With the gate, an epoch has at
/// most one leader, which steps down when it has not heard from a majority for an election timeout.
///
/// With leases (detail/core_lease.hpp), a leader also gives up before another one can begin.
///
/// Limits:
///   - Without the gate, each side of a partition elects a leader, possibly in the same epoch. When the partition ends,
///     the leader of the later epoch stays; two leaders of one epoch both campaign for a later one. A node that can
///     send but not receive can depose a healthy leader. If two leaders at once would do harm, enable the gate.
///   - With the gate, a minority partition has no leader. Without leases, a deposed leader does not notice at once. In
///     any case its requests may arrive late: reject them by their older epoch.
///   - The highest node may lose if messages are lost, or if it is not elected within an election timeout.
///   - A node that reaches the leader's followers, but not the leader, stays without a leader.
///   - Nothing is guaranteed if the nodes disagree about the members. With the gate, add or remove one node at a time,
///     while there is a leader, and wait until all nodes follow it before the next change.
///
/// Thread safety: none. While a leader leads and is followed, inputs allocate nothing.
class core {
 public:
  /// Starts without a leader. A node that is not in `members` has not joined yet, and only follows. `stored` is the
  /// last persisted state; the caller may raise its epoch to one that is known from elsewhere, such as a log.
  core(const core_options& options, quorums::majority members, hard_state stored, instant now);
  core(const core&) = delete;
  core& operator=(const core&) = delete;

  // --- inputs

  /// Advances the time. Call it at deadline(); extra calls are harmless.
  const effects& tick(instant now);
  /// Handles a message. `incoming.to` must be this node, and `incoming.from` is trusted. Non-members may only probe.
  const effects& receive(const message& incoming, instant now);
  /// Reports that `other` is silent, with a human-readable reason. Any message from it ends the suspicion.
  const effects& suspect(node_id other, std::string_view reason, instant now);
  /// Reports a new connection, which makes `other` reachable again. A leader announces itself to that node.
  const effects& connected(node_id other, instant now);
  /// Reports that the connection is lost or cannot be made. It acts like suspect(), and ends a promise to `other`.
  const effects& disconnected(node_id other, instant now);
  /// Reports that nodes have joined or left. The limits of this class say when that is safe.
  const effects& change_members(quorums::majority members, instant now);
  /// Reports that `epoch` is known from elsewhere to have had a leader. A leader of an earlier epoch steps down.
  const effects& hear_of_epoch(epoch_t epoch, instant now);
  /// Reports that `epoch` is unusable. This node moves past it, which deposes its leader, wherever that runs.
  const effects& end_epoch(epoch_t epoch, instant now);
  /// Steps down if this node leads `epoch`. It then has priority 0 until there is a leader again.
  const effects& resign(epoch_t epoch, instant now);

  /// Reports that a long frame to or from `other` made progress at `moment`, and may have crowded out its replies. A
  /// leader then stays, although its lease ends as usual. This input has no effects.
  void note_transfer(node_id other, instant moment);

  // --- accessors

  /// The role after the last input. With leases, a leader must also check lease_end() before it acts.
  [[nodiscard]] election::role role() const noexcept;
  /// This node's core_options::id.
  [[nodiscard]] node_id id() const noexcept { return options_.id; }
  /// The leader as far as this node knows, or 0 if it knows none.
  [[nodiscard]] node_id leader() const noexcept;
  /// The latest epoch that this node has entered. It never decreases.
  [[nodiscard]] epoch_t epoch() const noexcept { return hard_.epoch; }
  /// The nodes that vote and may lead, as given to the constructor or to change_members().
  [[nodiscard]] const quorums::majority& members() const noexcept { return members_; }
  /// With leases, a leader may act only before this time. Without them, and for a sole member, it is instant::max().
  [[nodiscard]] instant lease_end() const;
  /// Whether a lease of another node may rest on this one at `now`, so that a suspicion cannot lead to an election.
  [[nodiscard]] bool is_bound_at(instant now) const noexcept { return now < promise_.until && has_promise_beside(0); }
  /// The time of the next tick(), or instant::max() if no timer is running.
  [[nodiscard]] instant deadline() const noexcept;
  /// Copies the state for monitoring, which allocates.
  [[nodiscard]] core_status status() const;
  /// The human-readable reason for the last change of role or leader.
  [[nodiscard]] const std::string& last_change() const noexcept { return last_change_; }

  /// Describes a violated invariant, or returns an empty string. Slow: meant for debugging and simulation.
  [[nodiscard]] std::string broken_rule() const;

 private:
  struct peer {
    node_id id = 0;
    bool reachable = true;     // a candidate does not wait for unreachable peers
    instant heard{};           // leader: when the peer last confirmed this epoch, or when the leader began to track it
    bool has_promise = false;  // its lease may rest on this node
    std::optional<message> held{};    // its election or claim, until a promise to another node ends
    instant flowed = instant::min();  // see note_transfer()
  };
  struct promise {
    epoch_t epoch = 0;  // 0: an earlier incarnation may have given it
    bool is_to_former_member = false;
    instant until{};
  };
  using waiting = detail::waiting;
  using following = detail::following;
  using campaigning = detail::campaigning;
  using leading = detail::leading;

  void begin(instant now);
  const effects& done();

  void probe_for_leader(const std::string& why);
  void wait_for(node_id node, const std::string& why);
  void campaign(const std::string& why);
  void conclude_if_all_answered();
  void conclude();
  void resume_campaign();
  void abandon_campaign(const std::string& why);
  void become_leader();
  void become_follower(const message& in);
  void step_down(const std::string& why);
  void on_unreachable(node_id other, const std::string& why);
  void enter_epoch(epoch_t epoch, node_id agreed);

  void on_probe(const message& in);
  void on_election(const message& in);
  void on_answer(const message& in);
  void on_claim(const message& in);
  void on_consent(const message& in);
  void on_leader_message(const message& in);
  void on_heartbeat_reply(const message& in);

  void promise_to(node_id leader);
  void note_resignation(peer& from, const message& in);
  [[nodiscard]] bool has_promise_beside(node_id candidate) const noexcept;
  [[nodiscard]] bool may_back(node_id candidate) const noexcept;
  [[nodiscard]] bool must_hold(const message& in) const;
  void resume_held();
  template <class TimeOf>
  [[nodiscard]] instant lease_end_by(TimeOf heard_at) const;
  [[nodiscard]] instant steps_down_at() const;
  [[nodiscard]] instant lease_length() const noexcept { return options_.election_timeout / 5 * 4; }
  [[nodiscard]] instant confirmed_at(const message& reply) const noexcept;

  [[nodiscard]] bool may_campaign() const { return members_.contains(options_.id); }
  [[nodiscard]] epoch_t next_epoch() const noexcept { return std::max(hard_.epoch, seen_) + 1; }
  [[nodiscard]] std::uint64_t priority() const { return has_resigned_ ? 0 : options_.priority.value_or(options_.id); }
  [[nodiscard]] bool outranked_by(const message& in) const;
  [[nodiscard]] bool hears_majority() const;
  [[nodiscard]] bool is_majority(const quorums::id_set& nodes) const;
  void announce_to(node_id other);
  void announce();
  message& send(node_id to, message_type type);
  void answer(const message& in);
  void report(event::what is, node_id node, epoch_t epoch) { effects_.events.push_back({is, node, epoch}); }
  void record_change(const std::string& why) { last_change_ = "epoch " + std::to_string(hard_.epoch) + ": " + why; }
  void set_peers(instant heard);
  peer* find_peer(node_id id);
  [[nodiscard]] bool leads() const noexcept { return std::holds_alternative<leading>(state_); }
  [[nodiscard]] instant jittered_deadline(instant timeout);

  const core_options options_;
  quorums::majority members_;
  std::vector<peer> peers_;  // all other members, by id
  hard_state hard_;
  hard_state stored_hard_;  // the state on disk once the effects are performed
  epoch_t seen_ = 0;        // the latest epoch that this node has heard of
  std::variant<waiting, following, campaigning, leading> state_;
  std::uint64_t round_ = 0;      // numbers the last request; answers to earlier ones are ignored
  quorums::id_set passed_over_;  // higher nodes that did not win in time; a leader or a failed campaign clears it
  // The campaign that has just timed out. On a long link its replies may still come, and then it goes on.
  std::optional<campaigning> overdue_;
  bool has_resigned_ = false;
  promise promise_;
  instant now_{};
  std::uint64_t random_state_;
  std::string last_change_;
  effects effects_;
};

}  // namespace lockstep::election

#ifndef LOCKSTEP_SEPARATE_SEQUENCER
#include "lockstep/election/detail/core_campaign.hpp"
#include "lockstep/election/detail/core_inputs.hpp"
#include "lockstep/election/detail/core_lease.hpp"
#endif
