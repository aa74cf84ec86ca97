// The former path of sequencer/node.hpp.
#pragma once

#include "lockstep/sequencer/node.hpp"

// Programs may rely on getting it from here.
#include "lockstep/raft/hard_state_file.hpp"
