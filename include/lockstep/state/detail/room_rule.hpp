// The rule by which each engine admits a command to disks that are nearly full. Pure.
//
// state/detail/disk_reserve.hpp measures a disk, and the members tell each other the result.
#pragma once

#include "lockstep/quorum/id_set.hpp"

#include <cstdint>
#include <functional>
#include <map>

namespace lockstep::replicated::detail {

/// A member's disk, in bytes. It is sent as a value.
struct disk_room {
  static constexpr std::int64_t ample = std::int64_t{1} << 50;

  std::int64_t spare = ample;     ///< its slack beyond the margin
  std::int64_t freeable = 0;      ///< what a snapshot would add to that
  std::int64_t wanted = 0;        ///< by a command that waits there
  std::int64_t margin = 2 << 20;  ///< the part of the slack that commands leave free

  [[nodiscard]] bool is_ample() const noexcept { return spare >= ample; }
  friend bool operator==(const disk_room&, const disk_room&) = default;
};

/// What a command asks of each disk.
struct room_need {
  std::int64_t bytes = 0;    ///< of its record
  std::int64_t claimed = 0;  ///< by the commands that were admitted before it, and are not counted on the disks yet
  std::int64_t writers = 1;  ///< how many members admit commands, without knowing of each other's
};

enum class room_verdict : std::uint8_t { fits, later, full };

/// A record costs twice its size, because the next snapshot may grow by as much.
inline room_verdict judge_disk(const disk_room& disk, const room_need& need) noexcept {
  if (disk.spare >= 2 * need.writers * (need.claimed + need.bytes)) return room_verdict::fits;
  return disk.freeable > 0 || disk.spare >= 2 * need.writers * need.bytes ? room_verdict::later : room_verdict::full;
}

/// The disks of a group, as the member that admits a command sees them.
struct group_disks {
  node_id self = 0;
  disk_room own;
  bool is_own_short = false;
  std::map<node_id, disk_room> others;  ///< of those within reach
  /// Whether the copies of these members are enough for an acknowledgement.
  std::function<bool(const quorums::id_set&)> suffice;
};

inline room_verdict judge_room(const group_disks& disks, const room_need& need) {
  if (const room_verdict own = judge_disk(disks.own, need); own != room_verdict::fits) return own;
  quorums::id_set within_reach{disks.self}, with_room{disks.self};
  bool is_one_busy = false;
  for (const auto& [id, disk] : disks.others) {
    const room_verdict found = judge_disk(disk, need);
    within_reach.insert(id);
    if (found == room_verdict::fits) with_room.insert(id);
    is_one_busy = is_one_busy || found == room_verdict::later;
  }
  if (!disks.suffice(within_reach)) return room_verdict::fits;  // the engine has its own answer to that
  const bool has_enough = disks.suffice(with_room);
  // Where all disks are short, a member that is overrun during its snapshot could never free its own.
  if (is_one_busy && (disks.is_own_short || !has_enough)) return room_verdict::later;
  return has_enough ? room_verdict::fits : room_verdict::full;
}

}  // namespace lockstep::replicated::detail
