// The function bodies of lockstep/async/close_once.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/base/detail/linkage.hpp"

namespace lockstep {

LOCKSTEP_DECL awaitable<void> close_once::run(awaitable<void> steps) {
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  first_failure failure;
  if (!std::exchange(has_begun_, true)) {
    co_await failure.of(std::move(steps));
    has_ended_ = true;
    ended_.notify_all();
  } else if (!has_ended_) {
    (void)co_await ended_.wait_uncancellable();  // the object may be gone after this
  }
  co_await this_coro::throw_if_cancelled(throws);
  failure.rethrow();
}

}  // namespace lockstep
