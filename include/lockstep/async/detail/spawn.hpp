// spawn_cancellable: asio::co_spawn() with a cancellation slot, safe with every version of Asio.
//
// In some versions (see asio_compat.hpp), a cancelled coroutine that ends without having suspended never calls its
// completion handler. Instead, operation_aborted is thrown out of io_context::run().
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include <exception>
#include <utility>

namespace lockstep::detail {

/// Replaces asio::bind_cancellation_slot(). With that, Asio 1.24 dispatches each cancellation to the executor, where it
/// may arrive after its signal was destroyed.
template <class Handler>
struct handler_with_slot {
  using cancellation_slot_type = asio::cancellation_slot;
  [[nodiscard]] cancellation_slot_type get_cancellation_slot() const noexcept { return slot; }
  void operator()(std::exception_ptr failure) { handler(std::move(failure)); }

  asio::cancellation_slot slot;
  Handler handler;
};

#ifdef LOCKSTEP_DETAIL_ASIO_LOSES_CANCELLED_SPAWNS

/// Holds a cancellation back until the coroutine has begun. It lives in the caller's cancellation slot.
struct cancellation_relay {
  void operator()(asio::cancellation_type type) {
    if (begun) {
      emit_cancellation(signal, type);
    } else {
      held |= type;
    }
  }

  asio::cancellation_signal signal;
  asio::cancellation_type held = asio::cancellation_type::none;
  bool begun = false;
};

/// Runs `work`, and then keeps Asio's own last `co_await` from throwing.
inline awaitable<void> end_without_throwing_in_asio(awaitable<void> work, cancellation_relay& relay) {
  relay.begun = true;
  if (relay.held != asio::cancellation_type::none) emit_cancellation(relay.signal, relay.held);
  std::exception_ptr failure;
  try {
    co_await std::move(work);
  } catch (...) {
    failure = std::current_exception();
  }
  co_await this_coro::throw_if_cancelled(false);
  if (failure) std::rethrow_exception(failure);
}

#endif

/// Starts `work` on `executor`, and calls `on_end` with its exception, if any. The signal of `stop` must outlive the
/// work, and be emitted on `executor` only.
template <class Executor, class Handler>
void spawn_cancellable(const Executor& executor, awaitable<void> work, asio::cancellation_slot stop, Handler on_end) {
#ifdef LOCKSTEP_DETAIL_ASIO_LOSES_CANCELLED_SPAWNS
  if (stop.is_connected()) {
    auto& relay = stop.emplace<cancellation_relay>();
    asio::co_spawn(executor, end_without_throwing_in_asio(std::move(work), relay),
                   handler_with_slot<Handler>{relay.signal.slot(), std::move(on_end)});
    return;
  }
#endif
  asio::co_spawn(executor, std::move(work), handler_with_slot<Handler>{stop, std::move(on_end)});
}

}  // namespace lockstep::detail
