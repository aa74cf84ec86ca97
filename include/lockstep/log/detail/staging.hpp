// log_staging: the part of a log that is in memory. It holds the newest records and knows how far they are staged,
// written and acknowledged. It does no I/O.
#pragma once

#include "lockstep/log/detail/hot_tail.hpp"

#include <algorithm>
#include <cstdint>
#include <vector>

namespace lockstep::detail {

/// The records of one group commit. A disk thread may read their bytes while later appends fill the same chunk.
struct write_group {
  std::vector<hot_tail::chunk_ptr> chunks;
  std::vector<bytes_view> buffers;
  std::uint64_t begin = 0;           ///< file offset of the first record
  std::uint64_t end = 0;             ///< file offset after the last record
  std::size_t last_chunk_bytes = 0;  ///< the last chunk's `used` when the group was formed
  position last;
};

/// Invariant: acked() <= written() <= last(). Only rewind_to() lowers them.
class log_staging {
 public:
  log_staging(std::size_t chunk_bytes, std::size_t hot_tail_bytes, bool begins_small = false)
      : tail_(chunk_bytes, begins_small), kept_bytes_(hot_tail_bytes) {}

  [[nodiscard]] const position& last() const noexcept { return last_; }
  [[nodiscard]] const position& written() const noexcept { return written_; }
  [[nodiscard]] const position& acked() const noexcept { return acked_; }
  [[nodiscard]] const hot_tail& tail() const noexcept { return tail_; }
  /// The next record's offset in its segment.
  [[nodiscard]] std::uint64_t next_offset() const noexcept { return next_offset_; }
  /// The bytes that count against log_options::max_unsynced_bytes.
  [[nodiscard]] std::uint64_t unsynced_bytes() const noexcept { return unsynced_bytes_; }

  // --- appending

  /// Returns the newest chunk if `bytes` more fit into it, otherwise null.
  [[nodiscard]] tail_chunk* chunk_with_room(std::size_t bytes) noexcept {
    tail_chunk* const newest = tail_.back();
    return newest && newest->capacity - newest->used >= bytes ? newest : nullptr;
  }

  /// The log checks its limits once for many appends: records up to the file offset `end` may go into `newest`, as far
  /// as they fit. Whatever must stop appends calls close_room().
  void open_room(tail_chunk& newest, std::uint64_t end) noexcept {
    room_ = &newest;
    room_end_ = std::min(end, newest.offset + newest.capacity);
  }
  void close_room() noexcept { room_end_ = 0; }
  /// Returns null if the limits must be checked for `bytes` more.
  [[nodiscard]] tail_chunk* checked_room(std::size_t bytes) const noexcept {
    return next_offset_ + bytes <= room_end_ ? room_ : nullptr;
  }

  /// Records where the newest chunk ends, before another is added. Returns it, or null if there is none.
  tail_chunk* seal_chunk() noexcept;

  tail_chunk& add_chunk(std::size_t bytes) { return tail_.add(bytes, next_offset_, last_); }

  /// Adds the first chunk of a new segment.
  tail_chunk& begin_segment(std::size_t bytes);

  /// Accounts for a record that the caller has encoded at the end of `chunk`.
  void add_record(tail_chunk& chunk, std::size_t bytes, const position& added) noexcept {
    // Field by field: g++ 12 would load two at once that were just stored separately, which stalls the processor.
    last_.epoch = added.epoch;
    last_.index = added.index;
    last_.chain = added.chain;
    chunk.used += bytes;
    next_offset_ += bytes;
    unsynced_bytes_ += bytes;
  }

  // --- flushing

  [[nodiscard]] bool has_unwritten() const noexcept { return written_.index < last_.index; }

  /// Requires has_unwritten().
  [[nodiscard]] const hot_tail::chunk_ptr& first_unwritten() const noexcept;

  /// Collects the unwritten records of the active segment. There must be at least one.
  write_group next_group();

  void mark_written(write_group&& group) noexcept;

  void mark_written(tail_chunk& sealed) noexcept;

  /// Marks all written records as acknowledged, and drops the oldest chunks.
  void mark_acked();

  /// Without reads the log drops its acknowledged chunks, and reuses them while they are in the processor's cache.
  void note_read() noexcept { unread_bytes_ = 0; }

  /// Lowers unsynced_bytes().
  void release(std::uint64_t bytes) noexcept { unsynced_bytes_ -= bytes; }

  /// Drops all chunks, if their records are acknowledged. Readers then use the files.
  void free_memory() {
    close_room();
    if (acked_ == last_) tail_.free_memory();
  }

  // --- truncating and opening

  /// Drops all chunks and makes `kept` the last record.
  void rewind_to(const position& kept);

  /// Like rewind_to(). The next record goes to `offset` in the active segment.
  void resume_at(const position& kept, std::uint64_t offset);

 private:
  position last_;
  position written_;
  position acked_;
  hot_tail tail_;
  const std::size_t kept_bytes_;
  std::uint64_t next_offset_ = 0;
  std::uint64_t unsynced_bytes_ = 0;
  tail_chunk* room_ = nullptr;  // valid while room_end_ is not 0
  std::uint64_t room_end_ = 0;
  std::uint64_t unread_bytes_ = 0;  // acknowledged since the last read
  write_group spare_group_;         // the next group reuses its vectors
};

}  // namespace lockstep::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/log/detail/staging_impl.hpp"
#endif
