// append_log: an append-only, checksummed, crash-safe log in a directory.
//
// To follow a record, read append_parts() below the class, then detail/flusher.hpp.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/base/buffer_donor.hpp"
#include "lockstep/log/batch.hpp"
#include "lockstep/log/detail/atomic_group.hpp"
#include "lockstep/log/detail/flusher.hpp"
#include "lockstep/log/directory.hpp"
#include "lockstep/log/options.hpp"

#include <cassert>
#include <initializer_list>
#include <memory>

namespace lockstep {

template <environment Env>
class basic_scrubber;

/// Selects the records that a reader sees.
enum class visibility {
  durable,  ///< acknowledged records
  staged,   ///< all appended records, including those that a crash may lose
};

/// A segment's header, and the index of its last acknowledged record.
struct segment_extent {
  segment_header header;
  index_t last = 0;
};

/// An append-only, checksummed, crash-safe log in a directory.
///
/// @code
/// auto opened = co_await append_log::open(env, "/var/lib/me/log", options);
/// if (!opened.log) report(opened.report);            // corrupt: nothing was changed
/// position at = opened.log->append(epoch, payload);  // staged, not yet safe
/// co_await opened.log->durable(at.index);            // acknowledged: as safe as the sync policy promises
/// co_await opened.log->close();
/// @endcode
///
/// Guarantees:
/// - An acknowledged record and all records before it survive any crash that the sync policy covers, or open() reports
///   corruption. Records are never silently wrong, missing or reordered.
/// - The records of one append_all() survive a crash together or not at all.
/// - After a failed write or sync the log fails permanently (errc::log_failed). It does not retry and acknowledges
///   nothing more. Acknowledged records stay readable.
/// - The log also fails if its directory is removed, replaced or emptied (errc::directory_lost). It checks every second
///   (log_options::check_interval), and before an acknowledgement if the last check is 10 ms old.
/// - A directory has one writer. Readers of the files need no lock (log/directory.hpp).
///
/// Limits:
/// - A staged record that was not acknowledged may or may not survive a crash. Readers of staged records may see it.
/// - After a power loss, damage to the records of the log's last second can pass for a torn tail. open() keeps a
///   copy of what it cuts off, and sets recovery_report::warning.
/// - Checksums detect accidents, not an attacker that rewrites them.
/// - The log does not repair corruption. That takes another copy (log/scrubber.hpp).
///
/// Sources: LevelDB's log format and RocksDB's recycled logs (record framing), Rebello et al., "Can Applications
/// Recover from fsync Failures?" (ATC 2020) for F1 and F2, Alagappan et al., "Protocol-Aware Recovery" (FAST 2018) for
/// the distinction between a torn tail and corruption.
///
/// Records have consecutive indexes. Call close() before the destructor, unless the executor never runs again.
/// Thread safety: none; use it on the environment's executor. Coroutines may append and read concurrently.
template <environment Env>
class basic_append_log {
  struct passkey {};

 public:
  /// What open() found in the files, and the log unless they are corrupt.
  struct open_result {
    open_result() {}
    recovery_report report;
    std::unique_ptr<basic_append_log> log;  ///< null exactly when report.verdict is corrupt
  };

  /// Opens and recovers a log: sets a torn tail aside and makes the remaining records durable.
  /// Blocks while it scans the unsealed tail; each sealed segment costs one small read. If the log ends with its last
  /// sync, as it does after close(), nothing is rewritten and no free space is needed.
  /// @param env        must outlive the log.
  /// @param directory  is created if it is missing. Its parent must exist.
  /// @param options    are copied.
  /// @throws system_error: errc::log_locked (the text names the holder's pid), or the file system's error. On a full
  ///   disk (is_disk_full()) the text gives the needed and the free space, and no temporary file remains.
  /// Cancellation: throws operation_aborted after the current step. The log can be opened again.
  static awaitable<open_result> open(Env& env, std::string directory, log_options options = {});
  /// Like open(), for a program that needs no report.
  /// @throws system_error: errc::corrupt with the reason, and nothing was changed; those of open().
  static awaitable<std::unique_ptr<basic_append_log>> open_or_throw(Env& env, std::string directory,
                                                                    log_options options = {}) {
    open_result opened = co_await open(env, directory, std::move(options));
    if (!opened.log) throw system_error(errc::corrupt, directory + ": " + opened.report.reason);
    co_return std::move(opened.log);
  }

