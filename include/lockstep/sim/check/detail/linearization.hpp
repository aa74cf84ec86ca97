// linearization: looks for one order of a key's operations that explains all answers. Pure.
//
// This is the search of Wing and Gong, "Testing and verifying concurrent objects", 1993, with the cache of Lowe,
// "Testing for linearizability", 2017: a state (the applied operations and the value they left) is visited only once.
//
// Operations with an unknown outcome need not take effect, so the search ends when all others are placed. They multiply
// the number of orders. These rules prune the search without losing a solution:
// - They are tried last, and only while a response is still unexplained.
// - One is placed only if the next operation needs it; otherwise it could come later or never. So it is never followed
//   by a put, a delete, or an operation that fits without it.
// - Deletes with an unknown outcome differ only in their start time, so the earliest represents all.
// - If a state is a dead end with some of them used, it is a dead end with more of them used.
// In addition, a value with a single writer is not overwritten until all its readers are placed.
#pragma once

#include "lockstep/sim/check/kv_history.hpp"
#include "lockstep/sim/detail/sort_stably.hpp"

#include <algorithm>
#include <cstddef>
#include <limits>
#include <span>
#include <unordered_map>
#include <vector>

namespace lockstep::sim::check::detail {

enum class search_verdict { found, none, gave_up };

class linearization_search {
 public:
  /// @param operations  All operations on one key, in any order.
  explicit linearization_search(std::span<const kv_operation> operations) {
    for (const kv_operation& each : operations) {
      if (each.is_done()) done_.push_back({each, none, none});
      if (each.outcome == kv_outcome::unknown && each.writes() && may_be_observed(each, operations)) {
        open_.push_back({each, none, none});
      }
    }
    number_values();
    const auto earlier = [](const step& a, const step& b) { return a.invoked < b.invoked; };
    lockstep::detail::sort_stably(done_, earlier);
    lockstep::detail::sort_stably(open_, earlier);
    done_taken_.resize((done_.size() + 63) / 64);
    open_taken_.resize((open_.size() + 63) / 64);
  }

  /// @param steps  The budget of placements. Holds the remainder on return.
  search_verdict run(std::uint64_t& steps) {
    std::size_t from = 0;
    while (placed_.size() - open_placed_ < done_.size()) {
      const std::size_t next = candidate(from);
      if (next != none) {
        if (steps == 0) return search_verdict::gave_up;
        --steps;
        place(next);
        if (is_new()) {
          from = 0;
          continue;
        }
      } else if (placed_.empty()) {
        return search_verdict::none;
      }
      from = backtrack() + 1;
    }
    return search_verdict::found;
  }

 private:
  static constexpr std::size_t none = std::numeric_limits<std::size_t>::max();
  using words = std::vector<std::uint64_t>;

  struct step : kv_operation {
    std::size_t written;   // the number of the value that it writes, if it is the only writer
    std::size_t observed;  // the number of the value that it must find, when one operation writes that
  };

  struct words_hash {
    std::size_t operator()(const words& of) const noexcept {
      std::uint64_t hash = of.size();
      for (const std::uint64_t word : of) {
        hash = (hash ^ word) * 0x9e3779b97f4a7c15U;
        hash ^= hash >> 29;
      }
      return static_cast<std::size_t>(hash);
    }
  };

  struct placement {
    std::size_t number;  // in done_, or done_.size() + number in open_
    value_id value;      // this and the following fields restore the state before the placement
    value_id value_before;
    std::size_t value_number;
    std::size_t first;
    bool unobserved;
  };

  static bool get(const words& bits, std::size_t i) { return (bits[i / 64] >> (i % 64) & 1) != 0; }
  static void flip(words& bits, std::size_t i) { bits[i / 64] ^= std::uint64_t{1} << (i % 64); }

  static value_id value_left(const kv_operation& write) {
    return write.action == kv_action::erase ? absent : write.value;
  }

  /// Numbers the values that have exactly one writer, and counts their readers.
  void number_values() {
    std::vector<value_id> values;
    for (const auto* some : {&done_, &open_}) {
      for (const step& each : *some) {
        if (each.writes() && value_left(each) != absent) values.push_back(value_left(each));
      }
    }
    std::sort(values.begin(), values.end());
    const auto number = [&](value_id value) {
      const auto [begin, end] = std::equal_range(values.begin(), values.end(), value);
      return end - begin == 1 ? static_cast<std::size_t>(begin - values.begin()) : none;
    };
    waiting_.resize(values.size());
    for (step& each : open_) each.written = number(value_left(each));
    for (step& each : done_) {
      if (each.writes()) each.written = number(value_left(each));
      if (each.action == kv_action::get) each.observed = number(each.value);
      if (each.action == kv_action::compare_swap && each.swapped) each.observed = number(each.expected);
      if (each.observed != none) ++waiting_[each.observed];
    }
  }

  static bool may_be_observed(const kv_operation& write, std::span<const kv_operation> operations) {
    const value_id value = value_left(write);
    return std::any_of(operations.begin(), operations.end(), [&](const kv_operation& each) {
      if (each.outcome == kv_outcome::failed) return false;
      if (each.action == kv_action::get) return each.is_done() && each.value == value;
      return each.action == kv_action::compare_swap && (each.expected == value || each.only_observes());
    });
  }

