// file_cursor: reads a log that another process writes, and waits for new records.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/log/batch.hpp"
#include "lockstep/log/directory.hpp"

#include <algorithm>
#include <array>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep {

/// Sets how soon a file_cursor notices new records.
struct file_cursor_options {
  file_cursor_options() {}

  /// The cursor polls for new records. The pause between polls doubles up to this length.
  duration longest_pause = std::chrono::milliseconds(20);
};

/// Follows a log that another process writes.
///
/// @code
/// lockstep::file_cursor reader(env, "/var/lib/me/log", 1);
/// for (;;) {
///   const record_batch batch = co_await reader.next(64 * 1024);
///   for (const record each : batch) use(each);
/// }
/// @endcode
///
/// It takes no lock, changes no file and scans nothing twice. Use it for workers beside a node, or to follow a log as
/// `tail -f` does. In the writer's own process a cursor (log/cursor.hpp) is cheaper.
///
/// Limit: it sees only synced records. Under sync_policy::never they appear one segment at a time.
///
/// Reads a log from its files, and verifies each record that it returns.
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class basic_file_cursor {
 public:
  /// `next` is the first index to read, and may be beyond the log's end. `env` must outlive the cursor.
  basic_file_cursor(Env& env, std::string directory, index_t next, file_cursor_options options = file_cursor_options())
      : env_(env), directory_(absolute_path(env, std::move(directory))), options_(options), next_(next) {}
  basic_file_cursor(const basic_file_cursor&) = delete;

  /// The index that the next batch begins with.
  [[nodiscard]] index_t next_index() const noexcept { return next_; }

  /// Returns the next durable records. Waits until there is at least one.
  /// @param max_bytes  limits the encoded size, except for the first record.
  /// @return a copy of the records, valid as long as the batch (or a copy of it) lives.
  /// @throws system_error: compacted (the log begins after the next index), diverged (records that this cursor has
  ///   returned were truncated), corrupt, or the file system's error (no_such_file_or_directory if there is no log).
  /// Cancellation: operation_aborted; nothing was read.
  awaitable<record_batch> next(std::size_t max_bytes);

  /// Like next(), but returns an empty batch instead of waiting.
  record_batch try_next(std::size_t max_bytes);

 private:
  using file = typename Env::file;

  [[nodiscard]] std::string path(std::string_view name) const { return file_paths::join(directory_, name); }
  [[noreturn]] void fail(errc why, const std::string& what) const {
    throw system_error(why, "log " + directory_ + ": " + what);
  }
  void read_watermark();
  void locate();
  bool open_segment(index_t first);
  bool go_to_next_segment();
  void skip_to(index_t wanted);
  record_batch read(std::size_t max_bytes, index_t end);

  Env& env_;
  const std::string directory_;
  const file_cursor_options options_;
  index_t next_;
  bool has_returned_ = false;
  index_t durable_ = 0;  // from the latest watermark
  // The location of next_, set by locate().
  file segment_;
  std::uint64_t offset_ = 0;
  position before_;
};

using file_cursor = basic_file_cursor<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_file_cursor<real::env>;
#endif

// --- implementation

template <environment Env>
awaitable<record_batch> basic_file_cursor<Env>::next(std::size_t max_bytes) {
  co_await detail::yield_to_cancellation();
  typename Env::timer timer(env_);
  duration pause = std::chrono::milliseconds(1);
  for (;;) {
    record_batch batch = try_next(max_bytes);
    if (!batch.empty()) co_return batch;
    timer.expires_after(pause);
    if (const error_code ec = co_await timer.wait()) throw system_error(ec, "file_cursor");
    co_await detail::cancellation_point();
    pause = std::min(2 * pause, options_.longest_pause);
  }
}

template <environment Env>
record_batch basic_file_cursor<Env>::try_next(std::size_t max_bytes) {
  if (next_ > durable_) read_watermark();
  if (next_ > durable_) return {};
  if (!segment_.is_open()) locate();
  record_batch batch = read(max_bytes, durable_ + 1);
  for (int tries = 0; batch.empty() && tries < 3; ++tries) {
    // The segment has ended, or the writer has compacted, truncated or replaced it.
    if (!go_to_next_segment()) {
      segment_ = file();
      read_watermark();
      if (next_ > durable_) return {};
      locate();
    }
    batch = read(max_bytes, durable_ + 1);
  }
  if (batch.empty()) fail(errc::corrupt, "record " + std::to_string(next_) + " cannot be read");
  return batch;
}

