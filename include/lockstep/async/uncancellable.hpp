// uncancellable: protects work that must not stop halfway, such as a change of several files.
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include <utility>

namespace lockstep {

/// Runs `work` to completion, even if the caller is cancelled meanwhile, and passes on its result or exception.
/// The caller notices its cancellation at its next `co_await`. If it is already cancelled, `work` does not start.
template <class T>
awaitable<T> uncancellable(awaitable<T> work) {
  const asio::any_io_executor executor = co_await this_coro::executor;
  co_return co_await asio::co_spawn(executor, std::move(work),
                                    asio::bind_cancellation_slot(asio::cancellation_slot(), use_awaitable));
}

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template awaitable<void> uncancellable(awaitable<void>);
extern template awaitable<error_code> uncancellable(awaitable<error_code>);
#endif

}  // namespace lockstep
