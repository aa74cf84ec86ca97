// A part of lockstep/sim/compiled.hpp: Raft, with the service layer.
#pragma once

#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/raft.hpp"
#include "lockstep/sim.hpp"
#include "lockstep/sim/compiled/service.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_RAFT(template, sim::env);

}  // namespace lockstep
