// first_failure: runs every step, even if some fail, and keeps the first exception.
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include <exception>
#include <utility>

namespace lockstep {

/// Runs every step of a shutdown, even if some fail, and keeps the first exception.
///
/// @code
/// first_failure failure;
/// co_await failure.of(server.close());
/// co_await failure.of(store.close());
/// failure.rethrow();
/// @endcode
class first_failure {
 public:
  /// Runs `step` and catches its exception, if any.
  awaitable<void> of(awaitable<void> step);

  /// Whether any step so far has thrown.
  [[nodiscard]] bool has_failed() const noexcept { return kept_ != nullptr; }

  /// Rethrows the exception of the first step that failed. Does nothing if all steps succeeded.
  void rethrow() const {
    if (kept_) std::rethrow_exception(kept_);
  }

  /// As rethrow(), but returns a system_error with the code `expected`. Returns null if all steps succeeded.
  [[nodiscard]] std::exception_ptr rethrow_unless(const error_code& expected) const {
    try {
      rethrow();
    } catch (const system_error& error) {
      if (error.code() != expected) throw;
    }
    return kept_;
  }

 private:
  std::exception_ptr kept_;
};

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/async/detail/first_failure_impl.hpp"
#endif
