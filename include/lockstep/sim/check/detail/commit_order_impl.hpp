// The body of check_commit_order(). See sim/check/commit_order.hpp.
#pragma once

#include "lockstep/sim/check/commit_order.hpp"
#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/detail/sort_stably.hpp"

namespace lockstep::sim::check {

namespace detail {

/// Writes in commit order, searchable by time. Positions count from 1; 0 is the state before the first write.
class write_order {
 public:
  explicit write_order(std::vector<const kv_operation*> in_commit_order) : writes_(std::move(in_commit_order)) {
    const kv_operation* latest = nullptr;
    for (const kv_operation* each : writes_) {
      if (!latest || each->invoked > latest->invoked) latest = each;
      latest_invoked_.push_back(latest);
    }
    for (std::size_t i = 0; i < writes_.size(); ++i) {
      if (writes_[i]->returned != never) returned_.push_back({writes_[i]->returned, i + 1});
    }
    std::sort(returned_.begin(), returned_.end());
    for (std::size_t i = 1; i < returned_.size(); ++i) {
      returned_[i].second = std::max(returned_[i].second, returned_[i - 1].second);
    }
  }

  [[nodiscard]] std::size_t size() const noexcept { return writes_.size(); }
  [[nodiscard]] const kv_operation& at(std::size_t position) const { return *writes_[position - 1]; }

  /// The highest position of a write that returned before `when`.
  [[nodiscard]] std::size_t returned_before(moment when) const {
    const auto end = std::lower_bound(returned_.begin(), returned_.end(), std::pair(when, std::size_t{0}));
    return end == returned_.begin() ? 0 : std::prev(end)->second;
  }
  /// The highest position up to which all writes were invoked at `when` or earlier.
  [[nodiscard]] std::size_t invoked_by(moment when) const {
    const auto end = std::partition_point(latest_invoked_.begin(), latest_invoked_.end(),
                                          [&](const kv_operation* each) { return each->invoked <= when; });
    return static_cast<std::size_t>(end - latest_invoked_.begin());
  }
  /// The highest position whose commit is at most `commit`.
  [[nodiscard]] std::size_t committed_by(std::uint64_t commit) const {
    const auto end = std::partition_point(writes_.begin(), writes_.end(),
                                          [&](const kv_operation* each) { return each->commit <= commit; });
    return static_cast<std::size_t>(end - writes_.begin());
  }
  /// The write invoked last among those up to `position`, which must not be 0.
  [[nodiscard]] const kv_operation& latest_invoked(std::size_t position) const {
    return *latest_invoked_[position - 1];
  }

 private:
  std::vector<const kv_operation*> writes_;
  std::vector<const kv_operation*> latest_invoked_;       // by position, see latest_invoked()
  std::vector<std::pair<moment, std::size_t>> returned_;  // by time; with the highest position up to here
};

/// The state of one call of check_commit_order().
class commit_order_check {
 public:
  explicit commit_order_check(const kv_history& history)
      : history_(history), all_(history.operations().begin(), history.operations().end()) {}

  violation run() {
    if (violation found = index_values()) return found;
    place_observed_writes();
    if (violation found = check_writes()) return found;
    const write_order order(committed_);
    for (const kv_operation& each : all_) {
      if (violation found = check_state(order, each)) return found;
    }
    std::vector<std::vector<const kv_operation*>> writes(history_.keys());
    for (const kv_operation* each : committed_) writes[each->key].push_back(each);
    for (std::size_t key = 0; key < history_.keys(); ++key) {
      if (violation found = check_key(key, write_order(std::move(writes[key])))) return found;
    }
    return std::nullopt;
  }

 private:
  using writers = std::unordered_map<value_id, std::size_t>;  // never iterated

  [[nodiscard]] violation broken(const kv_operation& op, const std::string& what) const {
    return "key '" + history_.key_name(op.key) + "': " + operation_text(op) + " " + what;
  }

  [[nodiscard]] std::size_t number_of(const kv_operation& op) const {
    return static_cast<std::size_t>(&op - all_.data());
  }

  static value_id left_by(const write_order& order, std::size_t position) {
    if (position == 0 || order.at(position).action == kv_action::erase) return absent;
    return order.at(position).value;
  }
  static std::string explain(const write_order& order, std::size_t position) {
    return position == 0 ? "its key was not written by then"
                         : "the last write by then is " + operation_text(order.at(position));
  }

  /// Maps each value to its write, including writes that had no effect.
  violation index_values() {
    writers_.resize(history_.keys());
    for (std::size_t i = 0; i < all_.size(); ++i) {
      const kv_operation& op = all_[i];
      if (op.action != kv_action::put && op.action != kv_action::compare_swap) continue;
      if (op.value == absent) return broken(op, "writes the number that is reserved for an absent value");
      const auto [found, added] = writers_[op.key].try_emplace(op.value, i);
      if (!added) return broken(op, "writes the same value as " + operation_text(all_[found->second]));
    }
    return std::nullopt;
  }

