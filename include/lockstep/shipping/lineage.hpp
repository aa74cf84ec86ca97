// The leaders that have written a history, and what two nodes tell each other about them. Pure.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/trailing.hpp"
#include "lockstep/shipping/rule.hpp"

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
  /// A history has rules from its first min_followers above 0 on, once all members know them.
  lockstep::detail::trailing<group_rule> rule{};

  /// The epoch with which this leader began. It begins further ones by itself, but only with a rule.
  [[nodiscard]] epoch_t promoted_in() const { return rule ? rule->from.promoted_in : epoch; }
  /// See origin::lossy_epoch. Without a rule, each epoch may have begun with a loss.
  [[nodiscard]] epoch_t lossy_epoch() const { return rule ? rule->from.lossy_epoch : epoch; }
  /// Whether both name the same database, epoch and leader. The address does not count.
  [[nodiscard]] bool is(const claim& other) const {
    return database == other.database && epoch == other.epoch && leader == other.leader;
  }
  /// Whether this is the later claim to the same database. In one epoch a promotion beats its predecessor's own claim.
  /// The names decide only between two leaders of one epoch that have the same writes.
  [[nodiscard]] bool outranks(const claim& other) const {
    const epoch_t own = promoted_in(), theirs = other.promoted_in();
    return database == other.database && std::tie(epoch, own, leader) > std::tie(other.epoch, theirs, other.leader);
  }
};

/// Whether a connected follower keeps out a later one with its name. It does not if that one has a seat.
inline bool keeps_out(const seat& connected, const seat& later, const claim& leader) {
  return is_other_follower(connected, later) && !(leader.rule && leader.rule->now.has(later.directory));
}

/// The leaders that have written a history. It outlives the log's retention, so it shows where two histories diverge
/// even when neither log does.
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
  [[nodiscard]] bool contradicts(const position& place) const {
    const auto in =
        std::find_if(epochs.rbegin(), epochs.rend(), [&](const position& each) { return each.index <= place.index; });
    return in != epochs.rend() && in->epoch != place.epoch;
  }

  /// The writes among the records after `base` up to `last`.
  [[nodiscard]] std::uint64_t writes_between(index_t base, index_t last) const {
    std::uint64_t count = last - std::min(base, last);
    for (const position& each : epochs) count -= each.index > base && each.index <= last ? 1 : 0;
    return count;
  }
};

/// A node's latest claim, and whether it leads. Nodes of earlier releases exchange this instead of a summary.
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

/// Whether a history has a given record; see holds().
enum class held {
  yes,
  not_yet,  ///< it may still arrive, after the present records or in place of some
  never,    ///< a later leader's records have replaced it
};

/// Whether a history holds the record `target`. Only the whole position identifies a record: a follower that has yet to
/// truncate has other records at the same index, and two leaders may have the same epoch.
///
/// If the history lacks the record, the epochs decide, since they never decrease. Records before `base` are compacted
/// and cannot be compared: they count as held unless their epoch is later than base's.
///
/// @param local  the history's position at target.index, if it is known.
inline held holds(const position& target, const position& base, const position& last,
                  const std::optional<position>& local) noexcept {
  const bool compacted = target.index < base.index;
  if (target.index == 0 || (compacted && target.epoch <= base.epoch) || (local && *local == target)) return held::yes;
  return last.epoch > target.epoch ? held::never : held::not_yet;
}

/// Nothing was changed, except perhaps after outcome_unknown. The numbers are sent between nodes.
enum class fault : std::uint32_t { not_leader = 1, unavailable, outcome_unknown, refused, invalid, other_history };

/// Why a write, a follower or a promotion was refused.
class LOCKSTEP_VISIBLE error : public std::runtime_error {
 public:
  /// `text` becomes what().
  error(fault kind, const std::string& text) : std::runtime_error(text), kind_(kind) {}
  /// The class of the refusal. Only after outcome_unknown may the call have had an effect.
  [[nodiscard]] fault kind() const noexcept { return kind_; }

 private:
  fault kind_;
};

}  // namespace lockstep::shipping
