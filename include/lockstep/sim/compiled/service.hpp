// A part of lockstep/sim/compiled/raft.hpp: the service layer, without an engine.
#pragma once

#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/service/basic_service.hpp"
#include "lockstep/sim.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_SERVICE(template, sim::env);

}  // namespace lockstep