  /// Places each write whose outcome and commit are unknown as late as its observers allow: just before the earliest
  /// swap, or at the earliest state, that saw its value. No other write of the key can be between that position and the
  /// true one.
  void place_observed_writes() {
    depth_.resize(all_.size());
    for (const kv_operation& op : history_.operations()) {
      if (!op.is_done() || op.commit == 0) continue;
      if (op.action == kv_action::get) place_writer(op.key, op.value, op.commit, 1);
      if (op.action == kv_action::compare_swap && op.swapped) place_writer(op.key, op.expected, op.commit, 1);
    }
  }
  void place_writer(std::size_t key, value_id value, std::uint64_t commit, std::size_t depth) {
    const auto found = writers_[key].find(value);
    if (found == writers_[key].end() || depth > all_.size()) return;
    const std::size_t i = found->second;
    kv_operation& writer = all_[i];
    if (writer.outcome != kv_outcome::unknown || history_.operations()[i].commit != 0) return;
    if (depth_[i] != 0 && (commit > writer.commit || (commit == writer.commit && depth <= depth_[i]))) return;
    writer.commit = commit;
    depth_[i] = depth;
    if (writer.action == kv_action::compare_swap) place_writer(key, writer.expected, commit, depth + 1);
  }

  /// Finds the writes that took effect, in their order, and checks it against real time.
  violation check_writes() {
    for (std::size_t i = 0; i < all_.size(); ++i) {
      const kv_operation& op = all_[i];
      if (op.commit != 0 && op.outcome == kv_outcome::failed) return broken(op, "was committed although it failed");
      if (!op.writes()) continue;
      if (op.commit == 0 && op.is_done()) return broken(op, "succeeded without a commit");
      if (op.commit != 0) committed_.push_back(&op);
    }
    const auto depth = [&](const kv_operation* op) { return depth_[number_of(*op)]; };
    lockstep::detail::sort_stably(committed_, [&](const kv_operation* a, const kv_operation* b) {
      return a->commit != b->commit ? a->commit < b->commit : depth(a) > depth(b);
    });
    const kv_operation* latest = nullptr;
    const kv_operation* previous = nullptr;
    for (const kv_operation* each : committed_) {
      if (previous && previous->commit == each->commit && depth(previous) == 0) {
        return broken(*each, "has the commit of " + operation_text(*previous) + " on key '" +
                                 history_.key_name(previous->key) + "'");
      }
      if (latest && each->returned < latest->invoked) {
        return broken(*each, "returned before " + operation_text(*latest) + " on key '" +
                                 history_.key_name(latest->key) + "' was invoked, but was committed after it");
      }
      if (!latest || each->invoked > latest->invoked) latest = each;
      previous = each;
    }
    return std::nullopt;
  }

  /// Checks the state that a read reports against real time.
  violation check_state(const write_order& order, const kv_operation& op) const {
    if (!op.only_observes() || op.commit == 0) return std::nullopt;
    const std::size_t state = order.committed_by(op.commit);
    if (const std::size_t least = order.returned_before(op.invoked); state < least) {
      const kv_operation& missed = order.at(least);
      return broken(op, "was answered from a stale state: " + operation_text(missed) + " on key '" +
                            history_.key_name(missed.key) + "' had returned before");
    }
    if (state > order.invoked_by(op.returned)) {
      const kv_operation& later = order.latest_invoked(state);
      return broken(op, "was answered from a future state: it holds " + operation_text(later) + " on key '" +
                            history_.key_name(later.key) + "', which was invoked later");
    }
    return std::nullopt;
  }

  violation check_key(std::size_t key, const write_order& order) {
    for (std::size_t i = 1; i <= order.size(); ++i) {
      const kv_operation& op = order.at(i);
      if (op.action == kv_action::compare_swap && left_by(order, i - 1) != op.expected) {
        return broken(op, "swapped without finding what it expected: " + explain(order, i - 1));
      }
    }
    std::vector<const kv_operation*> reads;
    for (const kv_history::op each : history_.of_key(key)) {
      if (all_[each].only_observes()) reads.push_back(&all_[each]);
    }
    return check_reads(order, std::move(reads));
  }

