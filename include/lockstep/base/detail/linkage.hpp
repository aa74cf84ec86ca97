// LOCKSTEP_DECL marks the definition of a large function that is not a template, as ASIO_DECL does in Asio.
//
// Such definitions are in `detail/NAME_impl.hpp`. By default the public header includes that file, and they are inline.
// With LOCKSTEP_SEPARATE_COMPILATION only lockstep/compiled.hpp includes it, so a program compiles them once.
//
// A coroutine marked with it uses named function objects: for a lambda in its frame, g++ warns (-Wsubobject-linkage).
#pragma once

#ifdef LOCKSTEP_SEPARATE_COMPILATION
#define LOCKSTEP_DECL
#else
#define LOCKSTEP_DECL inline
#endif
