// configuration: a group's members and their roles, and their encoding in log records and snapshots.
//
// Little-endian. A configuration has one encoding only, so that equal ones can be compared by their bytes:
//
//      0         1       2          3          4          5               6           7      8
//     +---------+-------+----------+----------+----------+---------------+-----------+------+-----+-----------+
//     | version | flags | incoming | outgoing | learners | learners_next | witnesses | zero | ids | addresses |
//     |  u8, 1  |  u8   |    u8    |    u8    |    u8    |      u8       |    u8     |  u8  | u64 |           |
//     +---------+-------+----------+----------+----------+---------------+-----------+------+-----+-----------+
//
//   flags                     1: auto_leave
//   incoming ... witnesses    how many ids each set has
//   ids                       set after set, each in ascending order
//   addresses                 up to the end, ascending by node: node u64, length u8 (not 0), that many bytes
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/quorum/id_set.hpp"
#include "lockstep/quorum/majority.hpp"

#include <array>
#include <cassert>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

namespace lockstep::replicated {

/// The maximum number of nodes in each of a configuration's sets.
inline constexpr std::size_t max_set_size = 255;
inline constexpr std::size_t max_address_bytes = 255;

/// A group's members, with their roles and addresses. Plain data; broken_invariant() validates it.
struct configuration {
  joint voters;             ///< an outgoing half exists while the configuration is joint
  id_set learners;          ///< get the log, and have no vote
  id_set learners_next;     ///< outgoing voters that become learners when the joint configuration is left
  id_set witnesses;         ///< voters of either half that store no payloads, and so never lead
  bool auto_leave = false;  ///< the leader leaves the joint configuration by itself, as soon as it is committed
  std::map<node_id, std::string> addresses;  ///< the members' addresses, where known

  /// Whether decisions need a majority of the old voters as well as one of the new.
  [[nodiscard]] bool is_joint() const noexcept { return !voters.outgoing.empty(); }
  /// Whether `id` is a learner, or a voter of either half.
  [[nodiscard]] bool is_member(node_id id) const noexcept { return voters.contains(id) || learners.contains(id); }

  /// Calls `visit` once for each member.
  template <std::invocable<node_id> Visit>
  void for_each_member(Visit&& visit) const {
    voters.for_each(visit);
    for (const node_id id : learners) visit(id);
  }

  friend bool operator==(const configuration&, const configuration&) = default;
};

/// Describes the invariant that `config` violates, if any. The empty configuration is valid: a node has it until it
/// learns of its cluster.
std::optional<std::string_view> broken_invariant(const configuration& config);

/// Lists the members whose addresses are known: "1=10.0.0.1:7101, 2=10.0.0.2:7101".
std::string list_of(const configuration& config);

/// The longest encoding: no two of the halves and the learners share a node, and each node has the longest address.
inline constexpr std::size_t max_configuration_bytes =
    8 + 5 * max_set_size * sizeof(node_id) + 3 * max_set_size * (sizeof(node_id) + 1 + max_address_bytes);

/// Appends `config`, whose invariants hold, to `buffer`.
void encode_configuration(byte_buffer& buffer, const configuration& config);

/// Decodes a configuration from untrusted bytes.
/// @return nothing when `bytes` is not exactly what encode_configuration() appends for some configuration.
std::optional<configuration> decode_configuration(bytes_view bytes);

}  // namespace lockstep::replicated

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/quorum/detail/config_impl.hpp"
#endif