  /// Only open() can call this.
  basic_append_log(passkey, Env& env, std::string directory, const log_options& options);
  basic_append_log(const basic_append_log&) = delete;
  basic_append_log& operator=(const basic_append_log&) = delete;
  ~basic_append_log();

  // --- appending

  /// Stages a record after the last one. Never suspends. Makes system calls only to reserve space and, unless the
  /// policy is `always`, to write a full staging buffer.
  /// @param epoch    at least the last record's epoch, at most max_epoch.
  /// @param payload  is copied before this returns.
  /// @param kind     is stored with the record. continued_record is refused with invalid_argument.
  /// @return the record's position.
  /// @throws system_error, with nothing staged: errc::record_too_large, stale_epoch, log_failed, closed,
  ///   no_space_on_device, or overloaded (too much is unsynced, or truncate_suffix() or reset() is running: wait for
  ///   make_room()).
  position append(epoch_t epoch, bytes_view payload, record_kind kind = data_record) {
    check_kind(kind);
    return append_parts(epoch, std::span<const bytes_view, 1>(&payload, 1), kind);
  }

  /// Stages a record whose payload is the concatenation of several parts.
  position append(epoch_t epoch, std::span<const bytes_view> payload, record_kind kind = data_record) {
    check_kind(kind);
    return append_parts(epoch, payload, kind);
  }

  /// Stages one record for each payload, as an atomic group: a crash keeps all of them or none, and they become visible
  /// together. The last record gets `kind`, and the others continued_record.
  /// @return the last record's position, or last() if there are no payloads.
  /// @throws system_error as append() does, with nothing staged. record_too_large: the encoded records
  ///   (log_format::record_bytes() each) together exceed log_options::max_payload_bytes.
  position append_all(epoch_t epoch, std::span<const bytes_view> payloads, record_kind kind = data_record);
  /// Like the other append_all(), for payloads in braces.
  position append_all(epoch_t epoch, std::initializer_list<bytes_view> payloads, record_kind kind = data_record) {
    return append_all(epoch, std::span(payloads.begin(), payloads.size()), kind);
  }

  /// Verifies encoded records from another log and stages a copy of their bytes.
  /// @param records  whole records that continue last(). Afterwards, also after an exception, the view begins with the
  ///   first record that was not staged.
  /// @return the verdict on that record, or `ok` if all were staged. An atomic group is staged whole or not at all:
  ///   its verdict is that of its first bad record, or `incomplete` if `records` end inside it.
  /// @throws system_error as append() does. Earlier records stay staged.
  log_codec::record_verdict append_encoded(bytes_view& records);
  /// The same, but if `records` fill most of the buffer in which `holder` has received them, the log takes that buffer
  /// instead of copying. Their bytes then stay valid only until the caller suspends or appends again.
  log_codec::record_verdict append_encoded(bytes_view& records, buffer_donor* holder) {
    if (holder && is_worth_taking(holder->offered_bytes(), records.size())) take_buffer(records, *holder);
    return append_encoded(records);
  }

  /// Waits until record `index` is synced (policy `always`) or only written to the page cache (`interval`, `never`).
  /// That covers all earlier records too. Callers share a group commit: one write and at most one datasync.
  /// If truncate_suffix() or reset() is running, also waits for its end, so that the caller can append again.
  /// @throws system_error: out_of_range (no such record was appended), log_failed, closed, operation_aborted.
  /// Cancellation: the record stays staged and becomes durable anyway.
  awaitable<void> durable(index_t index) {
    if (acked().index >= index || !rewinding_.empty()) return wait_for_ack_and_rewind(index);
    return waiters_.index_acked.wait_as(ack_wait(*this, index));
  }

  /// Writes and syncs all staged records, whatever the policy.
  /// @throws system_error: log_failed, closed, or the file system's error (then the log has failed).
  /// Cancellation: the caller stops waiting; the sync continues.
  awaitable<void> sync();

