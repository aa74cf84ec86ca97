// segment_set: the segment files of a log, oldest first. The last one is active: the flusher writes to it. Records that
// are staged beyond it have a prepared file, which has its disk space but not yet its header and its name.
//
// Except for load(), only one of the coroutines here may run at a time (log_flusher::run_exclusive). They return the
// file system's error.
#pragma once

#include "lockstep/log/detail/direct_pages.hpp"
#include "lockstep/log/detail/locked_directory.hpp"
#include "lockstep/log/detail/segment_reader.hpp"

#include <algorithm>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

namespace lockstep::detail {

/// The first bytes of every segment. A file that was emptied in place and then written again begins with zeros.
inline bytes_view segment_mark() noexcept {
  static const auto mark = [] {
    std::array<std::byte, sizeof(log_format::segment_magic)> bytes;
    store_le(bytes.data(), log_format::segment_magic);
    return bytes;
  }();
  return mark;
}

template <environment Env>
class segment_set {
 public:
  using file = typename Env::file;
  using reader = segment_reader<Env>;

  struct segment {
    segment(const segment_header& with, std::uint64_t bytes) : header(with), end(bytes) {}
    segment_header header;
    std::uint64_t end;                     ///< file offset after the last written record
    std::weak_ptr<reader> mapped;          ///< alive while the segment has readers
    wall_time written = wall_time::max();  ///< the time of its last write, if this process has made that
    std::vector<record_mark> marks;        ///< of this process's writes
    std::vector<bool> loaded;              ///< by load(), for each piece
  };

  /// The active file or a prepared one.
  struct writable_file {
    std::shared_ptr<file> opened;  ///< shared with a sync in progress
    std::string path;
    std::uint64_t reserved = 0;  ///< disk space is allocated up to here
    std::uint64_t size = 0;      ///< includes the zeros or stale records after the last record
    bool recycled = false;
  };

  /// The range of the active file that a write covers.
  struct file_write {
    std::uint64_t begin;
    std::uint64_t end;
    std::shared_ptr<const void> memory;  ///< hold it until the write has ended
  };

  segment_set(Env& env, locked_directory<Env>& directory, const log_options& options)
      : env_(env), directory_(directory), options_(options) {}

  [[nodiscard]] std::size_t size() const noexcept { return segments_.size(); }
  [[nodiscard]] const segment& operator[](std::size_t number) const noexcept { return segments_[number]; }
  [[nodiscard]] const segment& front() const noexcept { return segments_.front(); }
  [[nodiscard]] const segment& back() const noexcept { return segments_.back(); }
  [[nodiscard]] auto begin() const noexcept { return segments_.begin(); }
  [[nodiscard]] auto end() const noexcept { return segments_.end(); }
  /// Returns the number of the segment that holds `index`, which must be in the log.
  [[nodiscard]] std::size_t find(index_t index) const noexcept;
  /// Maps a segment, or shares its mapping. @throws system_error
  std::shared_ptr<reader> map(std::size_t number);
  [[nodiscard]] std::string path_of(const segment_header& header) const { return directory_.path(name_of(header)); }

  /// Whether a read of `max_bytes` from record `index` on needs a piece of the file that load() has not read yet.
  [[nodiscard]] bool must_load(index_t index, std::size_t max_bytes) const noexcept {
    return writes_directly() && missing_piece(index, max_bytes);
  }
  /// Lets a disk thread read the first such piece into the page cache. It leaves errors to the reader.
  awaitable<error_code> load(index_t index, std::size_t max_bytes);

  // --- appending: see segment_writing.hpp

