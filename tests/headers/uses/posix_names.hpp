// Public names can be used beside POSIX's, and after `using namespace lockstep`.
#pragma once

#include <lockstep.hpp>

#include <unistd.h>

using namespace lockstep;

void use(uplink&, server&, channel&, const address&, const position&, cursor&);
static_assert(std::is_same_v<lockstep::link, uplink>);
