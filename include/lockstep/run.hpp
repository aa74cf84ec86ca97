// run: runs one coroutine as the whole program.
//
// @code
//   awaitable<void> work(real::env& env) { … }
//   int main() { return lockstep::run(work); }
// @endcode
//
// SIGINT and SIGTERM cancel the coroutine, so that it can clean up. A second signal ends the process at once. If the
// coroutine throws, run() prints the exception as one line on standard error and returns 1.
//
// run(options, work) passes options to the environment, such as its encryption (lockstep/tls.hpp).
//
// run(argc, argv, work) also passes on the command line.
//
// A server that shuts down gracefully handles the signal itself; see lockstep/stop_signal.hpp:
//
// @code
//   awaitable<void> work(real::env& env, stop_signal& signal) { … co_await signal.serve(server); … }
// @endcode
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/program_arguments.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/stop_signal.hpp"

#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/signal_set.hpp)

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <functional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep {

namespace detail {

using plain_work = std::function<awaitable<void>(real::env&)>;
using stoppable_work = std::function<awaitable<void>(real::env&, stop_signal&)>;
enum class cancellation_is { failure, expected };

// The bodies of the templates below, which are compiled once for all types of work.
int run_cancellable(real::env_options options, const plain_work& work);
void run_plain(real::env_options options, const plain_work& work);
void run_stoppable(real::env_options options, const stoppable_work& work);

/// Prints `failure`, if there is one. @return the exit code.
int report_end(const std::exception_ptr& failure, cancellation_is cancellation);

/// Removes the TLS flags from `arguments`. @throws invalid_argument, system_error if they cannot be used.
real::env_options take_options(std::vector<std::string>& arguments);

}  // namespace detail

/// Runs `work(env)`, an `awaitable<void>`, to completion on a new io_context, and drops any operations still pending.
/// @return 0, or 1 if it threw.
template <std::invocable<real::env&> Work>
int run(real::env_options options, Work&& work) {
  return detail::run_cancellable(std::move(options), [&](real::env& env) { return std::forward<Work>(work)(env); });
}

/// Runs `work(env)` with the default options. SIGINT and SIGTERM cancel it. @return 0, or 1 if it threw.
template <std::invocable<real::env&> Work>
int run(Work&& work) {
  return run(real::env_options(), std::forward<Work>(work));
}

/// Like run(), but passes on the exception of `work`, for a program that reports its own errors.
/// Accepts `work(env, signal)` or `work(env)`. With the latter, SIGINT and SIGTERM keep their default actions.
template <class Work>
void run_or_throw(real::env_options options, Work&& work) {
  if constexpr (std::invocable<Work, real::env&, stop_signal&>) {
    detail::run_stoppable(std::move(options),
                          [&](real::env& env, stop_signal& signal) { return std::forward<Work>(work)(env, signal); });
  } else {
    detail::run_plain(std::move(options), [&](real::env& env) { return std::forward<Work>(work)(env); });
  }
}
/// Like the other run_or_throw(), with the default options.
template <class Work>
void run_or_throw(Work&& work) {
  run_or_throw(real::env_options(), std::forward<Work>(work));
}

/// Like run() above, for `work(env, signal)`. A signal cancels nothing; it goes to the stop_signal.
template <std::invocable<real::env&, stop_signal&> Work>
int run(real::env_options options, Work&& work) {
  std::exception_ptr failure;
  try {
    run_or_throw(std::move(options), std::forward<Work>(work));
  } catch (...) {
    failure = std::current_exception();
  }
  return detail::report_end(failure, detail::cancellation_is::failure);
}
/// Runs `work(env, signal)` with the default options.
template <std::invocable<real::env&, stop_signal&> Work>
int run(Work&& work) {
  return run(real::env_options(), std::forward<Work>(work));
}

/// Like the other overloads, for `work(env, given)` or `work(env, signal, given)`.
///
/// @code
/// int main(int argc, char** argv) {
///   return run(argc, argv, [](real::env& env, const program_arguments& given) { return work(env, given); });
/// }
/// @endcode
///
/// If any of the program's files includes lockstep/tls.hpp, the flags `--tls-cert`, `--tls-key` and `--tls-ca` encrypt
/// its connections and are removed from `given`. They default to the variables LOCKSTEP_TLS_CERT, LOCKSTEP_TLS_KEY and
/// LOCKSTEP_TLS_CA. Other programs reject the flags, because they cannot encrypt.
template <class Work>
int run(int argc, const char* const* argv, Work&& work) {
  program_arguments given(argv + std::min(argc, 1), argv + argc);
  real::env_options options;
  try {
    options = detail::take_options(given);
  } catch (...) {
    return detail::report_end(std::current_exception(), detail::cancellation_is::failure);
  }
  if constexpr (std::invocable<Work, real::env&, program_arguments&>) {
    return run(std::move(options), [&](real::env& env) { return work(env, given); });
  } else {
    return run(std::move(options), [&](real::env& env, stop_signal& signal) { return work(env, signal, given); });
  }
}

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/run_impl.hpp"
#endif