  [[nodiscard]] const step& operation(std::size_t number) const {
    return number < done_.size() ? done_[number] : open_[number - done_.size()];
  }

  /// Whether the current value allows the operation to take effect next.
  [[nodiscard]] bool fits(const step& next) const {
    if (!accepts(next, value_) || (unobserved_ && accepts(next, value_before_))) return false;
    if (number_ == none || !next.writes()) return true;
    return waiting_[number_] == (next.observed == number_ ? 1 : 0);
  }
  static bool accepts(const kv_operation& next, value_id value) {
    switch (next.action) {
      case kv_action::get: return next.value == value;
      case kv_action::compare_swap: return (next.expected == value) == (next.swapped || !next.is_done());
      case kv_action::put:
      case kv_action::erase: return true;
    }
    return false;
  }

  /// Returns the first operation at or after number `from` that can be next, or `none`.
  [[nodiscard]] std::size_t candidate(std::size_t from) const {
    // An operation invoked after another returned must be placed after it.
    moment latest = never;
    for (std::size_t i = first_; i < done_.size() && done_[i].invoked <= latest; ++i) {
      if (get(done_taken_, i)) continue;
      if (i >= from && fits(done_[i])) return i;
      latest = std::min(latest, done_[i].returned);
    }
    bool erase_seen = false;
    for (std::size_t i = 0; i < open_.size() && open_[i].invoked <= latest; ++i) {
      if (get(open_taken_, i)) continue;
      if (open_[i].action == kv_action::erase) {
        if (erase_seen || value_ == absent) continue;
        erase_seen = true;
      }
      if (done_.size() + i >= from && fits(open_[i])) return done_.size() + i;
    }
    return none;
  }

  void place(std::size_t number) {
    placed_.push_back({number, value_, value_before_, number_, first_, unobserved_});
    const step& next = operation(number);
    value_before_ = value_;
    if (next.observed != none) --waiting_[next.observed];
    if (next.writes()) {
      value_ = value_left(next);
      number_ = next.written;
    }
    unobserved_ = number >= done_.size();
    if (unobserved_) {
      flip(open_taken_, number - done_.size());
      ++open_placed_;
      return;
    }
    flip(done_taken_, number);
    while (first_ < done_.size() && get(done_taken_, first_)) ++first_;
    end_ = std::max(end_, number + 1);
  }

  /// Undoes the last placement and returns the number of its operation.
  std::size_t backtrack() {
    const placement last = placed_.back();
    placed_.pop_back();
    value_ = last.value;
    value_before_ = last.value_before;
    number_ = last.value_number;
    if (const step& taken = operation(last.number); taken.observed != none) ++waiting_[taken.observed];
    first_ = last.first;
    unobserved_ = last.unobserved;
    if (last.number >= done_.size()) {
      flip(open_taken_, last.number - done_.size());
      --open_placed_;
    } else {
      flip(done_taken_, last.number);
    }
    return last.number;
  }

  /// Records the current state. Returns false if it was tried before with the same operations of open_ or a subset.
  bool is_new() {
    words& sets = tried_[fingerprint()];
    const std::size_t size = open_taken_.size() + 1;  // a word in front, so that no set is empty
    for (std::size_t at = 0; at < sets.size(); at += size) {
      bool fewer = true;
      for (std::size_t i = 0; i < open_taken_.size() && fewer; ++i) fewer = (sets[at + 1 + i] & ~open_taken_[i]) == 0;
      if (fewer) return false;
    }
    sets.push_back(0);
    sets.insert(sets.end(), open_taken_.begin(), open_taken_.end());
    return true;
  }

  /// An exact encoding of the search state, except for open_taken_. Operations before first_ are all placed and are
  /// left out.
  [[nodiscard]] words fingerprint() const {
    words result{value_, first_ << 1 | (unobserved_ ? 1U : 0U), unobserved_ ? value_before_ : 0};
    const std::size_t begin = first_ / 64;
    std::size_t end = (end_ + 63) / 64;
    while (end > begin && done_taken_[end - 1] == 0) --end;
    if (begin < end) {
      result.insert(result.end(), done_taken_.begin() + static_cast<std::ptrdiff_t>(begin),
                    done_taken_.begin() + static_cast<std::ptrdiff_t>(end));
    }
    return result;
  }

  std::vector<step> done_;  // by invocation; all must be placed
  std::vector<step> open_;  // by invocation; writes of unknown outcome, which may be placed

  words done_taken_;
  words open_taken_;
  std::size_t first_ = 0;             // the first of done_ that is not taken
  std::size_t end_ = 0;               // one past the last of done_ that was ever placed
  value_id value_ = absent;           // the current value
  value_id value_before_ = absent;    // the value before the last placement
  std::size_t number_ = none;         // the number of value_
  std::vector<std::size_t> waiting_;  // by value number: its readers in done_ that are not placed yet
  bool unobserved_ = false;           // the last one placed is of open_
  std::size_t open_placed_ = 0;
  std::vector<placement> placed_;
  std::unordered_map<words, words, words_hash> tried_;  // fingerprint() to the sets of open_ it was tried with
};

}  // namespace lockstep::sim::check::detail
