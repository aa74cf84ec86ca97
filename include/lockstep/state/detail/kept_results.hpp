// kept_results: the results of applied records, for as long as a call may wait for them. Pure.
#pragma once

#include "lockstep/state/group_answer.hpp"

#include <algorithm>
#include <deque>
#include <memory>

namespace lockstep::detail {

class kept_results {
 public:
  /// Keeps the results of the records after this index, for as long as it lives.
  using claim = std::shared_ptr<const index_t>;

  [[nodiscard]] claim claim_after(index_t applied) {
    const auto made = std::make_shared<const index_t>(applied);
    claims_.push_back(made);
    return made;
  }
  /// Takes `result` if a claim needs it.
  void add(const position& at, byte_buffer& result) {
    drop_expired();
    const index_t needed_after = claims_.empty() ? at.index : *claims_.front().lock();
    if (needed_after < at.index) results_.emplace_back(at, std::exchange(result, {}));
    while (!results_.empty() && results_.front().first.index <= needed_after) results_.pop_front();
  }
  /// Calls `use(position, byte_buffer)` for the applied records from `first` to `last`, and stops at one that is lost.
  /// All are lost if clear() was called since the claim was made.
  template <class Use>
  void take(const claim& own, index_t first, index_t last, Use use) {
    drop_expired();
    if (std::none_of(claims_.begin(), claims_.end(), [&own](const auto& each) { return each.lock() == own; })) return;
    const auto is_before = [](const auto& each, index_t than) { return each.first.index < than; };
    auto next = std::lower_bound(results_.begin(), results_.end(), first, is_before);
    for (index_t index = first; index <= last && next != results_.end() && next->first.index == index; ++index, ++next)
      use(next->first, std::move(next->second));
  }
  /// The same for one record. @param index  0: the record is applied, but its index is no longer known.
  [[nodiscard]] replicated::group_answer take(const claim& own, index_t index) {
    replicated::group_answer answer;
    take(own, index, index, [&answer](const position& at, byte_buffer result) {
      answer.at = at;
      answer.result = std::move(result);
    });
    answer.outcome_unknown = answer.at.index == 0;
    if (answer.outcome_unknown) answer.error = errc::answer_lost;
    return answer;
  }
  /// A snapshot replaces the state.
  void clear() {
    claims_.clear();
    results_.clear();
  }

 private:
  void drop_expired() {
    while (!claims_.empty() && claims_.front().expired()) claims_.pop_front();
  }

  std::deque<std::weak_ptr<const index_t>> claims_;       // oldest first
  std::deque<std::pair<position, byte_buffer>> results_;  // of the records after the oldest claim
};

}  // namespace lockstep::detail
