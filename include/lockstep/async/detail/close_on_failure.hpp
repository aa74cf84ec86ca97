// close_on_failure: for an operation that has opened something that must be closed, such as a log.
//
//   co_await close_on_failure(replay(log), log.close());
//
// A plain `co_await log.close()` after a failure is not enough: in a cancelled coroutine it throws, and closes nothing.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/async/first_failure.hpp"

#include <exception>
#include <memory>
#include <utility>

namespace lockstep::detail {

/// Runs `steps`. If they throw or the caller is cancelled meanwhile, it runs `closing`, and throws their exception or
/// operation_aborted. Otherwise `closing` never starts.
/// @pre the caller has not suspended since it opened the object. An open() that returns was not cancelled.
inline awaitable<void> close_on_failure(awaitable<void> steps, awaitable<void> closing) {
  std::exception_ptr failure;
  try {
    co_await std::move(steps);
    co_await cancellation_point();
    co_return;
  } catch (...) {
    failure = std::current_exception();
  }
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  first_failure ignored;  // the first failure is the better report
  co_await ignored.of(std::move(closing));
  co_await this_coro::throw_if_cancelled(throws);
  std::rethrow_exception(failure);
}

/// A `closing` for an object that the steps themselves open.
template <class Closable>
awaitable<void> close_if_opened(const std::unique_ptr<Closable>& object) {
  if (object) co_await object->close();
}

}  // namespace lockstep::detail