  [[nodiscard]] const std::shared_ptr<file>& active() const noexcept { return active_.opened; }
  [[nodiscard]] const std::string& active_path() const noexcept { return active_.path; }
  /// The file that the next staged record will be written to.
  [[nodiscard]] writable_file& newest_file() noexcept { return prepared_.empty() ? active_ : prepared_.back(); }
  [[nodiscard]] bool uses_journal() const noexcept { return options_.journal && options_.sync == sync_policy::always; }
  [[nodiscard]] bool has_prepared() const noexcept { return !prepared_.empty(); }
  /// Allocates at least `bytes` of the file, so that a full disk fails an append instead of a write (P4).
  error_code reserve(writable_file& target, std::uint64_t bytes);
  /// Opens a recycled or new file, under a temporary name, for the segment that begins with `first_index`.
  writable_file open_next(index_t first_index, error_code& ec);
  /// Reserves `bytes` of `next` and makes it the newest file. Removes it on an error.
  error_code prepare(writable_file next, std::uint64_t bytes);
  /// Whether small synced writes to the active file bypass the page cache.
  [[nodiscard]] bool writes_directly() const noexcept;
  /// Whether reserve() of the newest file would wait for a direct write, and so for a stalled device.
  [[nodiscard]] bool is_newest_file_busy() const noexcept { return is_writing_directly_ && prepared_.empty(); }
  /// Begins a write of records to [from, to) of the active file. May turn `buffers` into whole pages, and add zeros.
  file_write begin_write(std::uint64_t from, std::uint64_t to, std::vector<bytes_view>& buffers);
  void end_write() noexcept { is_writing_directly_ = false; }
  /// Notes a successful write to the active file, whose last record is `last`.
  void mark_written(index_t last, std::uint64_t records_end, std::uint64_t write_end);
  /// The next direct write reads its first page from the file.
  void forget_last_page() noexcept { pages_.forget(); }
  void free_memory() noexcept { pages_ = direct_pages(); }

  // --- rolling over to the oldest prepared file, in this order

  [[nodiscard]] segment_header next_header(const position& base) const;
  awaitable<error_code> publish_next(const segment_header& header);
  void activate_next(const segment_header& header);

  // --- rewriting and removing

  /// Writes a segment with just `records` under its temporary name, and adapts `header` to the new file.
  /// Readers that have mapped the file that it will replace are not affected.
  awaitable<error_code> write_replacement(segment_header& header, bytes_view records, std::shared_ptr<file>& opened);
  /// Removes the segments after `number`, and replaces that one by the file from write_replacement().
  awaitable<error_code> replace_from(std::size_t number, segment_header header, std::uint64_t bytes,
                                     std::shared_ptr<file> opened);
  awaitable<error_code> remove_oldest();
  /// Replaces all segments by an empty one that follows `start`. The set looks like that before the first suspension.
  awaitable<error_code> reset(position start);

  // --- opening and closing

  /// Adopts the segments of a directory that is not corrupt, and makes them durable. Sets a torn tail aside, and then
  /// sets `report.warning`.
  awaitable<error_code> recover(const log_directory& found, recovery_report& report);
  void release() {
    active_.opened.reset();
    prepared_.clear();
  }

  // --- noticing a lost directory (D4): files without a name are lost, even if their syncs succeed

  /// Enables the checks, unless is_at() does not work on this file system.
  void enable_checks() { checks_enabled_ = is_in_place(); }
  [[nodiscard]] bool directory_is_lost() const { return checks_enabled_ && !directory_.is_in_place(); }
  /// Returns errc::directory_lost if the directory or the active file is gone. Trusts a check younger than `max_age`.
  /// No other coroutine may be changing files.
  [[nodiscard]] error_code check_in_place(duration max_age = std::chrono::milliseconds(10));

 private:
  using header_bytes = std::array<std::byte, log_format::segment_header_bytes>;

  // The space that is reserved after a direct write, for the appends during it.
  static constexpr std::uint64_t direct_headroom = 2 << 20;
  static constexpr std::uint64_t piece_bytes = 1 << 20;

  bytes_view encoded(const segment_header& header) {
    header_page_ = std::make_unique<header_bytes>();
    header.encode(*header_page_);
    return *header_page_;
  }
  static std::string name_of(const segment_header& header) { return log_files::segment_name(header.first_index()); }
  [[nodiscard]] bool syncs() const noexcept { return options_.sync != sync_policy::never; }
  [[nodiscard]] std::uint64_t in_flight_limit() const noexcept {
    if (!syncs()) return 0;
    return std::max<std::uint64_t>(options_.max_unsynced_bytes, log_format::record_bytes(options_.max_payload_bytes));
  }
  [[nodiscard]] std::optional<std::size_t> missing_piece(index_t index, std::size_t max_bytes) const noexcept;
  [[nodiscard]] bool reserve_for_direct_write(std::uint64_t end);
  [[nodiscard]] segment_header new_header(const position& base) const;
  [[nodiscard]] bool is_in_place() const;
  [[nodiscard]] bool can_reopen(const log_directory& found, const recovery_report& report) const;
  void activate(std::shared_ptr<file> opened, const segment_header& header, std::uint64_t bytes);
  awaitable<error_code> rewrite(segment_header header, bytes_view records);
  awaitable<error_code> reopen(const segment_image& image);

