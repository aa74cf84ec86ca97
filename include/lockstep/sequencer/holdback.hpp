// [building material] holdback: buffers records that arrived out of order. Pure.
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
  struct held {
    position at;  ///< the position before the first record
    record_batch records;
  };

  explicit holdback(std::uint64_t max_bytes) noexcept : max_bytes_(max_bytes) {}

  /// `records` must not be empty, and must follow `at`.
  void add(const position& at, const record_batch& records);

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

  [[nodiscard]] const std::vector<held>& waiting() const noexcept { return waiting_; }
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }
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
