// The tracking of a cluster's members, as a pure state machine.
#pragma once

#include "lockstep/base/address.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/random.hpp"
#include "lockstep/base/time.hpp"
#include "lockstep/rpc/backoff.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

namespace lockstep::membership {

using lockstep::instant;

/// A node on the member list, with the address at which the others reach it.
struct member {
  node_id id = 0;
  std::uint64_t life = 0;  ///< the incarnation: random, created and stored with the node's data
  address where;

  friend bool operator==(const member&, const member&) = default;
};

/// The kinds of membership messages. The numbers are sent between nodes.
enum class message_type : std::uint8_t {
  join = 1,      ///< asks to become a member
  join_ack = 2,  ///< accepts the node, or redirects it to the leader
  refused = 3,   ///< rejects the node
  leave = 4,     ///< asks to be removed
  leave_ack = 5,
  members = 6,  ///< the leader's list
};

/// Why a node may not join.
enum class refusal : std::uint8_t {
  wrong_cluster,   ///< the seed belongs to another cluster
  duplicate_node,  ///< a member has the same id and another incarnation
  not_admitted,    ///< no seed admits the node, or it admits no seed: see core_options::admits
};

/// Words a refusal for an operator.
constexpr std::string_view to_string(refusal reason) noexcept {
  switch (reason) {
    case refusal::wrong_cluster: return "the seed belongs to another cluster";
    case refusal::duplicate_node: return "another node with this id is a member of the cluster";
    case refusal::not_admitted: return "one of the two is not admitted by the other, with its id and address";
  }
  return {};
}

/// A message between two nodes. Each field lists the message types that use it. It is empty in the others.
struct message {
  message_type type = message_type::join;
  std::string cluster;
  member from;
  address to;
  std::uint64_t life = 0;  ///< join_ack, refused, leave_ack: the receiver's incarnation

  bool joined = false;          ///< join_ack
  refusal why{};                ///< refused
  node_id leader = 0;           ///< join_ack, members; 0: none is known
  epoch_t epoch = 0;            ///< join_ack, members: the leader's
  std::uint64_t version = 0;    ///< join_ack, members: rises with each change in an epoch
  std::vector<member> members;  ///< join_ack, members: ascending by id
};

/// One node's identity, its seeds, the rules of admission, and the retry intervals.
struct core_options {
  member self;
  std::string cluster;
  std::vector<address> seeds;  ///< may include this node; without other seeds it starts a new cluster
  std::uint64_t seed = 0;      ///< randomizes the waits

  /// Decides whether a node may be a member; if empty, all may. Nodes that admit each other must use the same rule.
  /// Must not throw.
  std::function<bool(const member& node)> admits;
  /// Decides whether a member and its data are permanently gone, so that a new incarnation may replace it; if empty,
  /// never. Called when a node with the same id and address asks to join. Must not throw.
  std::function<bool(const member& old)> is_replaceable;

  /// The range of the wait between two rounds of requests: see backoff.
  instant first_wait = std::chrono::milliseconds(200);
  instant longest_wait = std::chrono::seconds(10);
  /// How often a leader announces its list when nothing changes.
  instant announce_interval = std::chrono::seconds(5);
  /// After this many unanswered rounds the node leaves without confirmation.
  int leave_rounds = 5;
};

/// How far this node is with joining or leaving. `left` and `refused` are final.
enum class state : std::uint8_t { joining, joined, leaving, left, refused };

/// The reason why this node cannot join, and the node that refused it.
struct refused_join {
  refusal why{};
  member by;
};

/// The work that an input leaves to the driver. References are valid until the next input.
struct effects {
  std::vector<message> send;
  bool members_changed = false;         ///< see members()
  bool joined = false;                  ///< this node has become a member
  bool left = false;                    ///< leave() has completed
  std::optional<refused_join> refused;  ///< this node cannot join; the core ignores further input

  /// Empties all fields, and keeps the memory of `send` for the next input.
  void clear() {
    send.clear();
    members_changed = joined = left = false;
    refused.reset();
  }
};

/// One node's part in tracking a cluster's members. It is a pure state machine without I/O, clock or suspension.
/// membership::basic_node runs it on a network.
///
/// @code
///   membership::core core({.self = {2, life, here}, .cluster = "chat", .seeds = {there}, .seed = seed}, now);
/// core.deadline() has passed; the first tick asks the seeds
/// a message arrived
/// the election has a result
/// this node leaves permanently
/// @endcode
///
/// Every input returns its effects, which the driver performs before the next input. A node asks its seeds until it has
/// joined. The leader keeps the member list, and a seed that is a follower redirects the node to it. Before there is a
/// leader, the seeds accept nodes themselves. The first leader's list then replaces theirs, and a node that is missing
/// from it asks again. There is no gossip: the leader sends the whole list in its answers, after each change, and
/// periodically. It sends the list to the seeds too, so that clusters that started separately merge.
///
/// Guarantees: a list has one node for each id. An earlier list (by epoch, leader and version) never replaces a later
/// one. A node is refused, with the reason, if it belongs to another cluster, fails core_options::admits, or uses
/// another node's id. If messages arrive, a joining node appears on every member's list, and a leaving node on none.
///
/// Limits:
///   - Failures are not detected. A node stays a member until it leaves or remove() is called.
///   - Nodes may briefly have different lists, and no majority approves a list. For quorums, use Raft's members.
///   - A delayed join request can add a node again after it has left.
///   - Nodes are not authenticated.
///
/// Thread safety: none.
class core {
 public:
  /// Sends nothing yet: the first tick() asks the seeds.
  core(core_options options, instant now);
  core(const core&) = delete;
  core& operator=(const core&) = delete;

