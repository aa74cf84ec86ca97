// The library is compiled for one environment: the CMake target prkdb_library for real::env, and prkdb_simulated for
// the simulator's. A program that uses prkdb::env can be linked with either.
#pragma once

#include <lockstep/env/real.hpp>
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

/// Cancellation: throws operation_aborted.
inline awaitable<void> sleep_for(env& in, duration time) {
  env::timer timer(in);
  timer.expires_at(saturating_add(in.now(), time));
  const std::error_code cancelled = co_await timer.wait();
  if (cancelled) throw std::system_error(cancelled);
}

}  // namespace lockstep::prkdb