  /// Whether log_options::max_unsynced_bytes allows records of this encoded size to be appended now.
  [[nodiscard]] bool has_room_for(std::size_t encoded_bytes) const noexcept {
    const std::uint64_t unsynced = staging_.unsynced_bytes();
    return unsynced == 0 || unsynced + encoded_bytes <= options_.max_unsynced_bytes;
  }
  /// Waits until the staged records are acknowledged, or syncs them if they already are. Repeat until there is room.
  awaitable<void> make_room();

  // --- state

  /// The last staged record.
  [[nodiscard]] const position& last() const noexcept { return staging_.last(); }
  /// The last record that is as safe as the policy promises.
  [[nodiscard]] const position& acked() const noexcept { return staging_.acked(); }
  /// The last record that a completed datasync covers.
  [[nodiscard]] const position& synced() const noexcept { return flusher_.synced(); }
  /// The position before the first record in the log.
  [[nodiscard]] const position& base() const noexcept { return segments_.front().header.base; }
  /// The position before the first record of the segment that is being written.
  [[nodiscard]] const position& active_base() const noexcept { return segments_.back().header.base; }
  /// The oldest index that is not compacted. In an empty log, the index that the next record gets.
  [[nodiscard]] index_t first_index() const noexcept { return base().index + 1; }
  /// The number of segments, including the one being written, but not the files kept for reuse.
  [[nodiscard]] std::size_t segment_count() const noexcept { return segments_.size(); }
  /// Returns the first index of the segment that holds `index`, which names its file, or 0 if no segment holds it.
  [[nodiscard]] index_t segment_of(index_t index) const noexcept;
  /// Returns the segment that holds the acknowledged record `index`, if any.
  [[nodiscard]] std::optional<segment_extent> segment_with(index_t index) const noexcept;
  /// The size of the segments' headers and records, without reserved space.
  [[nodiscard]] std::uint64_t size_bytes() const noexcept;
  /// The same for the segments from that of record `index` on, with the records that are not synced yet.
  [[nodiscard]] std::uint64_t bytes_from(index_t index) const noexcept;
  /// The disk space that is reserved for the next records.
  [[nodiscard]] std::uint64_t reserved_bytes() noexcept {
    return std::max(segments_.newest_file().reserved, staging_.next_offset()) - staging_.next_offset();
  }
  /// Whether synced writes of up to 1 MiB bypass the page cache. The log decides that by itself: see docs/log.md.
  [[nodiscard]] bool writes_directly() const noexcept { return segments_.writes_directly(); }
  /// The path of the log's files. It is absolute under real::env.
  [[nodiscard]] const std::string& directory() const noexcept { return directory_.path(); }
  /// The log's own copy of the options that open() was given.
  [[nodiscard]] const log_options& options() const noexcept { return options_; }
  /// The error that failed the log, if any. After directory_lost, the next open() will not find the records.
  [[nodiscard]] const error_code& failure() const noexcept { return flusher_.failure(); }
  /// The failure in human-readable form: "/var/lib/me/log (No space left on device)".
  [[nodiscard]] std::string failure_text() const { return flusher_.failure_text(); }
  /// Waits until the log fails. Without this, a program notices a failure only when it writes.
  /// @return failure(), closed or operation_aborted.
  awaitable<error_code> failed();

  /// Returns the position at `index`, or nothing if `index` is before base() or after last().
  [[nodiscard]] std::optional<position> position_at(index_t index);
  /// Like position_at(), but if an atomic group continues after `index`, returns the position before that group.
  [[nodiscard]] std::optional<position> group_boundary(index_t index);

  // --- reading

  /// A reader's place, which makes sequential reading cheap. A cursor (log/cursor.hpp) also waits for records.
  struct read_place {
    index_t next = 1;
    std::shared_ptr<const void> source;                   // keeps the chunk or the mapping alive
    std::uint64_t offset = 0;                             // in `source`
    std::shared_ptr<detail::segment_reader<Env>> reader;  // set while reading from a file
    std::uint64_t chain = 0;                              // the last read record's chain, or 0
  };

