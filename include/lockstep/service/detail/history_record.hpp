// The record that begins a history of a service. Only member_leading writes it, when its engine reports a new group, a
// restore, or records that may be missing.
#pragma once

#include "lockstep/service/session_table.hpp"
#include "lockstep/state/group_id.hpp"

namespace lockstep::replicated::detail {

/// Where the engine has no id for the group, a restore draws one, and a failover changes only its lowest bit.
inline group_id stable_group(const session_table& table) { return table.group() & ~group_id{1}; }

/// @param group  the engine's id for it; 0: it has none. @param has_predecessor  the group was restored.
inline std::string next_history(const session_table& table, group_id group, bool has_predecessor,
                                std::uint64_t random) {
  // Ids keep ascending, and stay below 2^53 so that JSON keeps them exact: for 100 restores, or 100,000 failovers.
  const std::uint64_t after_restore = table.id_base() + (std::uint64_t{1} << 40) + (random >> 18);
  const std::uint64_t after_failover = table.id_base() + (std::uint64_t{1} << 34) + (random >> 28);
  if (group != 0) return encode_history(group, after_restore, has_predecessor);
  if (table.group() == 0) return encode_history(draw_group(random) | 2, 0, false);
  if (has_predecessor) return encode_history(draw_group(random) | 2, after_restore, true);
  return encode_history(table.group() ^ 1, after_failover, true);
}

}  // namespace lockstep::replicated::detail
