// A part of lockstep/compiled.hpp: election, membership and sequencer.
#pragma once

#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/sequencer/member.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_SEQUENCER(template, real::env);

}  // namespace lockstep
