// The library is compiled for one environment: the CMake target prkdb_library for real::env, and prkdb_simulated for
// the simulator's. A program that uses prkdb::env can be linked with either.
#pragma once

#include "kit/environment.hpp"

namespace lockstep::prkdb {

using examples::env, examples::is_encrypted, lockstep::sleep_for;

}  // namespace lockstep::prkdb
