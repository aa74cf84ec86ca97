// Runs one coroutine as a program. SIGINT and SIGTERM end it in order, and are logged.
//
//   run_to_end([&](real::env& env, stop_signal& signal) { return serve(env, signal, options); });
#pragma once

#include <functional>

#include <spdlog/spdlog.h>
#include <lockstep/run.hpp>

#include "kit/encryption.hpp"

namespace lockstep::examples {

using lockstep::stop_signal;

/// lockstep::run_or_throw(), with a line in the log when the signal comes.
inline void run_to_end(const std::function<awaitable<void>(real::env&, stop_signal&)>& work) {
  lockstep::run_or_throw(network_options(), [&work](real::env& env, stop_signal& signal) {
    signal.on_signal = [](int number) { spdlog::info("stopping on signal {}; once more to stop at once", number); };
    return work(env, signal);
  });
}

}  // namespace lockstep::examples
