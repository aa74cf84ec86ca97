// LOCKSTEP_DECL marks the definition of a large function that is not a template, as ASIO_DECL does in Asio.
//
// Such definitions are in `detail/NAME_impl.hpp`. By default the public header includes that file, and they are inline.
// With LOCKSTEP_SEPARATE_COMPILATION only lockstep/compiled.hpp includes it, so a program compiles them once.
// LOCKSTEP_SEQUENCER_DECL and LOCKSTEP_SEPARATE_SEQUENCER do the same for election, membership and the sequencer.
//
// A function belongs there if it uses containers, even if it is short: g++ instantiates what an inline function uses in
// every file that includes it, whether or not it is called, and also with a precompiled header.
//
// A coroutine marked with it uses named function objects: for a lambda in its frame, g++ warns (-Wsubobject-linkage).
#pragma once

#ifdef LOCKSTEP_SEPARATE_COMPILATION
#define LOCKSTEP_DECL
#else
#define LOCKSTEP_DECL inline
#endif

#ifdef LOCKSTEP_SEPARATE_SEQUENCER
#define LOCKSTEP_SEQUENCER_DECL
#else
#define LOCKSTEP_SEQUENCER_DECL inline
#endif

// Marks a type that is caught or compared at run time. With -fvisibility=hidden, each shared library would have its
// own.
#define LOCKSTEP_VISIBLE __attribute__((visibility("default")))
