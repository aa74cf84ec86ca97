// The snapshot format. lockstep/state/snapshots.hpp writes and verifies magic, position and check. Pure.
//
//   | magic u64 | position | batches u64 | entries u64 | leader's clients (text) | count u64 | keys, values | check |
#pragma once

#include "cityhall/kv_state.hpp"

#include <lockstep/base/checksum.hpp>

namespace lockstep::cityhall {

inline constexpr std::uint64_t snapshot_magic = 0x31504e53'59544943;  // "CITYSNP1"

/// The fields between the position and the pairs.
struct snapshot_head {
  totals counts;
  std::string leader_clients;
  std::uint64_t keys = 0;
};

struct snapshot_summary {
  std::uint64_t magic = 0;
  position at;
  snapshot_head head;
};

/// For a tool that reads a node's file. @return nothing if the file is damaged.
inline std::optional<snapshot_summary> read_snapshot_summary(bytes_view file) {
  field_reader from(file.first(file.size() - std::min(file.size(), sizeof(std::uint64_t))));
  const std::size_t checked = from.left();
  snapshot_summary found;
  read_flat(from, found);
  if (!from.good() || found.magic != snapshot_magic) return std::nullopt;
  if (load_le<std::uint64_t>(file.data() + checked) != xxh3_64(file.first(checked))) return std::nullopt;
  return found;
}

}  // namespace lockstep::cityhall
