// A part of lockstep/compiled.hpp: the environment, frames, rpc, the log and catch-up.
#pragma once

#include "lockstep/catchup.hpp"
#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/env/detail/compiled.hpp"
#include "lockstep/frame.hpp"
#include "lockstep/log.hpp"
#include "lockstep/rpc.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_BLOCKS(template, real::env);

}  // namespace lockstep
