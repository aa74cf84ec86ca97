// sim::compute: spends simulated processor time.
#pragma once

#include "lockstep/sim/detail/run_scope.hpp"
#include "lockstep/sim/world.hpp"

#include <algorithm>

namespace lockstep::sim {

/// Stands for a computation or a blocking call that takes `time`. The calling node's clocks advance, its other handlers
/// wait, and the bytes that it writes next leave afterwards. It needs no environment, so a state machine may call it.
/// Outside of a simulated program it does nothing.
inline void compute(duration time) noexcept {
  const world* const in = detail::running_world;
  detail::event_owner* const caller = in ? in->current() : nullptr;
  if (!caller || time <= duration(0)) return;
  caller->computes_until = std::max<std::int64_t>(caller->computes_until, in->elapsed().count()) + time.count();
}

}  // namespace lockstep::sim
