// lineage: which history a node holds, and whether a replica may follow a leader. Pure.
//
// A history is named by its first record, which holds a random number. A leader announces the name and its epoch in the
// handshake. A leader of an older version announces nothing, and then the records decide.
#pragma once

#include <lockstep/base/ids.hpp>

#include <algorithm>
#include <cstdint>

namespace lockstep::cityhall {

/// 40 bits of the first record's chain; 0: not known, since the record is gone and an older version kept no name.
using history_id = std::uint64_t;

struct lineage {
  history_id history = 0;
  epoch_t epoch = 0;  ///< of the last record; 0: not known

  friend bool operator==(const lineage&, const lineage&) = default;
};

namespace detail {
inline constexpr unsigned epoch_bits = 24;
inline constexpr epoch_t last_announced_epoch = (epoch_t{1} << epoch_bits) - 1;
}  // namespace detail

/// @param first  the position of a history's first record.
inline history_id history_of(const position& first) noexcept {
  return std::max<history_id>(first.chain >> detail::epoch_bits, 1);
}

/// Encodes a lineage for channel_options::features. The epoch is capped at 2^24 - 1.
inline std::uint64_t to_features(const lineage& of) noexcept {
  return of.history << detail::epoch_bits | std::min(of.epoch, detail::last_announced_epoch);
}
inline lineage from_features(std::uint64_t features) noexcept {
  return {features >> detail::epoch_bits, features & detail::last_announced_epoch};
}

enum class kinship {
  same,     ///< the replica may follow the leader
  older,    ///< the replica has records of a later epoch: the leader was restored from a copy, or was replaced
  foreign,  ///< the two histories have nothing in common
};

/// Compares the lineages of a handshake.
inline kinship compare(const lineage& own, const lineage& leader) noexcept {
  if (own.history != 0 && leader.history != 0 && own.history != leader.history) return kinship::foreign;
  const epoch_t announced = std::min(own.epoch, detail::last_announced_epoch);
  return leader.epoch != 0 && leader.epoch < announced ? kinship::older : kinship::same;
}

/// Compares by the point where the histories diverge. The leader continued from there with the next epoch, however
/// often it restarted later. Own records of a still later epoch were written after the leader's copy was taken.
/// @param common  the last common record, or the log's base if that record is compacted.
inline kinship compare_after(const position& common, const position& own_last) noexcept {
  return own_last.epoch > common.epoch + 1 ? kinship::older : kinship::same;
}

}  // namespace lockstep::cityhall
