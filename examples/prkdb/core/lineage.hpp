// lineage: the leaders that have written a history. It outlives the log's retention, so it shows where two histories
// diverge even when neither log does.
#pragma once

#include <lockstep/base/ids.hpp>

#include <algorithm>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

namespace lockstep::prkdb {

/// A node's claim to lead; the payload of the first record of an epoch.
struct claim {
  std::uint64_t database = 0;  ///< drawn by the first leader; 0: there was none yet
  epoch_t epoch = 0;
  std::string leader;
  std::string address;

  /// The names decide between two followers that were promoted at once.
  [[nodiscard]] bool outranks(const claim& other) const {
    return database == other.database && std::tie(epoch, leader) > std::tie(other.epoch, other.leader);
  }
};

/// Empty in a cluster.
struct lineage {
  claim latest;
  std::vector<position> epochs;  ///< the first record of each

  /// An index after which this history has none of the records of `other`; nothing when both have the same epochs.
  [[nodiscard]] std::optional<index_t> last_shared(const lineage& other) const {
    const auto [mine, theirs] = std::mismatch(epochs.begin(), epochs.end(), other.epochs.begin(), other.epochs.end());
    std::optional<index_t> last;
    if (mine != epochs.end()) last = mine->index - 1;
    if (theirs != other.epochs.end()) last = std::min(last.value_or(theirs->index), theirs->index - 1);
    return last;
  }

  /// Whether this history has a record of another epoch at that index.
  [[nodiscard]] bool contradicts(const position& at) const {
    const auto in =
        std::find_if(epochs.rbegin(), epochs.rend(), [&](const position& each) { return each.index <= at.index; });
    return in != epochs.rend() && in->epoch != at.epoch;
  }

  /// The writes among the records after `after` up to `last`.
  [[nodiscard]] std::uint64_t writes_between(index_t after, index_t last) const {
    std::uint64_t count = last - std::min(after, last);
    for (const position& each : epochs) count -= each.index > after && each.index <= last ? 1 : 0;
    return count;
  }
};

}  // namespace lockstep::prkdb
