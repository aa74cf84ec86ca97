// What a process asks about itself in another way on each system. See system.hpp.
#pragma once

#include "lockstep/base/detail/os/system.hpp"

#ifndef LOCKSTEP_DETAIL_LINUX
#include <dlfcn.h>
#endif

#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <ctime>

namespace lockstep::detail::os {

inline const char* program_name() noexcept {
#ifdef __APPLE__
  return ::getprogname();
#elif defined(__GLIBC__)
  return program_invocation_short_name;
#else
  return "error";
#endif
}

#ifdef LOCKSTEP_DETAIL_LINUX

inline constexpr clockid_t coarse_clock = CLOCK_MONOTONIC_COARSE;
inline constexpr std::uint64_t most_descriptors = UINT64_MAX;

[[gnu::weak]] void address_sanitizer_function(void*) __asm__("__asan_describe_address");
inline bool has_address_sanitizer() noexcept { return &address_sanitizer_function != nullptr; }

#else

inline constexpr clockid_t coarse_clock = CLOCK_MONOTONIC_RAW;  // that of steady_clock on macOS
/// OPEN_MAX of macOS. Its hard limit is usually infinite, which the soft limit must not be.
inline constexpr std::uint64_t most_descriptors = 10240;

inline bool has_address_sanitizer() noexcept {
  static const bool found = ::dlsym(RTLD_DEFAULT, "__asan_describe_address") != nullptr;
  return found;
}

#endif

}  // namespace lockstep::detail::os
