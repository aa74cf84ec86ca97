// Membership: nodes join a cluster through seed addresses, and leave it.
#pragma once

#include "lockstep/membership/codec.hpp"
#include "lockstep/membership/core.hpp"
#include "lockstep/membership/node.hpp"

// Not needed here, but programs may rely on getting them.
#include "lockstep/log/directory.hpp"
#include "lockstep/raft/hard_state_file.hpp"
