// Time as the pure cores see it: a number that the driver passes in.
#pragma once

#include "lockstep/base/language.hpp"

#include <chrono>

namespace lockstep {

/// Monotonic time since any fixed moment. Only differences mean something.
using instant = std::chrono::nanoseconds;

}  // namespace lockstep
