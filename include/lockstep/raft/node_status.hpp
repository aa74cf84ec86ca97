// The reports of a Raft node: the outcome of a proposal, its status, and damage. See raft/node.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/raft/core.hpp"
#include "lockstep/state/reports.hpp"

#include <optional>
#include <stdexcept>
#include <string>
#include <tuple>
#include <vector>

namespace lockstep::raft {

/// The outcome of a proposal.
struct outcome {
  /// - No error: the command was applied.
  /// - not_leader, overloaded, record_too_large, closed, or a disk error: it was not applied, and never will be.
  /// - timed_out: the outcome is unknown.
  error_code error;
  node_id leader = 0;  ///< the leader, as far as this node knows; 0: unknown
  position at;         ///< of the command's record, if it was applied or the limit ended while it was in the log
  byte_buffer result;  ///< the result of apply(), if it was applied
  /// With overloaded: the group has more work than it can do. Otherwise this node only pauses, as while it hands over
  /// its lead, so retry.
  bool is_busy = false;

  /// Whether the command was applied. If not, `error` says whether it may still be.
  [[nodiscard]] bool ok() const noexcept { return !error; }

  /// For `auto [error, leader, at, result]`.
  template <std::size_t Index>
  [[nodiscard]] const auto& get() const& noexcept {
    return std::get<Index>(std::tie(error, leader, at, result));
  }
  /// For structured bindings to a mutable outcome.
  template <std::size_t Index>
  [[nodiscard]] auto& get() & noexcept {
    return std::get<Index>(std::tie(error, leader, at, result));
  }
  /// For structured bindings to a temporary, from which the field can be moved.
  template <std::size_t Index>
  [[nodiscard]] auto&& get() && noexcept {
    return std::move(get<Index>());
  }
};

/// A node's view of another member, for monitoring. Plain data.
struct member_status {
  node_id id = 0;
  std::string address;
  bool votes = false;
  bool connected = false;
  std::optional<duration> silent_for;  ///< the time since its last message to this node; empty: none has arrived
  std::string trouble;                 ///< why the last attempt to connect to it failed; empty: it succeeded
  progress::state_t state = progress::state_t::probe;  ///< only the leader knows this and the following fields
  index_t match = 0;
  index_t lag = 0;  ///< how many records are not known to be durable there
  /// It is connected, and has announced a core_options::priority of 100 and no expired certificate.
  bool has_full_priority = false;
  bool catches_up = false;  ///< it last reported that it is new, empty or damaged, and waits for a leader's records
};

/// The state of a node, for monitoring. Plain data.
struct node_status {
  core_status core;  ///< role, leader, term, commit, quorum, the reason for the last election, and more
  std::string cluster;
  group_id group = 0;   ///< the group that this node's data belongs to, see name_of(); 0: no leader has named it yet
  bool is_new = false;  ///< open() created the directory
  /// Why this node cannot work at the moment, for example a full or stalled disk. Empty: it can. A permanent failure
  /// of the log or the disk ends run() instead.
  std::string trouble;
  bool removed = false;  ///< this node knows that it is no longer a member
  std::string refused;   ///< the last refusal between this node and another, with its reason; empty: none
  bool witness = false;
  index_t first = 0;     ///< the first record in the log
  index_t durable = 0;   ///< the last record that is durable here
  index_t applied = 0;   ///< the last record that the state machine has applied
  index_t snapshot = 0;  ///< the last record that the newest snapshot covers; 0: there is no snapshot
  /// Not 0: this node has lost records, and does not vote until a leader has repaired it. The value is the last record
  /// that it is known to have had, or the next one that it waits for.
  index_t refill = 0;
  /// The time since the last message from a leader. Empty: none has arrived, or this node leads.
  std::optional<duration> leader_silent_for;
  std::vector<member_status> members;  ///< all other members
  /// Where this node and a connected member differ. Without a majority for either, it is also in `trouble`.
  std::string divergence;
  index_t equal_at = 0;  ///< the newest record after which all members are known to have had the same state
  /// The last record that this node has found damaged, unless it is repaired. A snapshot stands in for it. 0: none.
  index_t damaged = 0;
  /// Why clients should use another node: this one is removed, in trouble, being repaired, without a group or a leader,
  /// behind its leader, or its certificate has expired. Empty: it is ready. "no leader: " is followed by what prevents
  /// an election: missing connections, voters that wait to be filled, and the last refusal.
  std::string not_ready;
  std::uint64_t repairs = 0;  ///< since open(): repaired ranges of records, replaced snapshots, and full node repairs
  bool unfilled = false;      ///< it was empty or removed, and does not vote until a leader has filled it
  bool lacks_room = false;    ///< its only `trouble` is a disk that is full except for the reserve
  bool writes_directly = false;  ///< see basic_append_log::writes_directly()
};

/// The log or a snapshot is damaged, or lacks records that this node has acknowledged. The group will repair the node:
/// its next open() starts empty, and keeps the damaged files. See raft/heal.hpp. Code: corrupt.
struct LOCKSTEP_VISIBLE refill_begun : system_error {
  /// Keeps the code and the text of the error that revealed the damage.
  explicit refill_begun(const system_error& damage) : system_error(damage) {}
};

}  // namespace lockstep::raft

/// @cond
template <>
struct std::tuple_size<lockstep::raft::outcome> : std::integral_constant<std::size_t, 4> {};
template <std::size_t Index>
struct std::tuple_element<Index, lockstep::raft::outcome>
    : std::remove_reference<decltype(lockstep::raft::outcome().get<Index>())> {};
/// @endcond
