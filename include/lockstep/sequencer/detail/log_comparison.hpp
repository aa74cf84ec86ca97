// log_comparison: tracks where the local log matches the log of another node, the source, and which fetches from that
// node are in flight. Pure.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/base/time.hpp"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <vector>

namespace lockstep::sequencer::detail {

struct log_comparison {
  std::optional<position> start;        ///< the end of the source's log when the epoch began, once it is known
  index_t matched = 0;                  ///< the logs are identical up to here
  std::optional<index_t> differs_from;  ///< the lowest index at which they are known to differ
  index_t last = 0;                     ///< the highest index that the source is known to have
  index_t lowest_kept = 0;              ///< the source has compacted the records before this
  std::vector<index_t> fetches;         ///< the `at.index` of each fetch in flight
  std::optional<instant> fetch_due;
  unsigned overtaken = 0;  ///< messages of records that have arrived since the last fetch

  /// Forgets the source. Any source's log matches up to `common`.
  void restart(index_t common) noexcept {
    start.reset();
    matched = common;
    differs_from.reset();
    last = lowest_kept = 0;
    cancel_fetches();
  }

  void source_has(index_t index) noexcept { last = std::max(last, index); }
  void matches_at(index_t index) noexcept { matched = std::max(matched, index); }
  void differs_at(index_t index) noexcept { differs_from = std::min(differs_from.value_or(index), index); }

  /// The next index to compare, not below `base`. Requires differs_from. Bisection works because logs that match at one
  /// position match at all earlier ones.
  [[nodiscard]] index_t bisect(index_t base) const noexcept {
    const index_t lowest = std::max({matched, base, lowest_kept});
    return lowest + (*differs_from - lowest) / 2;
  }

  /// Registers a fetch. Returns false if the same fetch, or `limit` others, are already in flight.
  bool start_fetch(index_t at, std::size_t limit) {
    if (fetches.size() >= limit) return false;
    if (std::find(fetches.begin(), fetches.end(), at) != fetches.end()) return false;
    fetches.push_back(at);
    overtaken = 0;
    return true;
  }

  /// Returns whether this fetch was in flight.
  bool finish_fetch(index_t at) { return std::erase(fetches, at) != 0; }

  /// The answers may wait behind a transfer. But a steady stream of other records must not hide a lost fetch.
  void postpone_fetches(instant until) noexcept {
    if (fetch_due && !fetches.empty() && overtaken < 64) fetch_due = std::max(*fetch_due, until);
  }

  void cancel_fetches() noexcept {
    fetches.clear();
    fetch_due.reset();
  }
};

}  // namespace lockstep::sequencer::detail
