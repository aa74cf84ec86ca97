// The records of a journal (log/journal.hpp), and how they are written back. Little-endian.
//
//   kind 0, a copy      | path length u32 | path | offset u64 | the bytes written there |
//   kind 2, a release   | directory |                  voids the earlier copies for that directory
//
// Paths are relative to the journal's root, so that the root can be moved or copied.
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/log/append_log.hpp"

#include <functional>
#include <map>
#include <string>
#include <string_view>

namespace lockstep::detail {

inline constexpr record_kind journal_copy = data_record;
inline constexpr record_kind journal_release = 2;

inline std::string_view directory_of(std::string_view path) noexcept { return path.substr(0, path.rfind('/')); }

/// @throws system_error: corrupt.
template <environment Env>
void for_each_verified(basic_append_log<Env>& log, const std::function<void(const record&)>& use) {
  typename basic_append_log<Env>::read_place place;
  place.next = log.first_index();
  while (place.next <= log.last().index) {
    const record_batch batch = log.read(place, std::size_t{1} << 20);
    for (const record each : batch) use(each);
  }
}

/// Writes the copies that are not void to their files, and syncs those. It may be repeated after a crash.
/// A file that no longer exists is skipped: its log was removed, or will report the loss when it is opened.
template <environment Env>
awaitable<void> replay_journal(Env& env, const std::string& root, basic_append_log<Env>& log) {
  std::map<std::string, index_t, std::less<>> released;
  for_each_verified(log, [&](const record& each) {
    if (each.kind == journal_release) released[std::string(as_text(each.payload))] = each.index;
  });

  std::map<std::string, typename Env::file> files;
  for_each_verified(log, [&](const record& each) {
    if (each.kind == journal_release) return;
    field_reader from(each.payload);
    const std::string_view name = from.text();
    const auto offset = from.number<std::uint64_t>();
    const bytes_view bytes = from.rest();
    if (each.kind != journal_copy || !from.good()) {
      throw system_error(errc::malformed, "record " + std::to_string(each.index) + " in " + log.directory() +
                                              " is unreadable, perhaps from another version");
    }
    const auto voided = released.find(directory_of(name));
    if (voided != released.end() && voided->second > each.index) return;
    error_code ec;
    const auto [file, is_new] = files.try_emplace(file_paths::join(root, name));
    if (is_new) file->second = env.open(file->first, open_mode::read_write, ec);
    if (file->second.is_open()) file->second.pwrite(offset, {&bytes, 1}, ec);
    if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot restore " + file->first);
  });

  for (auto& [path, file] : files) {
    if (!file.is_open()) continue;
    const error_code ec = co_await file.datasync(sync_on::disk_thread);
    if (ec) throw system_error(ec, "cannot restore " + path);
  }
}

}  // namespace lockstep::detail
