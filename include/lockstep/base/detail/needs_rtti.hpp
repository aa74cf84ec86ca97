// Stops a compilation without RTTI at one clear line. It must precede the first typeid or dynamic_cast.
#pragma once

#include "lockstep/base/language.hpp"

#ifndef __cpp_rtti
#error "lockstep needs RTTI: compile this file without -fno-rtti"
#include <the error above>
#endif