  /// Returns records from `place.next` on, without copying, and moves `place` past them. Recent records come from
  /// memory, older ones from the mapped segment. The batch exceeds `max_bytes` only if its first record does.
  /// Records from a file are verified: a batch ends before a damaged one, and the next call throws.
  /// @return an empty batch if there is no such record yet.
  /// @throws system_error: compacted, out_of_range (place.next is beyond last() + 1), corrupt, closed.
  record_batch read(read_place& place, std::size_t max_bytes, visibility seen = visibility::durable) {
    return read_checking(checks::records, place, max_bytes, seen);
  }
  /// Like read(), but checks only the headers. It is for records that their receiver verifies.
  record_batch read_unverified(read_place& place, std::size_t max_bytes, visibility seen = visibility::durable) {
    return read_checking(checks::headers, place, max_bytes, seen);
  }

  /// Whether read() from record `index` on would wait for the disk, because direct writes have left those records out
  /// of the page cache. Await load() until it would not.
  [[nodiscard]] bool must_load(index_t index, std::size_t max_bytes) const noexcept {
    return index <= staging_.written().index && !staging_.tail().find(index) && flusher_.is_running() &&
           segments_.must_load(index, max_bytes);
  }
  /// Lets a disk thread read up to 1 MiB of those records. @throws system_error: log_failed, closed, operation_aborted.
  awaitable<void> load(index_t index, std::size_t max_bytes) {
    return flusher_.run_beside(segments_.load(index, max_bytes));
  }

  /// Waits until record `index` is visible, or until truncate_suffix() or reset() removes records.
  /// @return no error, closed, log_failed or operation_aborted.
  awaitable<error_code> readable(index_t index, visibility seen);

  /// Increases whenever truncate_suffix() or reset() removes records.
  [[nodiscard]] std::uint64_t rewinds() const noexcept { return rewinds_; }

  // --- removing records

  /// Durably removes all records after `keep`. Every record that was staged before is then durable or gone.
  /// @throws system_error: compacted (`keep` is before base()), log_failed, closed, or the file system's error (then
  ///   the log has failed). A full disk (is_disk_full()) changes nothing, and the log continues.
  ///   So does invalid_argument: an atomic group continues after `keep`; see group_boundary().
  /// Cancellation: the caller stops waiting; the change continues.
  awaitable<void> truncate_suffix(index_t keep);

  /// Removes the segments that hold only records before `first_kept`, oldest first. The snapshot that replaces them,
  /// and its manifest, must be durable. Fails as truncate_suffix() does.
  /// @return the new first_index().
  awaitable<index_t> compact_prefix(index_t first_kept);

  /// Compacts until the log is within `limits`, but not beyond `replaceable`, the last index in a durable snapshot.
  /// It also ends the active segment once that is a quarter of retention::max_age old, so a quiet log may become empty.
  awaitable<index_t> apply_retention(retention limits, index_t replaceable);

  /// Begins a new segment, so that all records so far can be compacted. Does nothing if the disk has no room for it.
  awaitable<void> begin_segment() { return flusher_.run_exclusive(end_segment()); }
  /// For a disk that is nearly full: while this is set, the log keeps no files for reuse, and reserves in small steps.
  void save_space(bool saves) { directory_.save_space(saves); }

  /// Removes every record and continues after `start`, atomically: a crash leaves the old log or the new one.
  /// A follower calls this once an installed snapshot is durable. A caller that stores an index for
  /// log_options::known_durable must first lower it to `start`.
  awaitable<void> reset(position start);

  /// Makes the watermark durable now, so that open() reports damage up to synced() as corruption even after a power
  /// loss. The log itself does that a second after a write, and in close().
  /// Call it before other files depend on these records. Fails as truncate_suffix() does.
  awaitable<void> sync_watermark();

  /// Syncs the staged records, ends every wait with errc::closed and releases the directory. Afterwards no coroutine
  /// waits in the log, and it may be destroyed. Idempotent.
  /// @throws system_error: the file system's error if staged records could not be synced. Everything is released first.
  awaitable<void> close();

 private:
  friend class basic_scrubber<Env>;

  // The state of one durable() call; see wait_list::wait_as().
  struct ack_wait {
    basic_append_log* log;
    index_t number;
    std::optional<gate::holder> inside{};

    ack_wait(basic_append_log& of, index_t index) noexcept : log(&of), number(index) {}
    ack_wait(ack_wait&& other) noexcept : log(other.log), number(other.number) {}

