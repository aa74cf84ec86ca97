// This folder holds all that differs between operating systems; docs/platforms.md gives the reasons.
//
// LOCKSTEP_PORTABLE, defined in every unit of a program, makes Linux take the paths of macOS, so that they can be
// tested. Only what stands under __APPLE__ is then left out. A function that returns -1 has set errno.
#pragma once

#include "lockstep/base/language.hpp"

#if defined(__linux__) && !defined(LOCKSTEP_PORTABLE)
#define LOCKSTEP_DETAIL_LINUX 1  // for this folder only
#endif

// The program's symbols replace those of the C library, and its assembler has groups of sections.
#ifdef __ELF__
#define LOCKSTEP_DETAIL_HAS_ELF_LINKER 1
#endif

namespace lockstep::detail::os {

#ifdef LOCKSTEP_DETAIL_LINUX
inline constexpr bool is_portable = false;
#else
inline constexpr bool is_portable = true;
#endif

}  // namespace lockstep::detail::os

namespace lockstep::real::detail {
namespace os = lockstep::detail::os;  // NOLINT(misc-unused-alias-decls)
}  // namespace lockstep::real::detail