  // --- inputs

  /// Advances the time. Call it at deadline(); extra calls are harmless.
  const effects& tick(instant now);
  /// Handles a message. It ignores answers to another incarnation of this node, and everything once this node has left
  /// or was refused.
  const effects& receive(const message& incoming, instant now);
  /// Reports the election's result; `leader` is 0 if there is none. An epoch older than the last one is ignored.
  const effects& lead_by(node_id leader, epoch_t epoch, instant now);
  /// Begins to leave for good. effects::left reports the end, after a confirmation or after core_options::leave_rounds.
  const effects& leave(instant now);
  /// Removes a node that is permanently gone. Sets `ec` to not_leader, or to wrong_node if `id` is this node or
  /// unknown.
  const effects& remove(node_id id, instant now, error_code& ec);

  // --- accessors

  /// How far this node is with joining or leaving.
  [[nodiscard]] membership::state state() const noexcept { return static_cast<membership::state>(state_.index()); }
  /// The members in ascending order of id. The list always includes this node.
  [[nodiscard]] const std::vector<member>& members() const noexcept { return members_; }
  /// The entry of `id` in members(), or null. It is valid until the next input.
  [[nodiscard]] const member* find(node_id id) const noexcept;
  /// The leader as far as this node knows, or 0 if it knows none.
  [[nodiscard]] node_id leader() const noexcept { return leader_; }
  /// The epoch of the last leader that this node has heard of.
  [[nodiscard]] epoch_t epoch() const noexcept { return epoch_; }
  /// The epoch of the leader that issued members(), or 0 if no leader did. Never decreases.
  [[nodiscard]] epoch_t list_epoch() const noexcept { return list_epoch_; }
  /// The time of the next tick(), or instant::max() if no timer is running.
  [[nodiscard]] instant deadline() const noexcept;

  /// Describes a violated invariant, or returns an empty string.
  [[nodiscard]] std::string broken_rule() const;

 private:
  struct joining {
    instant ask_due{};
  };
  struct joined {
    instant ask_due = instant::max();  // a member keeps asking until it has the current leader's list
  };
  struct leaving {
    instant ask_due{};
    int rounds = 0;
  };
  struct left {};
  struct refused {};

  void begin(instant now);
  [[nodiscard]] bool is_over() const noexcept {
    return std::holds_alternative<left>(state_) || std::holds_alternative<refused>(state_);
  }
  [[nodiscard]] bool has_leaders_list() const noexcept {
    return list_epoch_ != 0 && list_epoch_ == epoch_ && (leader_ == 0 || leader_ == list_leader_);
  }
  [[nodiscard]] bool leads() const noexcept { return leader_ == options_.self.id; }

  [[nodiscard]] bool admits(const member& node) const { return !options_.admits || options_.admits(node); }
  [[nodiscard]] bool is_id_taken(const member& other) const;
  void ask_to_join();
  void ask_to_leave();
  void on_not_admitted(const message& in);
  void on_refused(refusal why, const member& by);
  void refuse(const member& other, refusal why);
  void on_join(const message& in);
  void on_join_ack(const message& in);
  void on_leave(const message& in);
  void on_members(const message& in);
  void become_member();
  [[nodiscard]] bool is_newer(const message& in) const;
  void adopt_list(const message& in);
  void put(const member& other);
  void drop(node_id id);
  void publish_change();
  void announce();
  message& send_list(const address& to, message_type type);
  message& send(const address& to, message_type type);

  const core_options options_;
  std::variant<joining, joined, leaving, left, refused> state_;  // in the order of enum state
  std::vector<member> members_;
  node_id leader_ = 0;
  epoch_t epoch_ = 0;          // the last leader's epoch
  epoch_t list_epoch_ = 0;     // the epoch in which members_ was issued; 0: not by a leader
  node_id list_leader_ = 0;    // the issuer; without a majority gate an epoch may have two leaders
  std::uint64_t version_ = 0;  // the version of members_
  address leader_at_;          // the leader's address according to a seed; may be empty
  std::set<node_id> refused_by_;
  instant announce_due_{};  // leader only
  backoff backoff_;
  instant now_{};
  std::uint64_t random_state_;
  effects effects_;
};

}  // namespace lockstep::membership

#ifndef LOCKSTEP_SEPARATE_SEQUENCER
#include "lockstep/membership/detail/core_inputs.hpp"
#include "lockstep/membership/detail/core_joining.hpp"
#include "lockstep/membership/detail/core_list.hpp"
#endif
