// cancellation_point: for an operation that consumes something after a wait.
//
// A wait that is woken and then cancelled completes normally, but Asio's `||` has already chosen its other branch, and
// discards this one's result.
#pragma once

#include "lockstep/async/asio_compat.hpp"

namespace lockstep::detail {

/// Never suspends. Asio throws operation_aborted when a cancelled coroutine awaits it.
inline awaitable<void> cancellation_point() { co_return; }

/// Suspends first. Asio delays the completion of a branch of `||` that never does, so the other one could still win.
inline awaitable<void> yield_to_cancellation() {
  const asio::any_io_executor executor = co_await this_coro::executor;
  co_await asio::post(executor, use_awaitable);
  co_await cancellation_point();
}

}  // namespace lockstep::detail
