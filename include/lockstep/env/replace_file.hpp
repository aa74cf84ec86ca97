// replace_file: after a crash a file has its old or its new content, never a part of either (rule D1).
#pragma once

#include "lockstep/base/paths.hpp"
#include "lockstep/env/env.hpp"

#include <span>
#include <string>

namespace lockstep {

/// Completes the replacement of a file: renames `temporary`, which must be written and synced, and syncs the directory.
/// Use it for files that take long to write, such as a snapshot that arrives in chunks.
/// @return the file system's error; then either content may be found after a crash.
template <environment Env>
awaitable<error_code> publish_file(Env& env, std::string temporary, std::string path,
                                   sync_on thread = sync_on::disk_thread) {
  error_code ec;
  env.rename(temporary, path, ec);
  if (ec) co_return ec;
  const std::string directory = file_paths::parent(path);
  co_return co_await env.sync_directory(directory, thread);
}

/// Replaces `path` by the file that `write` fills, which is named `path`.tmp meanwhile.
/// @param env    provides the file system.
/// @param path   must be in a directory that is itself durable.
/// @param thread  selects the thread that syncs the directory.
/// @param write  `awaitable<error_code>(Env::file&)`: writes the content and syncs it. It may keep the file.
/// @return the error of `write` or of the file system; then either content may be found. The temporary file is removed,
///   so that a full disk gets its space back.
/// Cancellation: noticed between the steps only.
template <environment Env, class Write>
awaitable<error_code> replace_file_with(Env& env, std::string path, const Write& write,
                                        sync_on thread = sync_on::disk_thread) {
  const std::string temporary = path + std::string(file_paths::temporary_suffix);
  error_code ec;
  auto file = env.open(temporary, open_mode::truncate, ec);
  if (!ec) ec = co_await write(file);
  // Not publish_file(): a cancellation during the write would stop it before the rename, and leave the temporary file.
  if (!ec) env.rename(temporary, path, ec);
  const std::string directory = file_paths::parent(path);
  if (!ec) ec = co_await env.sync_directory(directory, thread);
  if (error_code ignored; ec) env.remove(temporary, ignored);
  co_return ec;
}

/// Like replace_file_with(), for content in memory. `content` must stay valid until this completes.
template <environment Env>
awaitable<error_code> replace_file(Env& env, std::string path, bytes_view content,
                                   sync_on thread = sync_on::disk_thread) {
  const std::span<const bytes_view> parts(&content, 1);
  const auto write = [&](typename Env::file& file) { return file.pwrite_datasync(0, parts, thread); };
  co_return co_await replace_file_with(env, std::move(path), write, thread);
}

namespace detail {

/// A missing file is no error. It does not sync the directory.
template <environment Env>
[[nodiscard]] error_code remove_if_present(Env& env, const std::string& path) {
  error_code ec;
  env.remove(path, ec);
  return ec == std::errc::no_such_file_or_directory ? error_code() : ec;
}

}  // namespace detail
}  // namespace lockstep
