// Keeps a Raft node running although it finds its files damaged.
#pragma once

#include "lockstep/raft/node_status.hpp"

#include <algorithm>
#include <functional>
#include <string>

namespace lockstep::raft {

/// Describes `damage` in one line for an operator.
inline std::string warning_of(const refill_begun& damage) {
  return lockstep::detail::without_controls(std::string(damage.what()) +
                                            "; the group refills this node. Check its disk");
}

/// Runs `start`, and runs it again whenever it throws refill_begun, so that the group repairs the damaged node.
///
/// @code
///   const std::function<awaitable<void>()> start = [&] { return open_and_run_my_node(env); };
///   co_await raft::heal(start, log_warning);
/// @endcode
///
/// @param start  makes a state machine in its initial state, opens the node and runs it.
/// @param warn   gets warning_of() each damage.
/// @throws what `start` throws, and the fourth refill_begun: each repair leaves a log behind on a disk that is failing.
inline awaitable<void> heal(std::function<awaitable<void>()> start, std::function<void(const std::string&)> warn) {
  constexpr int most_refills = 3;
  for (int refills = 0;; ++refills) {
    try {
      co_await start();
      co_return;
    } catch (const refill_begun& damage) {
      if (refills == most_refills) throw;
      warn(warning_of(damage));
    }
  }
}

}  // namespace lockstep::raft
