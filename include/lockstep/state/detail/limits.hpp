// The limits of a member's apply(): its size and its time.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/raft/group_answer.hpp"

#include <map>
#include <memory>
#include <string>

namespace lockstep::detail {

inline raft::group_answer too_large_answer(std::size_t bytes, std::size_t allowed) {
  raft::group_answer answer;
  answer.error = errc::record_too_large;
  answer.text =
      answer.error.message() + ": " + std::to_string(bytes) + " bytes, of " + std::to_string(allowed) + " allowed";
  return answer;
}

/// For a command that may still be applied.
inline raft::group_answer timed_out_answer() {
  raft::group_answer answer;
  answer.error = errc::timed_out;
  answer.outcome_unknown = true;
  return answer;
}

/// Cancels work at its deadline, whatever it waits for. One timer serves all deadlines.
template <environment Env>
class deadlines {
  using table = std::multimap<time_point, task_group*>;

 public:
  explicit deadlines(Env& env) : alarm_(env, [this](time_point now) { return cancel_due(now); }) {}

  /// Holds for its lifetime. It shares the table, because an executor may destroy its frame after the member.
  class limit {
   public:
    limit(deadlines& all, task_group& work, time_point deadline)
        : table_(all.table_), entry_(table_->emplace_hint(table_->end(), deadline, &work)) {
      all.alarm_.at(deadline);
    }
    limit(const limit&) = delete;
    ~limit() { table_->erase(entry_); }

   private:
    const std::shared_ptr<table> table_;
    const table::iterator entry_;
  };

  /// Ends the timer, which would keep an io_context running.
  void stop() noexcept { alarm_.stop(); }

 private:
  time_point cancel_due(time_point now) {
    auto next = table_->begin();
    while (next != table_->end() && next->first <= now) (next++)->second->cancel();  // which may erase the entry
    return next == table_->end() ? never : next->first;
  }

  const std::shared_ptr<table> table_ = std::make_shared<table>();
  alarm<Env> alarm_;
};

}  // namespace lockstep::detail
