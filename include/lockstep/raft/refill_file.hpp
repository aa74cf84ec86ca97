// refill_file: records the current generation of a node's folders, and the last index that it may have acknowledged.
//
// When its log or a snapshot is corrupt, or its group is founded again (raft/recover.hpp), a node continues in a new
// generation of folders and leaves the old ones untouched. DIR/refill records this:
//
//    0       8            16      24      32
//   +-------+------------+-------+-------+
//   | magic | generation | index | check |      u64 each, little-endian
//   +-------+------------+-------+-------+
//
//   generation  1: the folders are log.1 and snapshots.1; 0: they are log and snapshots
//   index       the last record that the node is known to have had; it does not vote until it has that record again.
//               With bit 63 it may have had more, and waits for a leader to repair it. With bit 62 the previous
//               generation may have it all, and no leader has sent anything to this one. 0 once the node is repaired.
//   check       XXH3-64 of the 24 bytes before it
//
// Without this file the generation is 0, unless the directory has the commit file of a later one: then the file was
// lost. A node creates the commit file first, and recover_group() creates it last.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/log/directory.hpp"
#include "lockstep/storage/commit_file.hpp"
#include "lockstep/storage/detail/checked_file.hpp"

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace lockstep::raft {

namespace refill_format {
inline constexpr std::string_view file_name = "refill";
inline constexpr std::uint64_t magic = 0x314c4652'4b434f4c;  // "LOCKRFL1"
inline constexpr std::size_t bytes = 32;
inline constexpr std::uint64_t needs_leader_bit = std::uint64_t{1} << 63;
inline constexpr std::uint64_t may_mend_bit = std::uint64_t{1} << 62;
}  // namespace refill_format

/// The content of the file `refill`: which generation of folders a node uses, and how far a repair must bring it.
struct refill_state {
  std::uint64_t generation = 0;
  index_t index = 0;
  bool needs_leader = false;
  bool may_mend = false;
  bool is_lost = false;  ///< the file is missing, so it is unknown whether `generation` was ever filled
};

/// The path of a node's file or folder `name` in that generation.
inline std::string path_in_generation(const std::string& directory, std::string_view name, std::uint64_t generation) {
  const std::string path = file_paths::join(directory, name);
  return generation == 0 ? path : path + "." + std::to_string(generation);
}

namespace detail {

/// The highest generation that has a file or folder `name`, or 0.
template <environment Env>
std::uint64_t last_generation_with(Env& env, const std::string& directory, std::string_view name) {
  const std::string prefix = std::string(name) + ".";
  std::uint64_t last = 0;
  error_code ec;
  for (const std::string& each : env.list(directory, ec)) {
    if (!each.starts_with(prefix)) continue;
    std::uint64_t number = 0;
    const char* const end = each.data() + each.size();
    if (std::from_chars(each.data() + prefix.size(), end, number).ptr == end) last = std::max(last, number);
  }
  if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot list " + directory);
  return last;
}

}  // namespace detail

/// Reads the file `refill` of a node's directory. Without that file, it derives the generation from the commit files.
/// @throws system_error: corrupt, or the file system's error.
template <environment Env>
refill_state read_refill(Env& env, const std::string& directory) {
  const std::string path = file_paths::join(directory, refill_format::file_name);
  const auto file = lockstep::detail::read_checked(env, path, lockstep::detail::checksum_at_end);
  if (file.is == lockstep::detail::file_is::missing) {
    refill_state found;
    found.generation = detail::last_generation_with(env, directory, commit_format::file_name);
    found.needs_leader = found.is_lost = found.generation != 0;
    return found;
  }
  field_reader from(file.bytes());
  const bool is_known = from.number<std::uint64_t>() == refill_format::magic;
  const auto generation = from.number<std::uint64_t>();
  const auto index = from.number<index_t>();
  if (!is_known || !from.complete()) throw system_error(errc::corrupt, path + " is damaged; nothing was changed");
  return {generation, index & (refill_format::may_mend_bit - 1), (index & refill_format::needs_leader_bit) != 0,
          (index & refill_format::may_mend_bit) != 0};
}

/// Replaces the file `refill` atomically and durably.
/// @throws system_error: the file system's error.
template <environment Env>
awaitable<void> write_refill(Env& env, std::string directory, refill_state state) {
  const std::uint64_t bits =
      (state.needs_leader ? refill_format::needs_leader_bit : 0) | (state.may_mend ? refill_format::may_mend_bit : 0);
  byte_buffer words;
  field_writer(words).number(refill_format::magic).number(state.generation).number(state.index | bits);
  const std::string path = file_paths::join(directory, refill_format::file_name);
  const error_code ec =
      co_await lockstep::detail::write_checked(env, path, words.view(), lockstep::detail::checksum_at_end);
  if (ec) throw system_error(ec, "cannot write " + path);
}

}  // namespace lockstep::raft
