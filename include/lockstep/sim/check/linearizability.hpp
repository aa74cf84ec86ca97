// check_linearizable: searches for an order of the operations that explains every response and respects real time.
// Pure.
#pragma once

#include "lockstep/sim/check/kv_history.hpp"

#include <algorithm>
#include <array>
#include <cstddef>
#include <limits>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim::check {

enum class linearizability { ok, violated, gave_up };

/// The budget after which check_linearizable() gives up on a key.
struct linearizability_options {
  std::uint64_t max_steps_per_key = 1'000'000;  ///< operations that the search may place; memory grows with them
};

/// The verdict of check_linearizable(). A search that gave up proves nothing.
struct linearizability_result {
  linearizability verdict = linearizability::ok;
  std::string message;      ///< violated: a sentence and a table; gave_up: a sentence
  std::uint64_t steps = 0;  ///< search steps, not counting the minimization of a counterexample

  /// The message of a violation. Empty if the history is linearizable or the search gave up.
  [[nodiscard]] violation broken() const {
    return verdict == linearizability::violated ? violation(message) : std::nullopt;
  }
};

/// Checks the whole history. A violation names the shortest prefix of a key's history that is not linearizable, and the
/// operations in it that conflict. A violation on any key takes precedence over `gave_up`.
///
/// An operation takes effect at one moment between its invocation and its return (Herlihy and Wing, "Linearizability",
/// 1990); at equal times both orders are allowed. Keys are independent and are checked one by one. The search can take
/// exponential time, so it has a budget. check_commit_order() (commit_order.hpp) is linear but needs the commit order.
linearizability_result check_linearizable(const kv_history& history, const linearizability_options& options = {});

}  // namespace lockstep::sim::check

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/check/detail/linearizability_impl.hpp"
#endif
