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
  /// The answer for the applied record `index`. It is lost if clear() was called since the claim was made.
  [[nodiscard]] replicated::group_answer take(const claim& own, index_t index) {
    replicated::group_answer answer;
    const auto is_before = [](const auto& each, index_t than) { return each.first.index < than; };
    const auto found = std::lower_bound(results_.begin(), results_.end(), index, is_before);
    drop_expired();
    const auto is_it = [&own](const auto& each) { return each.lock() == own; };
    if (found != results_.end() && found->first.index == index && std::any_of(claims_.begin(), claims_.end(), is_it)) {
      answer.at = found->first;
      answer.result = std::move(found->second);
    } else {
      answer.error = errc::answer_lost;
      answer.outcome_unknown = true;
    }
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
