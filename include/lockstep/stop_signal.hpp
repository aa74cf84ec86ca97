// stop_signal: shuts a server down gracefully on SIGINT or SIGTERM.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/task_group.hpp"

#include <unistd.h>
#include LOCKSTEP_ASIO(asio/signal_set.hpp)

#include <csignal>
#include <functional>
#include <memory>
#include <utility>

namespace lockstep {

/// Shuts a server down gracefully on SIGINT or SIGTERM.
///
/// @code
/// awaitable<void> work(real::env& env, stop_signal& signal) {
///   server server(env, address("0.0.0.0:7879"), options);
///   co_await signal.serve(server);  // the signal calls server.close(), which finishes pending requests
/// }
/// int main() { return lockstep::run(work); }
/// @endcode
///
/// The signal cancels nothing: the program's work before and after serving runs to completion.
///
/// Catches the first SIGINT or SIGTERM after its construction, so an early signal stops the program as cleanly as a
/// late one. A second signal exits at once with code 130, even if the executor is stuck. The destructor restores the
/// default actions.
/// Waiting for the first signal counts as outstanding work of the executor. A process may have one at a time.
/// Thread safety: none; everything on the executor.
class stop_signal {
 public:
  /// Catches the signals from now on. lockstep::run() makes one for a coroutine that takes it.
  explicit stop_signal(const asio::any_io_executor& executor);
  stop_signal(const stop_signal&) = delete;
  stop_signal& operator=(const stop_signal&) = delete;
  ~stop_signal();

  /// Is called with the signal before anything is closed, for logging. Must not throw.
  std::function<void(int signal_number)> on_signal;

  /// Acts as if the signal had arrived. Only the first call has an effect.
  void stop();
  /// Whether the signal came, or stop() was called.
  [[nodiscard]] bool has_come() const noexcept { return has_come_; }

  /// Runs `serving` to completion; the signal calls `close` to end it. Does nothing if the signal has already arrived.
  /// After both have ended, rethrows the exception of `serving`, or else that of `close`.
  /// Cancellation: cancels `serving`, and still waits for a `close` that has begun.
  awaitable<void> run_until(awaitable<void> serving, std::function<awaitable<void>()> close);

  /// Like run_until(), for a block with run() and close(), such as a server, an uplink or a node.
  template <class Block>
  awaitable<void> serve(Block& block) {
    const std::function<awaitable<void>()> close = [&block] { return block.close(); };
    co_await run_until(block.run(), close);
  }

 private:
  static void exit_now(int /*signal_number*/) { ::_exit(130); }

  struct waiting;

  task_group closing_;
  const std::function<awaitable<void>()>* close_ = nullptr;  // set during run_until()
  bool has_come_ = false;
  std::shared_ptr<waiting> waiting_;
};

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/stop_signal_impl.hpp"
#endif
