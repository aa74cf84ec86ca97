// A part of lockstep/sim/compiled.hpp: Raft, election, membership and sequencer.
#pragma once

#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/raft.hpp"
#include "lockstep/sequencer/member.hpp"
#include "lockstep/sim.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_RAFT(template, sim::env);
LOCKSTEP_DETAIL_SEQUENCER(template, sim::env);

}  // namespace lockstep
