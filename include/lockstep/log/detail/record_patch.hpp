// record_patch: the records that replace a damaged range of a segment.
#pragma once

#include "lockstep/log/copy.hpp"
#include "lockstep/log/detail/segment_files.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

namespace lockstep::detail {

/// Files are reread in pieces of this size, and other coroutines run in between.
inline constexpr std::size_t reread_bytes = 128 << 10;

struct record_patch {
  byte_buffer records;  ///< empty: no node has supplied them
  file_place end;
  std::string source;
  bool has_left_trace = true;  ///< false: the segments have nothing of the last record
};

// The other log may go on differently from this one. Its records count only up to one that the file has had.
template <environment Env>
awaitable<record_patch> fetch_patch_from(log_copy& source, const segment_files<Env>& files, file_place at, index_t last,
                                         position known) {
  const std::optional<position> end = files.end_of_segment(at);
  if (end) last = std::min(last, end->index);
  record_patch found;
  for (bool has_more = true; has_more && at.before.index < last;) {
    const byte_buffer fetched = co_await source.records_after(at.before);
    const asio::cancellation_state caller = co_await this_coro::cancellation_state;
    if (caller.cancelled() != asio::cancellation_type::none) throw system_error(asio::error::operation_aborted);
    bytes_view rest = fetched.view();
    record next;
    while (at.before.index < last && log_codec::decode_record(rest, at.before, next) == log_codec::record_verdict::ok) {
      const bytes_view encoded = rest.first(log_format::record_bytes(next.payload.size()));
      found.has_left_trace = next.position() == end || files.had(at, encoded);
      const bool is_proven = found.has_left_trace || next.position() == known;
      found.records.append(encoded);
      rest = rest.subspan(encoded.size());
      at.pass(next);
      if (!is_proven) continue;
      found.end = at;
      found.source = source.owner;
      co_return found;
    }
    has_more = rest.size() != fetched.size();
  }
  found.records.clear();
  co_return found;
}

/// Asks one copy after another for the damaged range that begins at `at`, and ends at record `last` at the latest.
/// @param known  a record that the log is known to have had.
template <environment Env>
awaitable<record_patch> fetch_patch(const log_copies& copies, const segment_files<Env>& files, file_place at,
                                    index_t last, position known = position()) {
  record_patch found;
  for (const std::shared_ptr<log_copy>& each : copies) {
    if (found.records.empty()) found = co_await fetch_patch_from(*each, files, at, last, known);
  }
  co_return found;
}

template <environment Env>
std::string describe_damage(const segment_files<Env>& files, const file_place& at) {
  return files.path_of(at.segment) + ": record " + std::to_string(at.before.index + 1) + " is damaged";
}

template <environment Env>
std::string describe_repair(const segment_files<Env>& files, const file_place& at, const record_patch& by) {
  return describe_damage(files, at) + ", and is repaired from " + by.source + ". Check the disk";
}

/// Verifies the records after `before` up to `last`. @throws system_error: corrupt, which names the first bad one.
template <environment Env>
awaitable<void> verify_records(Env& env, std::string log, position before, index_t last) {
  const segment_files<Env> files(env, log);
  std::optional<file_place> at = files.locate(before);
  while (at && before.index < last && !files.read(*at, last, reread_bytes).empty()) {
    before = at->before;
    co_await asio::post(env.get_executor(), use_awaitable);
  }
  if (before.index >= last) co_return;
  throw system_error(errc::corrupt, log + ": record " + std::to_string(before.index + 1) + " is damaged");
}

}  // namespace lockstep::detail
