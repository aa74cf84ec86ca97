// A snapshot is a row of blocks. The first has snapshot_magic and the state_summary, the others have keys and entries
// (texts), and the last is empty.
//
//   | length u32 | XXH3-64 of the content | content |
#pragma once

#include "prkdb/core/state.hpp"

namespace lockstep::prkdb {

inline constexpr std::string_view snapshot_magic = "PRKDBSN1";

awaitable<void> write_block(replicated::snapshot_sink& to, bytes_view content);
/// @throws system_error: corrupt, truncated.
awaitable<void> read_block(replicated::snapshot_source& from, byte_buffer& content);
/// Reads the first block. @throws as read_block().
awaitable<state_summary> read_summary(replicated::snapshot_source& from);
/// The same; with `whole` it verifies the other blocks too.
awaitable<position> read_position(replicated::snapshot_source& from, bool whole);

/// Lets other coroutines run.
awaitable<void> yield();

}  // namespace lockstep::prkdb
