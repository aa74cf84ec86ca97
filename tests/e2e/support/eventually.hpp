// Waits for a state that a program does not announce, such as its health after a restart.
#pragma once

#include "process.hpp"

#include <chrono>
#include <functional>
#include <thread>

namespace lockstep::e2e {

/// Polls `condition` until it holds. @return false if the deadline passed first.
[[nodiscard]] inline bool eventually(const std::function<bool()>& condition,
                                     std::chrono::milliseconds deadline = default_deadline) {
  for (const auto until = std::chrono::steady_clock::now() + deadline; !condition();) {
    if (std::chrono::steady_clock::now() > until) return false;
    std::this_thread::sleep_for(10ms);
  }
  return true;
}

}  // namespace lockstep::e2e
