// A program of many files names its environment `env`, and is compiled a second time for the simulator, with
// LOCKSTEP_SIMULATED. See docs/simulation.md.
#pragma once

#include <lockstep/env/real.hpp>
#include <lockstep/env/sleep.hpp>
#if defined(LOCKSTEP_SIMULATED) || defined(PRKDB_SIMULATED)
#include <lockstep/sim.hpp>
#endif

namespace lockstep::examples {

#if defined(LOCKSTEP_SIMULATED) || defined(PRKDB_SIMULATED)
using env = sim::env;
inline bool is_encrypted(const env& /*in*/) { return false; }
#else
using env = real::env;
inline bool is_encrypted(const env& in) { return in.encrypted_by() != nullptr; }
#endif

}  // namespace lockstep::examples
