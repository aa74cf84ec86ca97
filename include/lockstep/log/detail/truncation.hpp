// The members of basic_append_log that remove records: truncation, compaction and reset. Each orders its steps so that
// a crash between any two leaves a log that open() accepts.
#pragma once

#include "lockstep/log/append_log.hpp"

namespace lockstep {

// --- truncation

template <environment Env>
awaitable<void> basic_append_log<Env>::truncate_suffix(index_t keep) {
  return flusher_.run_exclusive(remove_after(keep));
}

template <environment Env>
awaitable<error_code> basic_append_log<Env>::remove_after(index_t keep) {
  const gate::holder rejecting_appends(rewinding_);
  staging_.close_room();
  // After this sync no durable() waits for a record that is removed, and the watermark may name any record.
  error_code ec = co_await flusher_.flush_and_sync();
  if (ec || keep >= last().index) co_return ec;
  if (keep < base().index) throw_error(errc::compacted, "truncating before the start of");

  constexpr std::size_t begin = log_format::segment_header_bytes;
  const position kept = *group_boundary(keep);
  if (kept.index != keep) {
    throw_error(generic_error(std::errc::invalid_argument), "truncating inside an atomic group of");
  }
  const std::size_t number = keep == base().index ? 0 : segments_.find(keep);
  const auto mapped = segments_.map(number);
  segment_header header = segments_[number].header;
  const std::uint64_t end = keep == header.base.index ? begin : mapped->offset_of(keep + 1, segments_[number].end);
  if (end == 0) throw system_error(errc::corrupt, segments_.path_of(header));

  // The shortened segment is written first, because it may not fit on the disk.
  std::shared_ptr<typename Env::file> shortened;
  ec = co_await segments_.write_replacement(header, mapped->bytes().subspan(begin, end - begin), shortened);
  throw_if_disk_full(ec, "cannot truncate");
  // The watermark must never name a record that is gone.
  if (!ec) ec = co_await directory_.store_watermark(kept);
  if (ec) co_return ec;

  ++rewinds_;
  flusher_.rewind_to(kept, kept);
  ec = co_await segments_.replace_from(number, header, end, std::move(shortened));
  if (!ec) flusher_.resume_after(kept);
  co_return ec;
}

// Rejects a change that has not begun. The log does not fail.
template <environment Env>
void basic_append_log<Env>::throw_if_disk_full(error_code ec, const char* action) const {
  if (is_disk_full(ec)) throw system_error(ec, action + (" log " + directory()) + directory_.shortage());
}

// --- compaction

template <environment Env>
awaitable<index_t> basic_append_log<Env>::compact_prefix(index_t first_kept) {
  // Appends are not acknowledged during a change of files, so a long compaction lets them through in between.
  constexpr std::uint64_t bytes_at_once = 128 << 20;
  constexpr std::uint64_t files_at_once = 8;  // each takes a sync of the directory
  const std::size_t at_once =
      std::clamp<std::uint64_t>(bytes_at_once / std::max<std::uint64_t>(options_.segment_bytes, 1), 1, files_at_once);
  while (segments_.size() > at_once + 1 && segments_[at_once].header.first_index() < first_kept) {
    const index_t part = segments_[at_once].header.first_index();
    co_await flusher_.run_exclusive(remove_before(part));
    if (first_index() < part) break;
    co_await asio::post(env_.get_executor(), use_awaitable);
  }
  co_await flusher_.run_exclusive(remove_before(first_kept));
  co_return first_index();
}

// D3: the oldest segment goes first, and each removal is durable before the next, so that a crash leaves no gap.
template <environment Env>
awaitable<error_code> basic_append_log<Env>::remove_before(index_t first_kept) {
  error_code ec;
  while (!ec && segments_.size() > 1) {
    const index_t last_removed = segments_[1].header.base.index;
    if (last_removed >= first_kept) break;
    if (last_removed > synced().index) break;
    // The new first segment needs a durable header. Under sync_policy::never it is synced with its first record.
    if (options_.sync == sync_policy::never && last_removed == synced().index) {
      if (last_removed != staging_.written().index) break;
      ec = co_await segments_.active()->datasync(options_.sync_where);
      if (!ec) ec = co_await directory_.sync();
    }
    if (!ec) ec = co_await segments_.remove_oldest();
  }
  co_return ec;
}

// Does nothing if it cannot make the next file, so that retention still frees a full disk.
template <environment Env>
awaitable<error_code> basic_append_log<Env>::end_segment() {
  if (failure() || segments_.has_prepared() || segments_.back().header.base == last()) co_return failure();
  error_code ec;
  auto file = segments_.open_next(last().index + 1, ec);
  if (!ec) ec = segments_.prepare(std::move(file), log_format::segment_header_bytes);
  if (ec) co_return error_code();
  co_return co_await flusher_.roll_over_early();
}

template <environment Env>
awaitable<index_t> basic_append_log<Env>::apply_retention(retention limits, index_t replaceable) {
  const wall_time now = env_.wall_now();
  const auto created = [](const segment_header& of) {
    return wall_time(duration(static_cast<std::int64_t>(of.created_ns)));
  };
  const segment_header active = segments_.back().header;
  if (limits.max_age.count() != 0 && now - created(active) > limits.max_age / 4 && active.base.index < replaceable) {
    co_await flusher_.run_exclusive(end_segment());
  }
  std::uint64_t bytes = size_bytes();
  index_t first_kept = first_index();
  for (std::size_t i = 0; i + 1 < segments_.size(); ++i) {
    // A segment's last record was written before its successor was created.
    const segment_header& successor = segments_[i + 1].header;
    const duration age = now - std::min(segments_[i].written, created(successor));
    const bool too_large = limits.max_bytes != 0 && bytes > limits.max_bytes;
    const bool too_old = limits.max_age.count() != 0 && age > limits.max_age;
    if ((!too_large && !too_old) || successor.base.index > replaceable) break;
    bytes -= segments_[i].end;
    first_kept = successor.first_index();
  }
  co_return co_await compact_prefix(first_kept);
}

// --- reset

template <environment Env>
awaitable<void> basic_append_log<Env>::reset(position start) {
  return flusher_.run_exclusive(remove_all(start));
}

// The intent is durable before any segment is removed, so that open() can finish a reset that a crash interrupts.
template <environment Env>
awaitable<error_code> basic_append_log<Env>::remove_all(position start) {
  const gate::holder rejecting_appends(rewinding_);
  staging_.close_room();
  error_code ec = co_await flusher_.flush_and_sync();
  if (ec) co_return ec;
  const std::string intent(log_files::reset_intent);
  const auto bytes = detail::encoded_watermark(start);
  const bytes_view content(bytes);
  ec = co_await directory_.write_temporary(intent, std::span(&content, 1));
  throw_if_disk_full(ec, "cannot reset");
  if (!ec) ec = co_await directory_.publish(intent);
  if (!ec) ec = co_await start_empty(start);
  if (!ec) ec = co_await directory_.remove_and_sync(intent);
  co_return ec;
}

template <environment Env>
awaitable<error_code> basic_append_log<Env>::start_empty(position start) {
  const position nothing_synced;
  error_code ec = co_await directory_.store_watermark(nothing_synced);
  if (ec) co_return ec;
  ++rewinds_;
  flusher_.rewind_to(start, nothing_synced);
  ec = co_await segments_.reset(start);
  if (!ec) flusher_.resume_after(start);
  co_return ec;
}

}  // namespace lockstep
