// Changes of a configuration, by single steps and by joint consensus.
//
//   simple_change   at most one voter differs, so that each old majority shares a node with each new one
//   enter_joint     any number: the old voters stay as the outgoing half, and decide together with the new ones
//   leave_joint     the outgoing half is dropped, and its demoted voters become learners
//
// See Ongaro, "Consensus: Bridging Theory and Practice", sections 4.1 and 4.3. The leader begins a change only after
// the previous one is committed.
//
// A list of changes as bytes, little-endian:
//
//      0         1     2       4
//     +---------+-----+-------+---------+     +------+--------+------+---------+
//     | version | how | count | changes |     | type | length | node | address |   each change
//     |  u8, 1  | u8  |  u16  |         |     |  u8  |   u8   | u64  |         |
//     +---------+-----+-------+---------+     +------+--------+------+---------+
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/quorum/config.hpp"
#include "lockstep/quorum/id_set.hpp"

#include <cassert>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::replicated {

/// The role that a change gives a node, or its removal.
enum class change_type : std::uint8_t { add_voter = 1, add_learner = 2, add_witness = 3, remove = 4 };

/// A change of one node. Adding a member in another role promotes or demotes it; adding it in its current role can
/// change its address. Removing a node that is not a member does nothing.
struct change {
  change_type type = change_type::add_voter;
  node_id node = 0;     ///< 0: the change is ignored
  std::string address;  ///< empty: a member keeps the address that it has

  friend bool operator==(const change&, const change&) = default;
};

using changes_view = std::span<const change>;

/// How a list of changes takes effect.
enum class transition : std::uint8_t {
  simple = 0,
  joint_auto_leave = 1,  ///< the leader leaves the joint configuration as soon as it is committed
  joint_explicit = 2,    ///< the joint configuration stays until leave_joint() is requested
};

/// Changes that take effect together, in one new configuration.
struct change_list {
  transition how = transition::simple;
  std::vector<change> changes;  ///< applied in order; the last change of a node wins

  friend bool operator==(const change_list&, const change_list&) = default;
};

/// Why a change of members is refused.
enum class change_error : std::uint8_t {
  none,
  already_joint,       ///< the joint configuration must be left first
  not_joint,           ///< there is nothing to leave
  no_voters_yet,       ///< a configuration without voters cannot become joint
  no_voters_left,      ///< the change would remove every voter
  too_many_voters,     ///< more than one voter would differ; only a joint change can do that
  witness_has_no_log,  ///< a witness would become a voter or a learner; remove it first, then add it with an empty log
  witnesses_suffice,   ///< a majority could consist of witnesses, so no node would have the payloads
  too_many_members,    ///< see max_set_size
  address_too_long,    ///< see max_address_bytes
  votes_already,       ///< the node to add is already a voter
  not_a_member,        ///< the node to promote is not a member
  not_caught_up,       ///< the node to promote lacks committed records, or is not connected
  no_majority_left,    ///< the leader would not reach a majority of the remaining voters
};

/// Returns `error` as a sentence.
std::string_view describe(change_error error) noexcept;

/// The configuration after a change, or the reason why the change is invalid.
struct change_result {
  change_error error = change_error::none;
  configuration config;  ///< valid if there is no error

  /// True if the change is valid.
  explicit operator bool() const noexcept { return error == change_error::none; }
};

/// Applies changes after which at most one voter differs. `current` must satisfy the invariants, and the result does
/// too.
change_result simple_change(const configuration& current, changes_view changes);
/// Applies any number of changes, and keeps the old voters as the outgoing half. The invariants hold as in
/// simple_change().
change_result enter_joint(const configuration& current, changes_view changes, bool auto_leave);
/// Drops the outgoing half, and makes its demoted voters learners. The invariants hold as in simple_change().
change_result leave_joint(const configuration& current);

/// Applies `list` with the transition that it names.
change_result apply(const configuration& current, const change_list& list);

/// Returns the change that gives a member a new address and keeps its role. @pre current.is_member(id)
change moved_to(const configuration& current, node_id id, std::string address);

/// Returns joint_auto_leave if `changes` affect several voters, and simple otherwise. @pre `current` is not joint.
transition needed_transition(const configuration& current, changes_view changes);

inline constexpr std::size_t max_changes = 1024;

/// Appends `list` to `buffer`. It has at most max_changes changes, and no address is longer than max_address_bytes.
void encode_changes(byte_buffer& buffer, const change_list& list);

/// Decodes a list of changes from untrusted bytes.
/// @return nothing when `bytes` is not exactly what encode_changes() appends for some list.
std::optional<change_list> decode_changes(bytes_view bytes);

}  // namespace lockstep::replicated

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/quorum/detail/confchange_impl.hpp"
#endif
