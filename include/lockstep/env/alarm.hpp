// alarm: one timer for many deadlines. The owner stores the deadlines, and checks them when the alarm calls it.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/env/real.hpp"

#include <exception>
#include <functional>
#include <memory>
#include <utility>

namespace lockstep::detail {

inline constexpr time_point never = time_point::max();

/// Calls `sweep(now)` at the earliest time requested by at(), and again at the time that each call returns.
/// Runs a coroutine only while a sweep is scheduled. The destructor stops it; join() waits until it has ended.
/// Thread safety: none.
template <class Env>
class alarm {
 public:
  /// @param env  must outlive the alarm's coroutine.
  /// @param sweep  receives the current time, and returns the time of the next sweep or `never`. Must not throw.
  alarm(Env& env, std::function<time_point(time_point)> sweep);
  alarm(const alarm&) = delete;
  alarm& operator=(const alarm&) = delete;
  ~alarm() { stop(); }

  /// Schedules a sweep at `when`. The sweep never runs inside this call.
  void at(time_point when);

  /// Prevents all further sweeps.
  void stop() noexcept {
    if (state_->running.close()) state_->timer.cancel();
  }

  /// Waits until the alarm's coroutine has ended. Call stop() first. Cancellation: not honoured.
  awaitable<void> join();

 private:
  struct state {
    state(Env& in, std::function<time_point(time_point)> to_sweep)
        : env(in), timer(in), sweep(std::move(to_sweep)), running(in.get_executor()) {}
    Env& env;
    typename Env::timer timer;
    std::function<time_point(time_point)> sweep;
    gate running;  // held by the coroutine, closed by stop()
    time_point due = never;
  };

  // The coroutine takes this as a parameter, so join() returns even if the frame is destroyed before it starts.
  struct running_mark {
    explicit running_mark(std::shared_ptr<state> marked) : of(std::move(marked)), inside(of->running) {}
    std::shared_ptr<state> of;
    gate::holder inside;
  };

  struct rethrow {
    void operator()(std::exception_ptr failure) const {
      if (failure) std::rethrow_exception(failure);
    }
  };

  static awaitable<void> run(running_mark mark);

  std::shared_ptr<state> state_;
};

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class alarm<real::env>;
#endif

// --- implementation

template <class Env>
alarm<Env>::alarm(Env& env, std::function<time_point(time_point)> sweep)
    : state_(std::make_shared<state>(env, std::move(sweep))) {}

template <class Env>
void alarm<Env>::at(time_point when) {
  if (state_->running.is_closed() || when >= state_->due) return;
  state_->due = when;
  if (!state_->running.empty()) {
    state_->timer.cancel();
  } else {
    asio::co_spawn(state_->env.get_executor(), run(running_mark(state_)), rethrow());
  }
}

template <class Env>
awaitable<void> alarm<Env>::join() {
  const std::shared_ptr<state> joined = state_;
  if (!joined->running.empty()) co_await joined->running.join();
}

template <class Env>
awaitable<void> alarm<Env>::run(running_mark mark) {
  state* const self = mark.of.get();
  bool inside_at = true;  // co_spawn may run a coroutine inline until it suspends
  while (!self->running.is_closed() && self->due != never) {
    const time_point now = self->env.now();
    if (now < self->due) {
      self->timer.expires_at(self->due);
      (void)co_await self->timer.wait();
      inside_at = false;
      continue;
    }
    if (std::exchange(inside_at, false)) {
      co_await asio::post(self->env.get_executor(), use_awaitable);
      continue;
    }
    self->due = never;
    const time_point next = self->sweep(now);
    if (next < self->due) self->due = next;
  }
}

}  // namespace lockstep::detail
