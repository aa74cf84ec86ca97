// close_once: lets several coroutines call an object's close() at the same time.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/wait_list.hpp"

#include <utility>

namespace lockstep {

/// Lets several coroutines call an object's close() at the same time.
///
/// @code
/// awaitable<void> store::close() { return closing_.run(close_parts()); }
/// @endcode
///
/// The first call does the work. Later calls wait for it and never touch the object afterwards, so the object may be
/// destroyed as soon as any one call returns.
///
/// Thread safety: none; use it on its executor only.
class close_once {
 public:
  /// Later callers of run() wait on `executor`.
  explicit close_once(asio::any_io_executor executor) : ended_(std::move(executor)) {}

  /// Whether the first run() has started. It stays true after the steps have ended.
  [[nodiscard]] bool has_begun() const noexcept { return has_begun_; }

  /// The first call runs `steps`, and throws what they throw. Later calls drop theirs without starting them.
  /// Cancellation: reaches the waits in `steps`, but `co_await` does not throw there. Later calls ignore it.
  awaitable<void> run(awaitable<void> steps);

 private:
  bool has_begun_ = false;
  bool has_ended_ = false;
  wait_list ended_;
};

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/async/detail/close_once_impl.hpp"
#endif