  /// Finds the earliest position that explains each read, in order of invocation. It must not be lower than the
  /// position of a preceding read.
  violation check_reads(const write_order& order, std::vector<const kv_operation*> reads) {
    struct seen {
      moment returned;
      std::size_t position;
      const kv_operation* read;
    };
    lockstep::detail::sort_stably(reads,
                                  [](const kv_operation* a, const kv_operation* b) { return a->invoked < b->invoked; });
    std::vector<const kv_operation*> by_return = reads;
    lockstep::detail::sort_stably(
        by_return, [](const kv_operation* a, const kv_operation* b) { return a->returned < b->returned; });
    index_positions(order);
    seen highest{0, 0, nullptr};
    std::size_t passed = 0;
    for (const kv_operation* read : reads) {
      // A read that precedes this one was also invoked earlier, so its position is known.
      for (; passed < by_return.size() && by_return[passed]->returned < read->invoked; ++passed) {
        const kv_operation* earlier = by_return[passed];
        const std::size_t position = position_of_read_[number_of(*earlier)];
        if (!highest.read || position > highest.position) highest = {earlier->returned, position, earlier};
      }
      const std::size_t least = order.returned_before(read->invoked);
      const std::size_t from = std::max(least, highest.position);
      const std::size_t position = position_for(order, *read, from);
      const bool right = position <= order.size() && matches(order, *read, position);
      if (!right) return unexplained(order, *read, position);
      if (position < from) {
        return broken(
            *read, "is stale: " +
                       (least >= highest.position ? operation_text(order.at(least)) : operation_text(*highest.read)) +
                       " had returned before, and " + explain_order(order, position, from));
      }
      if (position > order.invoked_by(read->returned)) {
        return broken(*read, "needs " + operation_text(order.latest_invoked(position)) + ", which was invoked later");
      }
      position_of_read_[number_of(*read)] = position;
    }
    return std::nullopt;
  }

  static std::string explain_order(const write_order& order, std::size_t seen, std::size_t from) {
    return "it saw the state before " + operation_text(order.at(seen + 1)) +
           (seen + 1 == from ? "" : " and later writes up to " + operation_text(order.at(from)));
  }

  static bool matches(const write_order& order, const kv_operation& read, std::size_t position) {
    const value_id value = left_by(order, position);
    return read.action == kv_action::get ? value == read.value : value != read.expected;
  }

  /// Records the position of each value in the write order of one key.
  void index_positions(const write_order& order) {
    positions_.clear();
    next_absent_.assign(order.size() + 1, order.size() + 1);
    for (std::size_t i = order.size() + 1; i-- > 0;) {
      const value_id value = left_by(order, i);
      if (value != absent) positions_[value] = i;
      next_absent_[i] = value == absent ? i : i < order.size() ? next_absent_[i + 1] : order.size() + 1;
    }
    if (position_of_read_.empty()) position_of_read_.resize(all_.size());
  }

  /// Returns the position that the read reports, or the only one that explains it, or the earliest of several starting
  /// at `from`. Returns order.size() + 1 if there is none.
  std::size_t position_for(const write_order& order, const kv_operation& read, std::size_t from) const {
    if (read.commit != 0) return order.committed_by(read.commit);
    if (read.action == kv_action::get && read.value != absent) {
      const auto found = positions_.find(read.value);
      return found == positions_.end() ? order.size() + 1 : found->second;
    }
    if (read.action == kv_action::get) return next_absent_[from];
    // A failed swap. The scan is short, because neighbouring values differ unless both are absent.
    std::size_t position = from;
    while (position <= order.size() && !matches(order, read, position)) ++position;
    return position;
  }

  violation unexplained(const write_order& order, const kv_operation& read, std::size_t position) const {
    if (position <= order.size()) return broken(read, "is wrong: " + explain(order, position));
    if (read.action == kv_action::compare_swap) {
      return broken(read, "should have swapped: " + explain(order, order.size()));
    }
    if (read.value == absent) return broken(read, "is wrong: the key was never erased by then or later");
    const auto writer = writers_[read.key].find(read.value);
    if (writer == writers_[read.key].end()) return broken(read, "returned a value that was never written");
    const kv_operation& by = all_[writer->second];
    if (by.outcome == kv_outcome::unknown) {
      return broken(read, "returned the value of " + operation_text(by) + ", whose commit was never reported");
    }
    return broken(read, "returned the value of " + operation_text(by) + ", which had no effect");
  }

  const kv_history& history_;
  std::vector<kv_operation> all_;               // with the commits that place_observed_writes() found
  std::vector<std::size_t> depth_;              // by operation: 0, or 1 + the swaps between its position and its commit
  std::vector<writers> writers_;                // by key
  std::vector<const kv_operation*> committed_;  // the writes that took effect, in order
  // These describe the key that is being checked.
  std::unordered_map<value_id, std::size_t> positions_;  // never iterated
  std::vector<std::size_t> next_absent_;                 // by position
  std::vector<std::size_t> position_of_read_;            // by operation
};

}  // namespace detail

LOCKSTEP_SIM_DECL violation check_commit_order(const kv_history& history) {
  return detail::commit_order_check(history).run();
}

}  // namespace lockstep::sim::check
