// Stops a compilation without C++20 at one clear line, instead of thousands about <span> and concepts.
//
// Headers that include no other lockstep header include this one first. The library needs g++ 12 or clang 14 or newer,
// and -std=c++20. CMake's target lockstep::lockstep and Conan set that flag; pkg-config does not.
#pragma once

#include "lockstep/version.hpp"

#if __cplusplus <= 201703L
#error "lockstep needs C++20: compile with -std=c++20"
// A missing header is fatal, so no further errors follow.
#include <the error above>
#endif
