// [building material] lineage: the leaders that have written a history, and what two nodes tell each other about them.
// It outlives the log's retention, so it shows where two histories diverge even when neither log does. Pure.
#pragma once

#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <optional>
#include <stdexcept>
#include <string>
#include <tuple>
#include <vector>

namespace lockstep::shipping {

/// A node's claim to lead. The first record of an epoch holds it.
struct claim {
  std::uint64_t database = 0;  ///< names the history; drawn by its first leader. 0: there was none yet
  epoch_t epoch = 0;
  std::string leader;
  std::string address;

  [[nodiscard]] bool is(const claim& other) const {
    return database == other.database && epoch == other.epoch && leader == other.leader;
  }
  /// The names decide only between two leaders of one epoch that have the same writes.
  [[nodiscard]] bool outranks(const claim& other) const {
    return database == other.database && std::tie(epoch, leader) > std::tie(other.epoch, other.leader);
  }
};

struct lineage {
  claim latest;
  std::vector<position>
      epochs;  ///< the first record of each, or of the last ones. Before those only the logs are compared

  /// An index after which this history has none of the records of `other`; nothing when both have the same epochs.
  [[nodiscard]] std::optional<index_t> last_shared(const lineage& other) const {
    if (epochs.empty() || other.epochs.empty()) return std::nullopt;
    const index_t known_from = std::max(epochs.front().index, other.epochs.front().index);
    const auto first_of = [known_from](const std::vector<position>& all) {
      return std::find_if(all.begin(), all.end(), [&](const position& each) { return each.index >= known_from; });
    };
    const auto [mine, theirs] =
        std::mismatch(first_of(epochs), epochs.end(), first_of(other.epochs), other.epochs.end());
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

struct standing {
  claim latest;
  bool leads = false;
};

/// A leader's answer to its successor.
struct handed_over {
  epoch_t epoch = 0;      ///< the successor's
  position last;          ///< of the former leader's log
  bool is_whole = false;  ///< false: another node may have led since
};

enum class held {
  yes,
  not_yet,  ///< it may still arrive, after the present records or in place of some
  never,    ///< a later leader's records have replaced it
};

/// Whether a history holds the record `wanted`. Only the whole position identifies a record: a follower that has yet to
/// rewind has other records at the same index, and two leaders may have the same epoch.
///
/// If the history lacks the record, the epochs decide, since they never decrease. Records before `base` are compacted
/// and cannot be compared: they count as held unless their epoch is later than base's.
///
/// @param own  the history's position at wanted.index, if it is known.
inline held holds(const position& wanted, const position& base, const position& last,
                  const std::optional<position>& own) noexcept {
  const bool compacted = wanted.index < base.index;
  if (wanted.index == 0 || (compacted && wanted.epoch <= base.epoch) || (own && *own == wanted)) return held::yes;
  return last.epoch > wanted.epoch ? held::never : held::not_yet;
}

/// Nothing was changed, except perhaps after outcome_unknown. The numbers are sent between nodes.
enum class fault : std::uint32_t { not_leader = 1, unavailable, outcome_unknown, refused, invalid, other_history };

/// Why a write, a follower or a promotion was refused.
class error : public std::runtime_error {
 public:
  error(fault kind, const std::string& text) : std::runtime_error(text), kind_(kind) {}
  [[nodiscard]] fault kind() const noexcept { return kind_; }

 private:
  fault kind_;
};

}  // namespace lockstep::shipping
