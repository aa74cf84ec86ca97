// Catch-up: followers that keep their logs equal to a source's.
#pragma once

#include "lockstep/catchup/core.hpp"
#include "lockstep/catchup/follower.hpp"
#include "lockstep/catchup/mend.hpp"
#include "lockstep/catchup/mirror.hpp"
#include "lockstep/catchup/source.hpp"
#include "lockstep/log/scrubber.hpp"
#include "lockstep/rpc/serve.hpp"
