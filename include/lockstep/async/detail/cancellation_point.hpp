// cancellation_point: for an operation that consumes something after a wait.
//
// A wait that is woken and then cancelled completes normally, but Asio's `||` has already chosen its other branch, and
// discards this one's result.
#pragma once

#include "lockstep/async/asio_compat.hpp"

namespace lockstep::detail {

/// Never suspends. Asio throws operation_aborted when a cancelled coroutine awaits it.
inline awaitable<void> cancellation_point() { co_return; }

}  // namespace lockstep::detail
