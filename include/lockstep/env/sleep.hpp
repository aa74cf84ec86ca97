// sleep_for: waits on an environment's clock, so that the same code runs in the simulator.
#pragma once

#include "lockstep/env/env.hpp"

namespace lockstep {

/// Completes after `time`, and suspends also if that is not positive. duration::max() waits until it is cancelled.
/// Cancellation: throws operation_aborted.
template <environment Env>
awaitable<void> sleep_for(Env& env, duration time) {
  typename Env::timer timer(env);
  timer.expires_at(saturating_add(env.now(), time));
  const error_code cancelled = co_await timer.wait();
  if (cancelled) throw system_error(cancelled);
}

}  // namespace lockstep
