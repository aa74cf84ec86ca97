// What the tests call in place of the C library's functions. Each returns an errno value, or 0 to make the real call.
#pragma once

#include <dlfcn.h>

#include <cerrno>
#include <functional>

namespace lockstep::test {

inline std::function<int()> instead_of_fdatasync;
inline std::function<int()> instead_of_fsync;
inline std::function<int()> instead_of_fallocate;
inline std::function<int()> instead_of_accept;  // with LOCKSTEP_PORTABLE only

template <class... Arguments>
int fail_or_call(const std::function<int()>& instead, const char* name, Arguments... arguments) {
  errno = instead ? instead() : 0;
  return errno != 0 ? -1 : reinterpret_cast<int (*)(Arguments...)>(::dlsym(RTLD_NEXT, name))(arguments...);
}

}  // namespace lockstep::test
