// Signals that do not ask the program to stop. lockstep/stop_signal.hpp handles those that do.
#pragma once

#include <csignal>

namespace lockstep::examples {

/// Writing to a peer or a pipe that went away then fails with EPIPE. run_main() calls it.
inline void ignore_broken_pipes() noexcept { std::signal(SIGPIPE, SIG_IGN); }

}  // namespace lockstep::examples
