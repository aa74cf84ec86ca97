// What the backups of all engines share: their name, and the first item of their transfer. Grammar: docs/formats.md.
//
//   BACKUP/name  = | magic u64 | engine u8 | group u32 | cluster (text) | XXH3-64 of all before |
//   BACKUP/state = outside Raft, the snapshot with which each restored member begins (state/snapshots.hpp)
//
// The backups of releases up to 0.4.0 have no name. They are Raft's.
#pragma once

#include "lockstep/env/unreadable.hpp"
#include "lockstep/state/group_id.hpp"
#include "lockstep/state/snapshot_file.hpp"
#include "lockstep/storage/detail/checked_file.hpp"
#include "lockstep/storage/detail/directory_owner.hpp"

#include <optional>
#include <string>

namespace lockstep::replicated::detail {

using lockstep::detail::way;

namespace backup_format {
inline constexpr std::string_view name_file = "name";
inline constexpr std::string_view state_file = "state";
inline constexpr std::uint64_t magic = 0x314b4142'4b434f4c;  // "LOCKBAK1"
}  // namespace backup_format

/// The group that a backup was taken from.
struct backup_name {
  way engine = way::raft;
  group_id group = 0;   ///< 0: not known
  std::string cluster;  ///< for a group of a host, its raft::hosted_cluster()

  [[nodiscard]] bool is_same_group(const backup_name& other) const {
    return engine == other.engine && cluster == other.cluster && (group == other.group || group == 0);
  }
  [[nodiscard]] std::string text() const {
    return "group " + name_of(group) + " of cluster '" + cluster + "' under " + lockstep::detail::name_of(engine);
  }
};

/// The first item of backup_method. As its arguments, it says what a broken transfer has delivered.
struct backup_head {
  position at;
  std::uint64_t bytes = 0;     ///< of the snapshot; 0: the log follows instead
  std::uint64_t checksum = 0;  ///< identifies the snapshot
  std::uint64_t log_time = 0;
  std::uint64_t skipped = 0;  ///< bytes of the snapshot, or records of the log, that the client has already
  backup_name name;
  bool is_named = false;  ///< after decode(); false: the sender is of an earlier release, and `name` has only the group

  [[nodiscard]] bool is_of_log() const noexcept { return bytes == 0; }
  [[nodiscard]] bool is_same_snapshot(const backup_head& other) const noexcept {
    return at == other.at && bytes == other.bytes && checksum == other.checksum;
  }

  [[nodiscard]] byte_buffer encode() const {
    byte_buffer to;
    field_writer(to).at(at).number(bytes).number(checksum).number(name.group).number(log_time).number(skipped);
    field_writer(to).number(static_cast<std::uint8_t>(name.engine)).text(name.cluster);
    return to;
  }
  static backup_head decode(bytes_view encoded) {
    field_reader from(encoded);
    backup_head head;
    head.at = from.at();
    head.bytes = from.number<std::uint64_t>();
    head.checksum = from.number<std::uint64_t>();
    head.name.group = from.number<group_id>();
    head.log_time = from.number<std::uint64_t>();
    if (!from.good()) throw system_error(errc::malformed, "cannot decode the head of a backup");
    const auto count = from.number<std::uint64_t>();
    if (from.good()) head.skipped = count;  // earlier releases send none
    const way engine{from.number<std::uint8_t>()};
    const std::string_view cluster = from.text();
    head.is_named = from.good();
    if (head.is_named) head.name = {engine, head.name.group, std::string(cluster)};
    if (head.name.engine > way::shipping) throw system_error(errc::malformed, "the backup is of an unknown engine");
    return head;
  }
  static backup_head of_request(bytes_view arguments) { return arguments.empty() ? backup_head() : decode(arguments); }
};

/// Whether the file ends with the XXH3-64 of all its other bytes, and all of them can be read.
template <class Mapping>
awaitable<bool> ends_with_its_check(const Mapping& file) {
  constexpr std::size_t check_bytes = sizeof(std::uint64_t);
  const bytes_view all = file.bytes();
  const auto is_readable = [&file](bytes_view part) {
    return lockstep::detail::readable_front(file, part).size() == part.size();
  };
  if (all.size() < check_bytes || !is_readable(all.last(check_bytes))) co_return false;
  xxh3_stream hash;
  for (snapshot_reader from(all.first(all.size() - check_bytes)); !from.rest().empty();) {
    const bytes_view piece = co_await from.take(snapshot_reader::piece_bytes);
    if (!is_readable(piece)) co_return false;
    hash.add(piece);
    lockstep::detail::unload(file, piece);
  }
  co_return load_le<std::uint64_t>(all.last(check_bytes).data()) == hash.result();
}

/// @return nothing if the backup has no name. @throws system_error: corrupt, or the file system's error.
template <environment Env>
std::optional<backup_name> read_backup_name(Env& env, const std::string& backup) {
  const std::string path = file_paths::join(backup, backup_format::name_file);
  const auto file = lockstep::detail::read_checked(env, path, lockstep::detail::checksum_at_end);
  if (file.is == lockstep::detail::file_is::missing) return std::nullopt;
  field_reader from(file.bytes());
  const bool is_known = from.number<std::uint64_t>() == backup_format::magic;
  backup_name name;
  name.engine = way{from.number<std::uint8_t>()};
  name.group = from.number<group_id>();
  name.cluster = from.text();
  if (!is_known || !from.good() || name.engine > way::shipping) {
    throw system_error(errc::corrupt, path + " is damaged, or of a later release; nothing was changed");
  }
  return name;
}

template <environment Env>
awaitable<void> write_backup_name(Env& env, const std::string& backup, const backup_name& name) {
  const std::string path = file_paths::join(backup, backup_format::name_file);
  byte_buffer bytes;
  field_writer(bytes).number(backup_format::magic).number(static_cast<std::uint8_t>(name.engine));
  field_writer(bytes).number(name.group).text(name.cluster);
  const error_code ec = co_await write_checked(env, path, bytes.view(), lockstep::detail::checksum_at_end);
  if (ec) throw system_error(ec, "cannot write " + path);
}

/// The last record that a snapshot of state/snapshots.hpp covers. Index 0: the file is too short.
inline position position_of_state(bytes_view file) {
  field_reader from(file);
  (void)from.number<std::uint64_t>();
  const position at = from.at();
  return from.good() ? at : position();
}

}  // namespace lockstep::replicated::detail
