// A part of lockstep/sim/compiled.hpp: frames, rpc, the log and catch-up.
#pragma once

#include "lockstep/catchup.hpp"
#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/frame.hpp"
#include "lockstep/log.hpp"
#include "lockstep/rpc.hpp"
#include "lockstep/sim/simulation.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_BLOCKS(template, sim::env);

}  // namespace lockstep
