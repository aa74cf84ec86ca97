// The function bodies of lockstep/run.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/detail/spawn.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/os/process.hpp"
#include "lockstep/run.hpp"

#include <optional>

namespace lockstep::detail {

/// Replaces control characters, which a terminal would interpret. A part of an error's text may come from a peer.
inline std::string as_one_line(std::string_view text) {
  std::string line;
  for (const char each : text) {
    const bool is_control = static_cast<unsigned char>(each) < 0x20 || each == 0x7f;
    line += is_control ? ' ' : each;
  }
  return line;
}

LOCKSTEP_DECL int report_end(const std::exception_ptr& failure, cancellation_is cancellation) {
  if (!failure) return 0;
  std::string text = "unknown exception";
  try {
    std::rethrow_exception(failure);
  } catch (const system_error& error) {
    if (cancellation == cancellation_is::expected && is_cancelled(error.code())) return 0;
    text = error.what();
  } catch (const std::exception& error) {
    text = error.what();
  } catch (...) {
    // keeps the default text
  }
  std::fprintf(stderr, "%s: %s\n", os::program_name(), as_one_line(text).c_str());
  return 1;
}

LOCKSTEP_DECL real::env_options take_options(std::vector<std::string>& arguments) {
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

// The io_context and the environment of one run().
struct event_loop {
  explicit event_loop(real::env_options options) : env(io.get_executor(), std::move(options)) {}

  // Runs until `work` ends, and returns its exception, if any.
  std::exception_ptr run(awaitable<void> work, asio::cancellation_slot stop = {}) {
    std::exception_ptr failure;
    const auto end = [&](std::exception_ptr ended) {
      failure = ended;
      io.stop();
    };
    spawn_cancellable(io.get_executor(), std::move(work), stop, end);
    io.run();
    return failure;
  }

  asio::io_context io{1};
  real::env env;
};

LOCKSTEP_DECL int run_cancellable(real::env_options options, const plain_work& work) {
  event_loop loop(std::move(options));
  asio::cancellation_signal stop;
  asio::signal_set interrupts(loop.io, SIGINT, SIGTERM);
  cancellation_is cancellation = cancellation_is::failure;
  interrupts.async_wait([&](const error_code& error, int) {
    if (error) return;
    cancellation = cancellation_is::expected;
    interrupts.clear();  // restores the default actions
    emit_cancellation(stop);
  });
  std::optional<awaitable<void>> task;
  try {
    task.emplace(work(loop.env));
  } catch (...) {  // thrown before the first coroutine, for example for a bad argument
    return report_end(std::current_exception(), cancellation);
  }
  const std::exception_ptr failure = loop.run(std::move(*task), stop.slot());
  return report_end(failure, cancellation);
}

LOCKSTEP_DECL void run_plain(real::env_options options, const plain_work& work) {
  event_loop loop(std::move(options));
  if (const std::exception_ptr failure = loop.run(work(loop.env))) std::rethrow_exception(failure);
}

LOCKSTEP_DECL void run_stoppable(real::env_options options, const stoppable_work& work) {
  event_loop loop(std::move(options));
  stop_signal signal(loop.io.get_executor());
  if (const std::exception_ptr failure = loop.run(work(loop.env, signal))) std::rethrow_exception(failure);
}

}  // namespace lockstep::detail
