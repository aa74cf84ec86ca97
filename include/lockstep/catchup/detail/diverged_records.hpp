// Saves a follower's diverged records before they are truncated. The file has the format of a segment: alone in a
// directory and named as a segment, it is a log.
#pragma once

#include "lockstep/env/replace_file.hpp"
#include "lockstep/log/append_log.hpp"

#include <array>
#include <string>

namespace lockstep::detail {

/// Writes the records after `kept` to `to` as one segment, and syncs it.
template <environment Env>
awaitable<error_code> write_as_segment(Env& env, basic_append_log<Env>& log, position kept, typename Env::file& to) {
  segment_header header;
  header.base = kept;
  header.created_ns = static_cast<std::uint64_t>(env.wall_now().time_since_epoch().count());
  std::array<std::byte, log_format::segment_header_bytes> page;
  header.encode(page);
  const bytes_view head(page);
  error_code ec;
  to.pwrite(0, {&head, 1}, ec);
  std::uint64_t offset = page.size();
  typename basic_append_log<Env>::read_place place;
  place.next = kept.index + 1;
  while (!ec && place.next <= log.last().index) {
    const record_batch batch = log.read_unverified(place, std::size_t{1} << 20, visibility::staged);
    const bytes_view bytes = batch.bytes();
    to.pwrite(offset, {&bytes, 1}, ec);
    offset += bytes.size();
  }
  if (!ec) ec = co_await to.datasync(sync_on::disk_thread);
  co_return ec;
}

/// Durably saves the records after `kept` in the log's directory (D1). @return the file's path.
template <environment Env>
awaitable<std::string> save_diverged_records(Env& env, basic_append_log<Env>& log, position kept) {
  const std::string path = file_paths::join(log.directory(), "diverged-" + std::to_string(kept.index + 1) + "-" +
                                                                 std::to_string(log.last().chain) + ".records");
  const auto write = [&](typename Env::file& to) { return write_as_segment(env, log, kept, to); };
  const error_code ec = co_await replace_file_with(env, path, write);
  if (ec) throw system_error(ec, "cannot save diverged records to " + path);
  co_return path;
}

}  // namespace lockstep::detail
