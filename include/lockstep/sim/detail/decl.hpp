// LOCKSTEP_SIM_DECL marks the definitions that sim/compiled.hpp can compile once for a whole program.
#pragma once

#ifdef LOCKSTEP_SEPARATE_SIMULATOR
#define LOCKSTEP_SIM_DECL
#else
#define LOCKSTEP_SIM_DECL inline
#endif
