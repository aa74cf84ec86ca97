// The deterministic simulator. A program built from the blocks runs in it unchanged, under faults drawn from one seed.
// It is meant for tests and is not part of lockstep.hpp. The manual is docs/simulation.md.
#pragma once

#include "lockstep/env/sleep.hpp"
#include "lockstep/mutant.hpp"
#include "lockstep/sim/check/commit_order.hpp"
#include "lockstep/sim/check/convergence.hpp"
#include "lockstep/sim/check/durability.hpp"
#include "lockstep/sim/check/kv_history.hpp"
#include "lockstep/sim/check/linearizability.hpp"
#include "lockstep/sim/check/prefix.hpp"
#include "lockstep/sim/check/read_your_writes.hpp"
#include "lockstep/sim/check/total_order.hpp"
#include "lockstep/sim/compute.hpp"
#include "lockstep/sim/durable_view.hpp"
#include "lockstep/sim/explore.hpp"
#include "lockstep/sim/trace.hpp"

#ifdef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/extern_blocks.hpp"
#endif
