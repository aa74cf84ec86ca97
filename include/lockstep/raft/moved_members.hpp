// Gives new addresses to a group whose nodes have all moved. They wait in the file DIR/moved:
//
//   moved = "LOCKMOV1" changes check       changes: see quorum/confchange.hpp; check: XXH3-64 of the bytes before
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/log/directory.hpp"
#include "lockstep/quorum/confchange.hpp"
#include "lockstep/raft/hard_state_file.hpp"
#include "lockstep/storage/detail/checked_file.hpp"

#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::raft {

namespace moved_format {
inline constexpr std::string_view file_name = "moved";
inline constexpr std::uint64_t magic = 0x31564f4d'4b434f4c;  // "LOCKMOV1"
}  // namespace moved_format

/// Gives new addresses to a group whose nodes have all moved and cannot find each other.
///
/// @code
///   co_await raft::move_members(env, "/var/lib/orders", {{1, "10.1.0.1:7101"}, {2, "10.1.0.2:7101"}});
/// @endcode
///
/// Run it on each node's directory while the node is stopped. Members that are not named keep their addresses. After
/// the restart the first leader commits the addresses, as basic_node_base::change_address() does, and the file
/// DIR/moved is removed.
/// @throws system_error: invalid_argument (an address is empty or too long, or `directory` is not a node directory),
///   log_locked (the node is running), or the file system's error.
template <environment Env>
awaitable<void> move_members(Env& env, std::string directory, std::map<node_id, std::string> members) {
  const auto refuse = [](const std::string& why) {
    throw system_error(generic_error(std::errc::invalid_argument), why);
  };
  change_list list;
  for (const auto& [id, where] : members) {
    if (where.empty() || where.size() > max_address_bytes) {
      refuse("the address of node " + std::to_string(id) + " is empty or too long");
    }
    list.changes.push_back({change_type::add_voter, id, where});
  }
  error_code ec;
  (void)env.open(file_paths::join(directory, hard_state_format::file_name), open_mode::read, ec);
  if (ec) refuse(directory + " is not a node directory");
  const auto lock = lock_node_directory(env, directory);
  byte_buffer bytes;
  store_le(bytes.extend(sizeof(std::uint64_t)), moved_format::magic);
  encode_changes(bytes, list);
  const std::string path = file_paths::join(directory, moved_format::file_name);
  ec = co_await lockstep::detail::write_checked(env, path, bytes.view(), lockstep::detail::checksum_at_end);
  if (ec) throw system_error(ec, "cannot write " + path);
}

/// Returns the addresses from move_members() that the group has not committed yet; empty if there is no file.
/// @throws system_error: corrupt, or the file system's error.
template <environment Env>
std::map<node_id, std::string> read_moved_members(Env& env, const std::string& directory) {
  const std::string path = file_paths::join(directory, moved_format::file_name);
  std::map<node_id, std::string> members;
  const auto file = lockstep::detail::read_checked(env, path, lockstep::detail::checksum_at_end);
  if (file.is == lockstep::detail::file_is::missing) return members;
  field_reader from(file.bytes());
  const bool is_known = from.number<std::uint64_t>() == moved_format::magic;
  const std::optional<change_list> list = is_known ? decode_changes(from.rest()) : std::nullopt;
  if (!list) throw system_error(errc::corrupt, path + " is damaged: write it again, or remove it");
  for (const change& each : list->changes) members[each.node] = each.address;
  return members;
}

}  // namespace lockstep::raft
