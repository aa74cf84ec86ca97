// holdback: buffers records that arrived out of order. Pure.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/log/batch.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <utility>
#include <vector>

namespace lockstep::sequencer {

/// Keeps copies of records in index order, up to a limit of bytes. On overflow it drops the highest indexes, which the
/// node must fetch again.
class holdback {
 public:
  /// A run of consecutive records that cannot be appended yet.
  struct held {
    position at;  ///< the position before the first record
    record_batch records;
  };

  /// Starts empty. `max_bytes` limits the total size of the records.
  explicit holdback(std::uint64_t max_bytes) noexcept : max_bytes_(max_bytes) {}

  /// Keeps a copy of records that arrived early. `records` must not be empty, and must follow `previous`.
  void add(const position& previous, const record_batch& records);

  /// Passes `take` each batch that continues a log ending at `last`, in order. `take` returns the new last index.
  /// Batches that the log already covers are dropped.
  template <class Take>
  void release(index_t last, Take&& take) {
    auto next = waiting_.begin();
    for (; next != waiting_.end() && next->at.index <= last; ++next) {
      if (next->records.last() > last) last = take(*next, last);
    }
    drop(waiting_.begin(), next);
  }

  /// The batches in index order. The gaps between them are what the node must fetch.
  [[nodiscard]] const std::vector<held>& waiting() const noexcept { return waiting_; }
  /// The total size of the held records.
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }
  /// Drops all records without releasing them.
  void clear() noexcept;

 private:
  void drop(std::vector<held>::iterator from, std::vector<held>::iterator to);

  const std::uint64_t max_bytes_;
  std::uint64_t bytes_ = 0;
  std::vector<held> waiting_;
};

}  // namespace lockstep::sequencer

#ifndef LOCKSTEP_SEPARATE_SEQUENCER
#include "lockstep/sequencer/detail/holdback_impl.hpp"
#endif
