// The only header that knows whether lockstep runs on standalone Asio or on Boost.Asio.
//
// With LOCKSTEP_USE_BOOST_ASIO defined in every unit of a program, `lockstep::asio` is `boost::asio`, and errors have
// Boost's types. Code that writes `lockstep::error_code`, `lockstep::system_error` and
//
//   #include LOCKSTEP_ASIO(asio/steady_timer.hpp)
//
// compiles in both modes. This header includes no part of Asio.
#pragma once

#include "lockstep/base/detail/os/system.hpp"

#include <system_error>

#ifdef LOCKSTEP_USE_BOOST_ASIO

#include <boost/version.hpp>
static_assert(BOOST_VERSION >= 108100, "lockstep needs Boost 1.81 or newer");

#include <boost/system/error_code.hpp>
#include <boost/system/system_error.hpp>

// clang-format off
#define LOCKSTEP_ASIO(path) <boost/path>  // NOLINT(bugprone-macro-parentheses)
// clang-format on
#define LOCKSTEP_DETAIL_ASIO(macro) BOOST_ASIO_##macro
#define LOCKSTEP_DETAIL_FLAVOR_TAG "boost_"
#define LOCKSTEP_DETAIL_FLAVOR uses_boost_asio
#define LOCKSTEP_DETAIL_FLAVOR_SECTION ".tbss.lockstep_flavor,\"awT?\",%nobits"

namespace boost::asio {}

namespace lockstep {
namespace asio = boost::asio;
namespace detail {
namespace error_library = boost::system;
}  // namespace detail
}  // namespace lockstep

#else

#define LOCKSTEP_ASIO(path) <path>  // NOLINT(bugprone-macro-parentheses)
#define LOCKSTEP_DETAIL_ASIO(macro) ASIO_##macro
#define LOCKSTEP_DETAIL_FLAVOR_TAG "asio_"
#define LOCKSTEP_DETAIL_FLAVOR uses_standalone_asio
#define LOCKSTEP_DETAIL_FLAVOR_SECTION ".bss.lockstep_flavor,\"aw?\",%nobits"

namespace lockstep::detail {
namespace error_library = std;
}  // namespace lockstep::detail

#endif

#if defined(ASIO_DISABLE_AWAITABLE_FRAME_RECYCLING) || defined(BOOST_ASIO_DISABLE_AWAITABLE_FRAME_RECYCLING)
#define LOCKSTEP_DETAIL_NO_FRAME_RECYCLING 1
#endif

#ifdef LOCKSTEP_DETAIL_HAS_ELF_LINKER
namespace lockstep::detail {

// The two modes have inline functions of the same name with different layouts, and a linker would silently keep one of
// each. It keeps one copy of this function for each mode, so a mix defines the symbol twice. In a shared library a
// second definition is allowed, unless only one of the two is thread-local.
[[gnu::used]] inline void LOCKSTEP_DETAIL_FLAVOR() {
  asm(".pushsection " LOCKSTEP_DETAIL_FLAVOR_SECTION
      "\n.globl lockstep_cannot_mix_boost_asio_with_standalone_asio"
      "\nlockstep_cannot_mix_boost_asio_with_standalone_asio: .zero 1"
      "\n.popsection");
}

}  // namespace lockstep::detail
#endif

namespace lockstep {

using detail::error_library::error_category;
using detail::error_library::error_code;
using detail::error_library::system_error;

/// As std::make_error_code(), in the error library of this mode.
inline error_code generic_error(std::errc code) noexcept {
  return {static_cast<int>(code), detail::error_library::generic_category()};
}

/// An errno value in the system category.
inline error_code os_error(int number) noexcept { return {number, detail::error_library::system_category()}; }

}  // namespace lockstep
