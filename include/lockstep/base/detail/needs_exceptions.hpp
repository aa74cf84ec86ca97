// Stops a compilation without exceptions at one clear line. It must precede the first `throw`.
#pragma once

#include "lockstep/base/language.hpp"

#ifndef __cpp_exceptions
#error "lockstep needs exceptions: compile this file without -fno-exceptions"
#include <the error above>
#endif
