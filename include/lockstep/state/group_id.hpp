// group_id: distinguishes Raft groups that were founded separately.
//
// Two such groups may share their cluster name, node ids, addresses and even first records, but their histories must
// never mix. So the first leader draws a random id and writes it into the record that begins its term. Every later
// leader repeats it:
//
//   payload of an epoch_record = group u64, little-endian; empty if the leader's release had no group ids
//
// Each node keeps the number once that record is committed (raft/hard_state_file.hpp), snapshots carry it
// (raft/snapshot_format.hpp), and members exchange it (raft/codec.hpp).
//
// Voters that have each restored one backup cannot agree on a random id, so they leave it to their first leader too.
// Until then they must not follow a member of another group. So the upper bits of that id come from the backup.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/quorum/id_set.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

namespace lockstep::replicated {

/// 0: none has been assigned, or it is not known yet.
using group_id = std::uint32_t;

/// Derives a new group's id from `random` bits.
constexpr group_id draw_group(std::uint64_t random) noexcept {
  const auto drawn = static_cast<group_id>(random ^ random >> 32);
  return drawn == 0 ? 1 : drawn;
}

namespace detail {
/// Replaces the upper 12 bits of `drawn` by those of all groups that are restored from a snapshot at `from`.
inline group_id marked_as_restored(group_id drawn, const position& from) noexcept {
  constexpr group_id random_bits = (group_id{1} << 20) - 1;
  std::array<std::byte, 16> bytes;
  store_le(bytes.data(), from.epoch);
  store_le(bytes.data() + 8, from.index);
  const auto mark = static_cast<group_id>(xxh3_64(bytes)) & ~random_bits;
  return (mark == 0 ? ~random_bits : mark) | (drawn & random_bits);
}
}  // namespace detail

/// Returns the human-readable form, such as "3f2a91c7".
inline std::string name_of(group_id group) {
  std::string name(8, '0');
  for (std::size_t i = name.size(); i != 0; group >>= 4) name[--i] = "0123456789abcdef"[group & 15];
  return name;
}

using group_payload = std::array<std::byte, sizeof(std::uint64_t)>;

/// The payload of an epoch_record that names this group.
inline group_payload encode_group(group_id group) noexcept {
  group_payload to;
  store_le(to.data(), std::uint64_t{group});
  return to;
}

/// Reads what encode_group() has written.
/// @return 0 when the payload of an epoch_record names no group.
inline group_id decode_group(bytes_view payload) noexcept {
  if (payload.size() != sizeof(group_payload)) return 0;
  const auto group = load_le<std::uint64_t>(payload.data());
  return group <= ~group_id{0} ? static_cast<group_id>(group) : 0;
}

/// The keys of a map from node ids to addresses.
template <class Addresses>
id_set ids_of(const Addresses& members) {
  id_set ids;
  for (const auto& each : members) ids.insert(each.first);
  return ids;
}

/// Hashes a set of nodes. Returns 0 for the empty set.
inline std::uint64_t stands_for(const id_set& nodes) {
  byte_buffer bytes;
  for (const node_id id : nodes) store_le(bytes.extend(sizeof id), id);
  return nodes.empty() ? 0 : xxh3_64(bytes.view());
}

}  // namespace lockstep::replicated
