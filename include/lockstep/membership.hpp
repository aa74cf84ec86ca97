// Membership: nodes join a cluster through seed addresses, and leave it.
#pragma once

#include "lockstep/election/elector.hpp"
#include "lockstep/membership/codec.hpp"
#include "lockstep/membership/core.hpp"
#include "lockstep/membership/node.hpp"
