// Whether this build checks invariants.
#pragma once

#include "lockstep/base/language.hpp"

namespace lockstep {

/// Whether blocks check their invariants after every step: in debug builds, and in the simulator's own.
#if defined(LOCKSTEP_MUTANTS) || !defined(NDEBUG)
inline constexpr bool checks_invariants = true;
#else
inline constexpr bool checks_invariants = false;
#endif

}  // namespace lockstep
