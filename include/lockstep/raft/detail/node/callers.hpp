// waiting_callers: the calls of a Raft node that wait for a record or a read index, and one alarm for their deadlines.
#pragma once

#include "lockstep/async/wait_list.hpp"
#include "lockstep/env/alarm.hpp"

namespace lockstep::raft::detail {

template <environment Env>
class waiting_callers {
 public:
  /// @param on_deadline  must wake all callers.
  waiting_callers(Env& env, const std::function<void()>& on_deadline)
      : for_index_(env.get_executor()), for_read_(env.get_executor()), deadlines_(env, [on_deadline](time_point) {
          on_deadline();
          return lockstep::detail::never;
        }) {}

  /// Both waits may return early. @param numbered  see wait_list::wait_as().
  template <class Wait>
  awaitable<void> wait_for_index(Wait numbered, time_point until) {
    deadlines_.at(until);
    return for_index_.wait_as(std::move(numbered));
  }
  awaitable<error_code> wait_for_read(time_point until) {
    deadlines_.at(until);
    return for_read_.wait();
  }

  void wake_up_to(index_t applied) { for_index_.notify_up_to(applied); }
  void wake_all_indexes() { for_index_.notify_all(); }
  void wake_reads() { for_read_.notify_all(); }
  [[nodiscard]] lockstep::detail::alarm<Env>& deadlines() noexcept { return deadlines_; }

 private:
  wait_list for_index_;
  wait_list for_read_;
  lockstep::detail::alarm<Env> deadlines_;
};

}  // namespace lockstep::raft::detail
