// disk_waits: waits for a log's disk that end at a deadline. One task and one timer serve all of them.
#pragma once

#include "lockstep/env/alarm.hpp"
#include "lockstep/log/append_log.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class disk_waits {
 public:
  explicit disk_waits(Env& env)
      : asked_(env.get_executor()), moved_(env.get_executor()), alarm_(env, [this](time_point) {
          moved_.notify_all();
          return lockstep::detail::never;
        }) {}

  /// Runs until it is cancelled, or the log has failed.
  awaitable<void> run(basic_append_log<Env>& log) {
    is_running_ = true;
    try {
      for (;;) {
        while (!std::exchange(is_asked_, false)) (void)co_await asked_.wait();
        if (std::exchange(needs_room_, false)) {
          co_await log.make_room();
        } else {
          co_await log.durable(std::min(log.acked().index + 1, log.last().index));
        }
        moved_.notify_all();
      }
    } catch (const system_error&) {
      // The waiters get the error from the log itself.
    }
    is_running_ = false;
    alarm_.stop();
    moved_.notify_all();
  }

  [[nodiscard]] bool is_running() const noexcept { return is_running_; }

  /// Completes after a sync, or at any waiter's deadline.
  awaitable<error_code> wait(time_point deadline) {
    if (!std::exchange(is_asked_, true)) asked_.notify_all();
    alarm_.at(deadline);
    return moved_.wait();
  }
  awaitable<error_code> wait_for_room(time_point deadline) {
    needs_room_ = true;
    return wait(deadline);
  }

 private:
  bool is_running_ = false, is_asked_ = false, needs_room_ = false;
  wait_list asked_, moved_;
  lockstep::detail::alarm<Env> alarm_;
};

}  // namespace lockstep::shipping::detail