/// The watermark is written in place, so a read may be torn. The next poll then reads it again.
template <environment Env>
void basic_file_cursor<Env>::read_watermark() {
  error_code ec;
  const file watermark = env_.open(path(log_files::watermark), open_mode::read, ec);
  std::array<std::byte, log_format::watermark_bytes> bytes;
  const std::size_t count = ec ? 0 : watermark.pread(0, bytes, ec);
  if (ec) throw system_error(ec, "cannot read " + path(log_files::watermark));
  const std::optional<position> found = log_codec::decode_watermark({bytes.data(), count});
  if (!found) return;
  durable_ = found->index;
  if (!has_returned_) return;
  const bool is_gone = durable_ < before_.index || (durable_ == before_.index && *found != before_);
  if (is_gone) fail(errc::diverged, "record " + std::to_string(before_.index) + " was truncated");
}

/// Finds the segment that has next_, and the record's place in it.
template <environment Env>
void basic_file_cursor<Env>::locate() {
  const position known = before_;
  const log_directory found = log_directory::read(env_, directory_);
  const auto after =
      std::upper_bound(found.segments.begin(), found.segments.end(), next_,
                       [](index_t index, const segment_image& each) { return index < each.named_index; });
  if (after == found.segments.begin()) {
    fail(errc::compacted, "record " + std::to_string(next_) + " is no longer kept");
  }
  if (!open_segment(std::prev(after)->named_index)) return;  // just removed; the caller retries
  skip_to(next_);
  if (!has_returned_ || before_ == known) return;
  if (before_.index == known.index) fail(errc::diverged, "record " + std::to_string(known.index) + " was replaced");
  // An earlier record is damaged. After its repair, the next search must compare the same position.
  segment_ = file();
  before_ = known;
}

/// @return false if the file is gone or has no valid header yet.
template <environment Env>
bool basic_file_cursor<Env>::open_segment(index_t first) {
  const std::string name = path(log_files::segment_name(first));
  error_code ec;
  file opened = env_.open(name, open_mode::read, ec);
  if (ec == std::errc::no_such_file_or_directory) return false;
  std::array<std::byte, log_format::segment_header_used> page;
  const std::size_t count = ec ? 0 : opened.pread(0, page, ec);
  if (ec) throw system_error(ec, "cannot read " + name);
  const std::optional<segment_header> header = segment_header::decode({page.data(), count});
  if (!header || header->base.index + 1 != first) return false;  // being written
  segment_ = std::move(opened);
  offset_ = log_format::segment_header_bytes;
  before_ = header->base;
  return true;
}

template <environment Env>
bool basic_file_cursor<Env>::go_to_next_segment() {
  const position last = before_;
  if (last.index + 1 != next_ || !open_segment(next_)) return false;
  if (before_ == last) return true;
  if (has_returned_) fail(errc::diverged, "record " + std::to_string(last.index) + " was replaced");
  return true;
}

template <environment Env>
void basic_file_cursor<Env>::skip_to(index_t wanted) {
  const bool had_returned = has_returned_;
  next_ = before_.index + 1;
  while (next_ < wanted && !read(std::size_t{1} << 20, wanted).empty()) continue;
  next_ = wanted;
  has_returned_ = had_returned;
}

/// Returns the records from next_ on and below `end`, or an empty batch if the segment has none.
template <environment Env>
record_batch basic_file_cursor<Env>::read(std::size_t max_bytes, index_t end) {
  if (!segment_.is_open() || before_.index + 1 != next_) return {};
  const auto bytes = std::make_shared<std::vector<std::byte>>(std::max<std::size_t>(max_bytes, 4096));
  error_code ec;
  std::size_t count = segment_.pread(offset_, *bytes, ec);
  // A record that is larger than the buffer is read alone.
  const bool has_header = !ec && count >= log_format::record_header_bytes;
  if (const auto header = has_header ? log_codec::decode_header(bytes->data()) : std::nullopt;
      header && header->index == next_ && header->total_bytes() > bytes->size()) {
    bytes->resize(header->total_bytes());
    count = segment_.pread(offset_, *bytes, ec);
  }
  if (ec) throw system_error(ec, "cannot read the log " + directory_);
  const index_t first = next_;
  std::size_t used = 0;
  for (record found; next_ < end && used < count;) {
    const bytes_view rest = bytes_view(*bytes).subspan(used, count - used);
    if (log_codec::decode_record(rest, before_, found) != log_codec::record_verdict::ok) break;
    const std::size_t with_it = used + log_format::record_bytes(found.payload.size());
    if (used != 0 && with_it > max_bytes) break;
    used = with_it;
    before_ = found.position();
    next_ = found.index + 1;
  }
  offset_ += used;
  if (used == 0) return {};
  has_returned_ = true;
  return {bytes_view(*bytes).first(used), first, next_ - 1, bytes};
}

}  // namespace lockstep
