// A part of lockstep/sim/compiled.hpp: Raft, election, membership and sequencer.
#pragma once

#include "lockstep/sim/compiled/raft.hpp"
#include "lockstep/sim/compiled/sequencer.hpp"
