// shared_thread: gives the appliers of one thread a common time slice. With a slice for each, one group would work
// during the pause of another, and every step of a heartbeat would wait for them all.
#pragma once

#include "lockstep/async/wait_list.hpp"
#include "lockstep/flow/time_slice.hpp"

#include <functional>
#include <utility>

namespace lockstep::raft::detail {

template <environment Env>
class shared_thread {
 public:
  shared_thread(Env& env, std::function<void(duration)> on_absence)
      : note_absence(std::move(on_absence)), resumed_(env.get_executor()) {}

  /// Calls core::note_absence() for each node of the thread.
  const std::function<void(duration)> note_absence;

  [[nodiscard]] bool is_pausing() const noexcept { return is_pausing_; }
  /// The appliers resume in the order of their calls.
  auto wait_for_turn() { return resumed_.wait(); }

  /// @return whether the caller must pause().
  bool spend(duration time) noexcept { return (spent_ += time) >= time_slice<Env>::length; }
  awaitable<void> pause(time_slice<Env>& last) {
    is_pausing_ = true;
    try {
      co_await last.yield();
    } catch (...) {
      resume();
      throw;
    }
    resume();
  }

 private:
  void resume() {
    is_pausing_ = false;
    spent_ = {};
    resumed_.notify_all();
  }

  duration spent_{};
  bool is_pausing_ = false;
  wait_list resumed_;
};

}  // namespace lockstep::raft::detail