    std::optional<error_code> begin() {
      inside.emplace(log->waiters_.inside);
      if (log->acked().index >= number) return error_code();
      if (log->failure() || log->flusher_.is_closed()) return errc::closed;
      if (number > log->last().index) return errc::out_of_range;
      return std::nullopt;
    }
    std::exception_ptr end(error_code ec) const { return ec ? to_exception(ec) : nullptr; }
    std::exception_ptr to_exception(error_code ec) const;
  };

  template <std::size_t Parts>
  position append_parts(epoch_t epoch, std::span<const bytes_view, Parts> payload, record_kind kind);
  void check_kind(record_kind kind) const {
    if (kind == continued_record) reject_kind();
  }
  [[noreturn]] void reject_kind() const {
    throw_error(generic_error(std::errc::invalid_argument), "cannot append the reserved record kind 15 to");
  }
  log_codec::record_verdict append_encoded_group(bytes_view& records);
  // Returns the chunk to encode a record of `bytes` into.
  detail::tail_chunk& room_for(std::size_t bytes) {
    detail::tail_chunk* const checked = staging_.checked_room(bytes);
    return checked ? *checked : check_and_reserve(bytes);
  }
  detail::tail_chunk& check_and_reserve(std::size_t bytes);
  detail::tail_chunk& room_in_next_segment(std::size_t bytes);
  [[nodiscard]] bool is_worth_taking(std::size_t buffer_bytes, std::size_t record_bytes) const noexcept {
    return 2 * record_bytes >= buffer_bytes && staging_.tail().can_reuse(buffer_bytes);
  }
  void take_buffer(bytes_view& records, buffer_donor& holder);
  awaitable<void> wait_for_ack_and_rewind(index_t index);

  [[noreturn]] void throw_error(error_code ec, const char* action) const;
  [[noreturn]] void reject_append(error_code ec) const { throw_error(ec, "cannot append to"); }

  // detail/reading.hpp
  enum class checks { headers, records };
  record_batch read_checking(checks checked, read_place& place, std::size_t max_bytes, visibility seen);
  [[nodiscard]] const position& last_visible(visibility seen) const noexcept {
    return seen == visibility::durable ? acked() : last();
  }
  [[nodiscard]] std::optional<position> segment_edge_at(index_t index) const noexcept;
  record_batch read_chunk(read_place& place, const detail::hot_tail::chunk_ptr& chunk, std::size_t max_bytes,
                          visibility seen);
  record_batch read_segment(checks checked, read_place& place, std::size_t max_bytes, visibility seen);
  static record_batch advance(read_place& place, bytes_view bytes, const record_walk& walk);

  // detail/truncation.hpp
  awaitable<error_code> remove_after(index_t keep);
  awaitable<error_code> remove_before(index_t first_kept);
  awaitable<error_code> end_segment();
  awaitable<error_code> remove_all(position start);
  awaitable<error_code> start_empty(position start);
  void throw_if_disk_full(error_code ec, const char* action) const;

  // detail/opening.hpp
  awaitable<error_code> recover(const log_directory& found, recovery_report& report);