  Env& env_;
  locked_directory<Env>& directory_;
  const log_options& options_;
  std::deque<segment> segments_;
  writable_file active_;
  std::deque<writable_file> prepared_;
  std::uint64_t usual_write_bytes_ = 0;  // a moving average
  direct_pages pages_;
  bool is_writing_directly_ = false;
  bool can_allocate_ = true;  // otherwise appends write zeros, which must not meet a direct write
  bool checks_enabled_ = false;
  time_point last_check_ = time_point::min();
  std::unique_ptr<header_bytes> header_page_;  // only while it is being written
};

template <environment Env>
std::size_t segment_set<Env>::find(index_t index) const noexcept {
  const auto after = std::upper_bound(segments_.begin(), segments_.end(), index,
                                      [](index_t i, const segment& each) { return i <= each.header.base.index; });
  return static_cast<std::size_t>(after - segments_.begin()) - 1;
}

template <environment Env>
auto segment_set<Env>::map(std::size_t number) -> std::shared_ptr<reader> {
  segment& wanted = segments_[number];
  std::shared_ptr<reader> mapped = wanted.mapped.lock();
  if (!mapped || mapped->bytes().size() < wanted.end) {
    error_code ec;
    const bool is_active = number + 1 == segments_.size();
    std::string name = path_of(wanted.header);
    const file opened = env_.open(name, open_mode::read, ec);
    typename Env::mapping bytes;
    // The active file is mapped as far as it may grow, but read only as far as it was written.
    if (!ec) bytes = opened.map(0, is_active ? std::max(wanted.end, options_.segment_bytes) : wanted.end, ec);
    if (ec) throw_read_error(ec, "cannot read " + name);
    mapped = std::make_shared<reader>(std::move(bytes), wanted.header.base, std::move(name));
    wanted.mapped = mapped;
  }
  mapped->learn(wanted.marks);
  return mapped;
}

// The reader walks from the mark before the previous record, whose chain it needs. The piece that is still being
// written does not count: the next write would take it out of the cache again.
template <environment Env>
std::optional<std::size_t> segment_set<Env>::missing_piece(index_t index, std::size_t max_bytes) const noexcept {
  if (index <= front().header.base.index) return std::nullopt;
  const segment& in = segments_[find(index)];
  const auto mark_after = [&in](index_t record) {
    return std::partition_point(in.marks.begin(), in.marks.end(),
                                [record](const record_mark& each) { return each.index <= record; });
  };
  const auto first = mark_after(index - 1);
  const auto last = mark_after(index);
  const std::uint64_t from = first == in.marks.begin() ? 0 : std::prev(first)->offset;
  std::uint64_t to = &in == &back() ? in.end - in.end % piece_bytes : in.end;
  if (last != in.marks.end()) to = std::min(to, last->offset + std::min<std::uint64_t>(max_bytes, in.end));
  for (std::size_t piece = from / piece_bytes; piece * piece_bytes < to; ++piece) {
    if (piece >= in.loaded.size() || !in.loaded[piece]) return piece;
  }
  return std::nullopt;
}

template <environment Env>
awaitable<error_code> segment_set<Env>::load(index_t index, std::size_t max_bytes) {
  const std::optional<std::size_t> piece = missing_piece(index, max_bytes);
  if (!piece) co_return error_code();
  const std::uint64_t from = *piece * piece_bytes;
  const auto bytes = static_cast<std::size_t>(std::min(piece_bytes, segments_[find(index)].end - from));
  error_code ec;
  const file opened = env_.open(path_of(segments_[find(index)].header), open_mode::read, ec);
  if (!ec) co_await read_ahead(opened, from, bytes);
  if (index <= front().header.base.index) co_return error_code();  // compacted meanwhile
  std::vector<bool>& loaded = segments_[find(index)].loaded;
  loaded.resize(std::max(loaded.size(), *piece + 1));
  loaded[*piece] = true;
  co_return error_code();
}

// --- rolling over

template <environment Env>
segment_header segment_set<Env>::new_header(const position& base) const {
  segment_header header;
  header.base = base;
  header.created_ns = static_cast<std::uint64_t>(env_.wall_now().time_since_epoch().count());
  return header;
}

template <environment Env>
segment_header segment_set<Env>::next_header(const position& base) const {
  segment_header header = new_header(base);
  if (syncs()) header.flags |= log_format::predecessor_sealed;
  if (prepared_.front().recycled) header.flags |= log_format::recycled;
  header.previous_first = back().header.first_index();
  header.predecessor_bytes = back().end;
  header.in_flight_limit = back().header.in_flight_limit;
  return header;
}

// D1: the header is synced before the file gets its name. The file stays in prepared_, because appends may reserve more
// of it meanwhile.
template <environment Env>
awaitable<error_code> segment_set<Env>::publish_next(const segment_header& header) {
  const std::shared_ptr<file> opened = prepared_.front().opened;
  const bytes_view page = encoded(header);
  error_code ec;
  if (syncs()) {
    ec = co_await opened->pwrite_datasync(0, std::span(&page, 1), options_.sync_where);
  } else {
    opened->pwrite(0, {&page, 1}, ec);
  }
  header_page_.reset();
  if (!ec) env_.rename(prepared_.front().path, path_of(header), ec);
  if (!ec && syncs()) ec = co_await directory_.sync();
  if (!ec) ec = check_in_place(duration::zero());  // the full segment is never checked again
  co_return ec;
}

template <environment Env>
void segment_set<Env>::activate_next(const segment_header& header) {
  const writable_file& next = prepared_.front();
  activate(next.opened, header, log_format::segment_header_bytes);
  active_.reserved = next.reserved;
  active_.size = std::max(active_.size, next.size);
  prepared_.pop_front();
}

template <environment Env>
void segment_set<Env>::activate(std::shared_ptr<file> opened, const segment_header& header, std::uint64_t bytes) {
  active_.opened = std::move(opened);
  active_.path = path_of(header);
  active_.reserved = active_.size = bytes;
  forget_last_page();
  segments_.emplace_back(header, bytes);
}

// --- rewriting and removing

template <environment Env>
awaitable<error_code> segment_set<Env>::write_replacement(segment_header& header, bytes_view records,
                                                          std::shared_ptr<file>& opened) {
  header.flags &= ~log_format::recycled;
  header.in_flight_limit = in_flight_limit();
  const std::array<bytes_view, 2> content{encoded(header), records};
  const error_code ec = co_await directory_.write_temporary(name_of(header), content, &opened);
  header_page_.reset();
  co_return ec;
}

template <environment Env>
awaitable<error_code> segment_set<Env>::replace_from(std::size_t number, segment_header header, std::uint64_t bytes,
                                                     std::shared_ptr<file> opened) {
  error_code ec;
  while (segments_.size() > number + 1) {
    ec = co_await directory_.remove_and_sync(name_of(back().header));
    if (ec) co_return ec;
    segments_.pop_back();
  }
  ec = co_await directory_.publish(name_of(header));
  if (ec) co_return ec;
  segments_.pop_back();
  activate(std::move(opened), header, bytes);
  co_return ec;
}

// Adds a segment with just `records`, in a new file.
template <environment Env>
awaitable<error_code> segment_set<Env>::rewrite(segment_header header, bytes_view records) {
  std::shared_ptr<file> opened;
  error_code ec = co_await write_replacement(header, records, opened);
  if (!ec) ec = co_await directory_.publish(name_of(header));
  if (!ec) activate(std::move(opened), header, log_format::segment_header_bytes + records.size());
  co_return ec;
}

template <environment Env>
awaitable<error_code> segment_set<Env>::remove_oldest() {
  const std::string path = path_of(front().header);
  bool is_unsynced = false;
  if (options_.journal) is_unsynced = co_await options_.journal->covers(path);
  const segment oldest = std::move(segments_.front());
  segments_.pop_front();  // first, so that a reader gets errc::compacted instead of a missing file
  error_code ec;
  if (is_unsynced) {  // recycling would write its dead records to the disk
    ec = co_await directory_.discard_and_sync(name_of(oldest.header));
    if (!ec) co_await options_.journal->forget(path);
  } else if (directory_.can_recycle() && oldest.mapped.expired()) {  // a mapped file must not be overwritten
    ec = co_await directory_.recycle(oldest.header.first_index());
  } else {
    ec = co_await directory_.remove_and_sync(name_of(oldest.header));
  }
  co_return ec;
}

template <environment Env>
awaitable<error_code> segment_set<Env>::reset(position start) {
  const segment_header header = new_header(start);
  segments_.clear();
  segments_.emplace_back(header, log_format::segment_header_bytes);  // a placeholder until the file exists
  error_code ec = directory_.remove_segments();
  if (!ec) ec = co_await directory_.sync();
  if (!ec) ec = co_await rewrite(header, bytes_view());
  if (!ec) segments_.pop_front();
  co_return ec;
}

// --- opening

// F2: after a failed sync, the page cache may hold records that the disk does not. So the unsealed segments are
// rewritten and synced before anything is acknowledged on top of them.
template <environment Env>
awaitable<error_code> segment_set<Env>::recover(const log_directory& found, recovery_report& report) {
  error_code ec;
  directory_.adopt_recycled(found.recycled);
  // Under sync_policy::never, a power loss may have given a reused file its old name back. Its records are not stale
  // (P2), and would return in its next use.
  if (found.segments[report.kept_segments - 1].header->in_flight_limit == 0) (void)directory_.remove_recycled();
  for (const std::string& name : found.leftovers) {
    env_.remove(directory_.path(name), ec);
    if (ec) co_return ec;
  }
  const std::size_t first_unsealed = found.segments.size() - count_unsealed(found.segments, found.watermark);
  for (std::size_t i = 0; i < first_unsealed; ++i) {
    segments_.emplace_back(*found.segments[i].header, found.segments[i + 1].header->predecessor_bytes);
  }
  if (can_reopen(found, report)) co_return co_await reopen(found.segments.back());

  std::string kept_tail;
  if (report.truncated_from) ec = co_await directory_.keep_torn_tail(found, report, kept_tail);
  for (std::size_t count = found.segments.size(); count > report.kept_segments && !ec; --count) {
    ec = co_await directory_.remove_and_sync(found.segments[count - 1].file);
  }
  for (std::size_t i = first_unsealed; i < report.kept_segments && !ec; ++i) {
    const segment_image& image = found.segments[i];
    segment_header header = *image.header;
    if (i > first_unsealed) {
      header.flags |= log_format::predecessor_sealed;
      header.predecessor_bytes = back().end;
    }
    const file opened = env_.open(directory_.path(image.file), open_mode::read, ec);
    typename Env::mapping mapped;
    if (!ec) mapped = opened.map(0, std::min(image.file_bytes, image.scan->good_bytes), ec);
    if (ec) co_return ec;
    const std::size_t page = std::min(mapped.bytes().size(), log_format::segment_header_bytes);
    ec = co_await rewrite(header, mapped.bytes().subspan(page));
  }
  if (!ec && report.truncated_from) report.warning = directory_.tails().describe(report, kept_tail, options_.sync);
  co_return ec;
}

// No rewrite is needed if a successful sync has covered the whole log, and the last header suits the present options.
template <environment Env>
bool segment_set<Env>::can_reopen(const log_directory& found, const recovery_report& report) const {
  if (report.verdict != log_verdict::clean || report.last_good != found.watermark) return false;
  if (count_unsealed(found.segments, found.watermark) != 1) return false;
  const segment_header& header = *found.segments.back().header;
  if (header.base == report.last_good && header.in_flight_limit == 0) return false;  // its header was not synced
  return syncs() ? header.in_flight_limit >= in_flight_limit() : header.in_flight_limit == 0;
}

// Continues in the last segment's file. It keeps its prewritten zeros, whose space the next appends reserve again.
template <environment Env>
awaitable<error_code> segment_set<Env>::reopen(const segment_image& image) {
  error_code ec;
  auto opened = std::make_shared<file>(env_.open(directory_.path(image.file), open_mode::read_write, ec));
  // Nothing is left to sync, unless these files were copied a moment ago.
  if (!ec) ec = co_await opened->datasync(options_.sync_where);
  if (!ec) ec = co_await directory_.sync();
  if (ec) co_return ec;
  activate(std::move(opened), *image.header, image.scan->good_bytes);
  active_.size = std::max(active_.size, image.file_bytes);
  co_return ec;
}

// --- noticing a lost directory

template <environment Env>
bool segment_set<Env>::is_in_place() const {
  if constexpr (checks_file_names<Env>) {
    return directory_.is_in_place() && active_.opened->is_at(active_.path, segment_mark());
  }
  return true;
}

template <environment Env>
error_code segment_set<Env>::check_in_place(duration max_age) {
  if (!checks_enabled_) return {};
  const time_point now = env_.now();
  if (now < saturating_add(last_check_, max_age)) return {};
  if (!is_in_place()) return errc::directory_lost;
  last_check_ = now;
  return {};
}

}  // namespace lockstep::detail

#include "lockstep/log/detail/segment_writing.hpp"
