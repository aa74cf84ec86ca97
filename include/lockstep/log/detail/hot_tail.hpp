// hot_tail: staged and recently written records in memory, in chunks that are written to the file as they are.
#pragma once

#include "lockstep/log/batch.hpp"

#include <algorithm>
#include <memory>
#include <vector>

namespace lockstep::detail {

/// Consecutive encoded records of one segment.
struct tail_chunk {
  byte_buffer memory;
  std::byte* data = nullptr;   ///< in `memory`
  std::size_t capacity = 0;    ///< from `data` on
  std::size_t used = 0;        ///< bytes encoded; only grows
  std::size_t written = 0;     ///< bytes written to the file; at most `used`
  std::size_t acked = 0;       ///< bytes acknowledged; at most `written`
  std::uint64_t offset = 0;    ///< file offset of data[0]
  position before;             ///< the record before the chunk's first
  position last;               ///< the chunk's last record; in the newest chunk, only as of its last write
  bool opens_segment = false;  ///< the chunk's first record is the first of a segment that is not yet created

  [[nodiscard]] index_t first_index() const noexcept { return before.index + 1; }
  [[nodiscard]] bytes_view unwritten() const noexcept { return {data + written, used - written}; }
};

/// The chunks in order. A chunk that has left the tail is reused once no reader holds its shared_ptr.
class hot_tail {
 public:
  using chunk_ptr = std::shared_ptr<tail_chunk>;

  /// @param begins_small  the first chunks are smaller than `chunk_bytes`, each four times the one before.
  explicit hot_tail(std::size_t chunk_bytes, bool begins_small = false)
      : chunk_bytes_(chunk_bytes), begins_small_(begins_small) {}

  [[nodiscard]] const std::vector<chunk_ptr>& chunks() const noexcept { return chunks_; }
  [[nodiscard]] tail_chunk* back() noexcept { return chunks_.empty() ? nullptr : chunks_.back().get(); }

  /// Adds an empty chunk with room for at least `bytes`.
  tail_chunk& add(std::size_t bytes, std::uint64_t offset, const position& before);

  /// Whether a buffer of this size can be reused for any chunk.
  [[nodiscard]] bool can_reuse(std::size_t bytes) const noexcept {
    return bytes >= chunk_bytes_ && bytes <= 2 * chunk_bytes_;
  }

  /// Drops the oldest acknowledged chunks while more than `most` bytes are kept.
  void trim(std::size_t most);

  void clear();

  /// Like clear(), but keeps no chunks for reuse.
  void free_memory();

  /// Returns the chunk that holds `index`, or null. `index` must not be beyond the last staged record.
  [[nodiscard]] const chunk_ptr* find(index_t index) const noexcept;

 private:
  chunk_ptr take(std::size_t bytes);

  void recycle(chunk_ptr&& gone);

  std::size_t chunk_bytes_;
  bool begins_small_;
  std::vector<chunk_ptr> chunks_;
  std::vector<chunk_ptr> spare_;
};

}  // namespace lockstep::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/log/detail/hot_tail_impl.hpp"
#endif