  Env& env_;
  const log_options options_;
  detail::locked_directory<Env> directory_;
  detail::segment_set<Env> segments_;
  detail::log_staging staging_;
  detail::log_waiters waiters_;
  detail::log_flusher<Env> flusher_;
  std::uint64_t rewinds_ = 0;
  close_once closing_{env_.get_executor()};
  gate rewinding_;  // held by truncate_suffix() and reset(); appends are rejected meanwhile
};

// --- appending

template <environment Env>
template <std::size_t Parts>
position basic_append_log<Env>::append_parts(epoch_t epoch, std::span<const bytes_view, Parts> payload,
                                             record_kind kind) {
  std::size_t length = 0;
  for (const bytes_view part : payload) length += part.size();
  if (epoch < last().epoch || epoch > max_epoch) reject_append(errc::stale_epoch);
  if (length > options_.max_payload_bytes) reject_append(errc::record_too_large);
  const std::size_t bytes = log_format::record_bytes(length);
  detail::tail_chunk& chunk = room_for(bytes);
  const position added = log_codec::encode_parts(chunk.data + chunk.used, last(), epoch, kind, payload);
  staging_.add_record(chunk, bytes, added);
  flusher_.notify_staged();
  return added;
}

// A group is staged as if it were one record. So it has one chunk, one segment and one write, and neither acked() nor
// the watermark is ever inside it.
template <environment Env>
position basic_append_log<Env>::append_all(epoch_t epoch, std::span<const bytes_view> payloads, record_kind kind) {
  check_kind(kind);
  position added = last();
  if (epoch < added.epoch || epoch > max_epoch) reject_append(errc::stale_epoch);
  if (payloads.empty()) return added;
  std::size_t bytes = 0;
  for (const bytes_view payload : payloads) {
    bytes += log_format::record_bytes(payload.size());
    if (bytes > options_.max_payload_bytes) reject_append(errc::record_too_large);
  }
  detail::tail_chunk& chunk = room_for(bytes);
  std::byte* to = chunk.data + chunk.used;
  for (const bytes_view& payload : payloads) {
    const bool is_last = &payload == &payloads.back();
    added = log_codec::encode_record(to, added, epoch, is_last ? kind : continued_record, {&payload, 1});
    to += log_format::record_bytes(payload.size());
  }
  staging_.add_record(chunk, bytes, added);
  flusher_.notify_staged();
  return added;
}

template <environment Env>
detail::tail_chunk& basic_append_log<Env>::check_and_reserve(std::size_t bytes) {
  if (!flusher_.is_running()) flusher_.throw_unless_running();
  if (!rewinding_.empty() || !has_room_for(bytes)) reject_append(errc::overloaded);

  const std::uint64_t end = staging_.next_offset() + bytes;
  auto& file = segments_.newest_file();
  const bool is_full = end > options_.segment_bytes || (end > file.reserved && segments_.is_newest_file_busy());
  if (is_full && staging_.next_offset() > log_format::segment_header_bytes) return room_in_next_segment(bytes);
  if (end > file.reserved) {
    if (const error_code ec = segments_.reserve(file, end)) reject_append(ec);
  }
  if (detail::tail_chunk* const chunk = staging_.chunk_with_room(bytes)) {
    const std::uint64_t unsynced = std::min(staging_.unsynced_bytes(), options_.max_unsynced_bytes);
    const std::uint64_t allowed = std::min<std::uint64_t>(options_.max_unsynced_bytes - unsynced, chunk->capacity);
    staging_.open_room(*chunk, std::min({staging_.next_offset() + allowed, options_.segment_bytes, file.reserved}));
    return *chunk;
  }
  if (detail::tail_chunk* const full = staging_.seal_chunk()) flusher_.write_early(*full);
  return staging_.add_chunk(bytes);
}

template <environment Env>
detail::tail_chunk& basic_append_log<Env>::room_in_next_segment(std::size_t bytes) {
  error_code ec;
  auto file = segments_.open_next(last().index + 1, ec);
  if (ec && segments_.directory_is_lost()) {
    flusher_.fail(ec);
    flusher_.throw_unless_running();
  }
  if (!ec) ec = segments_.prepare(std::move(file), log_format::segment_header_bytes + bytes);
  if (ec) reject_append(ec);
  return staging_.begin_segment(bytes);
}

template <environment Env>
log_codec::record_verdict basic_append_log<Env>::append_encoded(bytes_view& records) {
  while (!records.empty()) {
    record next;
    const log_codec::record_verdict verdict = log_codec::decode_record(records, last(), next);
    if (verdict != log_codec::record_verdict::ok) return verdict;
    if (!next.ends_group()) [[unlikely]] {
      const log_codec::record_verdict of_group = append_encoded_group(records);
      if (of_group != log_codec::record_verdict::ok) return of_group;
      continue;
    }
    if (next.payload.size() > options_.max_payload_bytes) reject_append(errc::record_too_large);
    const std::size_t bytes = log_format::record_bytes(next.payload.size());
    detail::tail_chunk& chunk = room_for(bytes);
    std::memcpy(chunk.data + chunk.used, records.data(), bytes);
    staging_.add_record(chunk, bytes, next.position());
    flusher_.notify_staged();
    records = records.subspan(bytes);
  }
  return log_codec::record_verdict::ok;
}

template <environment Env>
log_codec::record_verdict basic_append_log<Env>::append_encoded_group(bytes_view& records) {
  const detail::group_walk group = detail::walk_group(records, last());
  if (group.bytes > options_.max_payload_bytes) reject_append(errc::record_too_large);
  if (group.verdict != log_codec::record_verdict::ok) return group.verdict;
  detail::tail_chunk& chunk = room_for(group.bytes);
  std::memcpy(chunk.data + chunk.used, records.data(), group.bytes);
  staging_.add_record(chunk, group.bytes, group.last);
  flusher_.notify_staged();
  records = records.subspan(group.bytes);
  return group.verdict;
}

// Stages all of `records`, or none: the copying path handles a bad record, a limit, a group or a segment's end.
template <environment Env>
void basic_append_log<Env>::take_buffer(bytes_view& records, buffer_donor& holder) {
  const std::size_t bytes = records.size();
  const std::uint64_t end = staging_.next_offset() + bytes;
  const bool fits = end <= options_.segment_bytes && staging_.unsynced_bytes() + bytes <= options_.max_unsynced_bytes;
  if (!fits || records.empty() || !flusher_.is_running() || !rewinding_.empty()) return;
  position verified = last();
  for (bytes_view rest = records; !rest.empty();) {
    record next;
    if (log_codec::decode_record(rest, verified, next) != log_codec::record_verdict::ok) return;
    if (next.payload.size() > options_.max_payload_bytes || !next.ends_group()) return;
    verified = next.position();
    rest = rest.subspan(log_format::record_bytes(next.payload.size()));
  }
  auto& file = segments_.newest_file();
  if (end > file.reserved && (segments_.is_newest_file_busy() || segments_.reserve(file, end))) return;

  if (detail::tail_chunk* const before = staging_.seal_chunk()) flusher_.write_early(*before);
  detail::tail_chunk& taken = staging_.add_chunk(options_.chunk_bytes);
  holder.exchange(taken.memory);
  taken.data = taken.memory.data() + (records.data() - taken.memory.data());
  taken.capacity = bytes;
  assert(taken.data >= taken.memory.data() && taken.data + bytes <= taken.memory.data() + taken.memory.size());
  staging_.add_record(taken, bytes, verified);
  records = records.subspan(bytes);
  flusher_.notify_staged();
  flusher_.write_early(*staging_.seal_chunk());
}

template <environment Env>
void basic_append_log<Env>::throw_error(error_code ec, const char* action) const {
  throw system_error(ec, action + (" log " + directory()));
}

// --- waiting for the disk

template <environment Env>
std::exception_ptr basic_append_log<Env>::ack_wait::to_exception(error_code ec) const {
  try {
    // The log may have been destroyed after it notified this coroutine.
    if (!inside->owner_is_gone()) {
      if (ec == errc::out_of_range) log->throw_error(ec, "waiting beyond the end of");
      if (!is_cancelled(ec)) log->flusher_.throw_unless_running();
    }
    throw system_error(ec);
  } catch (...) {
    return std::current_exception();
  }
}

template <environment Env>
awaitable<void> basic_append_log<Env>::wait_for_ack_and_rewind(index_t index) {
  const gate::holder inside(waiters_.inside);
  if (acked().index < index) co_await waiters_.index_acked.wait_as(ack_wait(*this, index));
  if (rewinding_.empty() || failure()) co_return;
  const error_code ec = co_await rewinding_.wait_until_empty();
  if (ec) throw system_error(ec);
}

template <environment Env>
awaitable<void> basic_append_log<Env>::sync() {
  return flusher_.run_exclusive(flusher_.flush_and_sync());
}

template <environment Env>
awaitable<void> basic_append_log<Env>::sync_watermark() {
  // synced() is passed by reference, so it is read after any truncation that runs first.
  return flusher_.run_exclusive(directory_.store_watermark(synced()));
}

// Under sync_policy::interval the log can be full although every record is acknowledged.
template <environment Env>
awaitable<void> basic_append_log<Env>::make_room() {
  return acked().index >= last().index ? sync() : durable(last().index);
}

}  // namespace lockstep

#include "lockstep/log/detail/opening.hpp"
#include "lockstep/log/detail/reading.hpp"
#include "lockstep/log/detail/truncation.hpp"

#include "lockstep/env/real.hpp"

namespace lockstep {
using append_log = basic_append_log<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_append_log<real::env>;
#endif
}  // namespace lockstep
