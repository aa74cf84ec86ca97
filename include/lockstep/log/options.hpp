// The options of a log: they trade safety for speed, and memory for faster reads.
#pragma once

#include "lockstep/env/env.hpp"
#include "lockstep/log/format.hpp"
#include "lockstep/log/shared_sync.hpp"

#include <cstdint>

namespace lockstep {

/// Selects what `durable()` waits for, and so which acknowledged records a crash can lose.
enum class sync_policy {
  /// Waits for a completed datasync. Neither a process crash nor a power loss can lose an acknowledged record.
  always,
  /// Waits for a write to the page cache, and syncs every `sync_interval`. A process crash loses nothing. A power loss
  /// may lose the records since the last sync.
  interval,
  /// Waits for a write to the page cache, and syncs only full segments, in the background. A process crash loses
  /// nothing. A power loss may lose the records since the last such sync.
  never,
};

/// A log's sync policy, and its limits on disk space and memory. By default, no crash loses an acknowledged record.
struct log_options {
  log_options() {}  // not an aggregate: see the compiler notes in CONTRIBUTING.md

  sync_policy sync = sync_policy::always;
  duration sync_interval = std::chrono::milliseconds(100);
  sync_on sync_where = sync_on::disk_thread;
  /// Shares the syncs of sync_policy::always with other logs; see log/journal.hpp. It must outlive the log.
  shared_sync* journal = nullptr;
  /// How often an idle log checks that its directory still exists.
  duration check_interval = std::chrono::seconds(1);

  std::uint64_t segment_bytes = 64 << 20;  ///< a segment file's size; a larger record gets a segment of its own
  /// Limits the bytes that are staged but not yet synced (under sync_policy::never: not yet written). Appends beyond it
  /// fail with errc::overloaded.
  std::uint64_t max_unsynced_bytes = 16 << 20;
  std::size_t max_payload_bytes = 8 << 20;  ///< also limits the encoded size of an atomic group
  std::size_t chunk_bytes = 256 << 10;      ///< a staging buffer's size; one write can cover many
  /// The newest records kept in memory for readers. After twice as many without a read, none are kept until the next.
  std::size_t hot_tail_bytes = 4 << 20;
  /// For thousands of logs in one process: staging buffers begin small, and are freed after an idle check_interval.
  bool shrinks_when_idle = false;
  std::uint64_t reserve_bytes = 4 << 20;  ///< disk space is reserved in steps of this
  /// While writes are small, this many zeros are written ahead, so that the file does not grow with every sync. 0
  /// disables this.
  std::uint64_t prewrite_bytes = 1 << 20;
  std::size_t recycled_segments = 2;  ///< compacted segment files kept for reuse

  position start{};           ///< where a new log begins; ignored when the directory holds one
  index_t known_durable = 0;  ///< an index known durable from elsewhere: a log that ends before it is corrupt
};

/// Limits of apply_retention(); 0 means no limit.
struct retention {
  std::uint64_t max_bytes = 0;
  duration max_age{0};
};

}  // namespace lockstep
