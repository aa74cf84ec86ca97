// The function bodies of lockstep/async/gate.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/base/detail/linkage.hpp"

namespace lockstep {

LOCKSTEP_DECL awaitable<void> gate::join() {
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  while (!empty()) (void)co_await emptied_.wait_uncancellable();
  co_await this_coro::throw_if_cancelled(throws);
}

LOCKSTEP_DECL awaitable<error_code> gate::wait_until_empty() { return emptied_.wait_until(is_empty{this}); }

}  // namespace lockstep
