// run_on: awaits a coroutine that runs on another executor, which may belong to another thread.
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include <utility>

namespace lockstep {

/// Runs `work` on `executor`, and resumes the caller on its own executor with the result or the exception.
/// Cancellation: not honoured, because a cancellation signal must not cross threads. If the caller is already
/// cancelled, `work` does not start.
template <class T>
awaitable<T> run_on(const asio::any_io_executor& executor, awaitable<T> work) {
  return asio::co_spawn(executor, std::move(work),
                        asio::bind_cancellation_slot(asio::cancellation_slot(), use_awaitable));
}

}  // namespace lockstep
