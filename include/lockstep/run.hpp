// run: a program that is one coroutine.
//
// @code
//   awaitable<void> work(real::env& env) { … }
//   int main() { return lockstep::run(work); }
// @endcode
//
// SIGINT and SIGTERM cancel the coroutine, which ends what it has begun; another signal ends the process at once. What
// the coroutine throws is printed on standard error as one line, and the exit code is 1.
//
// run(options, work) gives the environment options, such as what encrypts its connections (lockstep/tls.hpp).
//
// run(argc, argv, work) also passes on the command line:
//
// @code
//   int main(int argc, char** argv) {
//     return run(argc, argv, [](real::env& env, const program_arguments& given) { return work(env, given); });
//   }
// @endcode
//
// If one of the program's files includes lockstep/tls.hpp, --tls-cert, --tls-key and --tls-ca encrypt its connections;
// `given` is without them. Their defaults are the environment's LOCKSTEP_TLS_CERT, LOCKSTEP_TLS_KEY and
// LOCKSTEP_TLS_CA. Any other program refuses them: it would not encrypt.
//
// A server that closes its blocks in order takes the signal itself, see lockstep/stop_signal.hpp:
//
// @code
//   awaitable<void> work(real::env& env, stop_signal& signal) { … co_await signal.serve(server); … }
// @endcode
#pragma once

#include "lockstep/core/asio_compat.hpp"
#include "lockstep/core/program_arguments.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/stop_signal.hpp"

#include <asio/io_context.hpp>
#include <asio/signal_set.hpp>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#ifdef __GLIBC__
#include <cerrno>
#endif

namespace lockstep {

namespace detail {

inline std::string program_name() {
#ifdef __GLIBC__
  return program_invocation_short_name;
#else
  return "error";
#endif
}

/// Without what a terminal would obey: some of an error's text may come from a peer.
inline std::string as_one_line(std::string_view text) {
  std::string line;
  for (const char each : text) {
    const bool is_control = static_cast<unsigned char>(each) < 0x20 || each == 0x7f;
    line += is_control ? ' ' : each;
  }
  return line;
}

/// @return the exit code.
inline int report_end(const std::exception_ptr& failure, bool was_stopped) {
  if (!failure) return 0;
  std::string text = "unknown exception";
  try {
    std::rethrow_exception(failure);
  } catch (const std::system_error& error) {
    if (was_stopped && is_cancelled(error.code())) return 0;
    text = error.what();
  } catch (const std::exception& error) {
    text = error.what();
  } catch (...) {
    // said above
  }
  std::fprintf(stderr, "%s: %s\n", program_name().c_str(), as_one_line(text).c_str());
  return 1;
}

/// Takes the TLS flags out of `arguments`. @throws invalid_argument, system_error: they cannot be used.
inline real::env_options take_options(std::vector<std::string>& arguments) {
  real::env_options made;
  if (real::detail::take_encryption != nullptr) {
    made.encryption = real::detail::take_encryption(arguments);
    return made;
  }
  const auto flag = std::find_if(arguments.begin(), arguments.end(),
                                 [](const std::string& each) { return each.starts_with("--tls-"); });
  const char* const variable = std::getenv("LOCKSTEP_TLS_CERT");
  const bool is_set = variable != nullptr && *variable != 0;
  if (flag != arguments.end() || is_set) {
    throw std::invalid_argument((flag != arguments.end() ? *flag : "LOCKSTEP_TLS_CERT") +
                                ": this program cannot encrypt; include lockstep/tls.hpp in one of its files");
  }
  return made;
}

}  // namespace detail

/// Runs `work(env)`, an awaitable<void>, to its end on an io_context of its own. What still waits there then is
/// dropped.
/// @return 0; 1 when it threw.
template <std::invocable<real::env&> Work>
int run(real::env_options options, Work&& work) {
  asio::io_context io(1);
  real::env env(io.get_executor(), std::move(options));
  asio::cancellation_signal stop;
  asio::signal_set signals(io, SIGINT, SIGTERM);
  bool was_stopped = false;
  signals.async_wait([&](const std::error_code& error, int) {
    if (error) return;
    was_stopped = true;
    signals.clear();  // from now on they do what they do without a handler
    stop.emit(asio::cancellation_type::terminal);
  });
  std::exception_ptr failure;
  const auto end = [&](std::exception_ptr ended) {
    failure = ended;
    io.stop();
  };
  try {
    asio::co_spawn(io, std::forward<Work>(work)(env), asio::bind_cancellation_slot(stop.slot(), end));
  } catch (...) {  // before its first coroutine, as for a bad argument
    end(std::current_exception());
  }
  io.run();
  return detail::report_end(failure, was_stopped);
}

template <std::invocable<real::env&> Work>
int run(Work&& work) {
  return run(real::env_options(), std::forward<Work>(work));
}

/// For a program that reports its errors itself: runs `work(env, signal)` to its end on an io_context of its own; or
/// `work(env)`, which SIGINT and SIGTERM end as they end any program. What still waits there then is dropped.
/// @throws what `work` throws.
template <class Work>
void run_or_throw(real::env_options options, Work&& work) {
  asio::io_context io(1);
  real::env env(io.get_executor(), std::move(options));
  std::exception_ptr failure;
  const auto end = [&](std::exception_ptr ended) {
    failure = ended;
    io.stop();
  };
  if constexpr (std::invocable<Work, real::env&, stop_signal&>) {
    stop_signal signal(io.get_executor());
    asio::co_spawn(io, std::forward<Work>(work)(env, signal), end);
    io.run();
  } else {
    asio::co_spawn(io, std::forward<Work>(work)(env), end);
    io.run();
  }
  if (failure) std::rethrow_exception(failure);
}
template <class Work>
void run_or_throw(Work&& work) {
  run_or_throw(real::env_options(), std::forward<Work>(work));
}

/// As run(work) above, for `work(env, signal)`: nothing is cancelled.
template <std::invocable<real::env&, stop_signal&> Work>
int run(real::env_options options, Work&& work) {
  std::exception_ptr failure;
  try {
    run_or_throw(std::move(options), std::forward<Work>(work));
  } catch (...) {
    failure = std::current_exception();
  }
  return detail::report_end(failure, false);
}
template <std::invocable<real::env&, stop_signal&> Work>
int run(Work&& work) {
  return run(real::env_options(), std::forward<Work>(work));
}

/// Runs `work(env, given)`, or `work(env, signal, given)`, as the others do. See the top of this file.
template <class Work>
int run(int argc, const char* const* argv, Work&& work) {
  program_arguments given(argv + std::min(argc, 1), argv + argc);
  real::env_options options;
  try {
    options = detail::take_options(given);
  } catch (...) {
    return detail::report_end(std::current_exception(), false);
  }
  if constexpr (std::invocable<Work, real::env&, program_arguments&>) {
    return run(std::move(options), [&](real::env& env) { return work(env, given); });
  } else {
    return run(std::move(options), [&](real::env& env, stop_signal& signal) { return work(env, signal, given); });
  }
}

}  // namespace lockstep
