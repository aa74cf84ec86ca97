// The library is compiled for one environment: the CMake target prkdb_library for real::env, and prkdb_simulated for
// the simulator's. A program that uses prkdb::env can be linked with either.
#pragma once

#include <lockstep/env/real.hpp>
#include <lockstep/env/sleep.hpp>
#ifdef PRKDB_SIMULATED
#include <lockstep/sim.hpp>
#endif

namespace lockstep::prkdb {

#ifdef PRKDB_SIMULATED
using env = sim::env;
inline bool is_encrypted(const env& /*in*/) { return false; }
#else
using env = real::env;
inline bool is_encrypted(const env& in) { return in.encrypted_by() != nullptr; }
#endif

using lockstep::sleep_for;

}  // namespace lockstep::prkdb
