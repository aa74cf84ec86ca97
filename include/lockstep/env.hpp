// The environment interface and the real environment.
#pragma once

#include "lockstep/env/env.hpp"
#include "lockstep/env/env_threads.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/env/sleep.hpp"
#include "lockstep/env/timed_waits.hpp"
