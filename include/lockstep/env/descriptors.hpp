// Queries and raises the process's limit on open files and connections.
#pragma once

#include "lockstep/base/detail/os/process.hpp"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <cstddef>

namespace lockstep::real {

/// Returns how many descriptors the process may have open at once (`ulimit -n`).
inline std::size_t descriptor_limit() noexcept {
  return static_cast<std::size_t>(::getdtablesize());  // unlike getrlimit(), it knows the kernel's own cap on macOS
}

/// Raises the soft limit to the hard limit (`ulimit -Hn`). Call it from main() in a program that serves a thousand
/// clients or more. The usual limit of 1,024 protects select(), which lockstep does not use. Child processes inherit
/// the new limit. On macOS it raises the limit no further than to 10,240.
/// @return the new limit.
inline std::size_t raise_descriptor_limit() noexcept {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return descriptor_limit();
  if (const rlim_t most = std::min<rlim_t>(limit.rlim_max, detail::os::most_descriptors); limit.rlim_cur < most) {
    limit.rlim_cur = most;
    (void)::setrlimit(RLIMIT_NOFILE, &limit);
  }
  return descriptor_limit();
}

/// Returns whether `count` more descriptors can be opened now. It takes `count` short system calls, and more only near
/// the limit, because the system hands out the lowest free number and the search starts at the highest.
inline bool descriptors_left(std::size_t count) noexcept {
  for (auto number = static_cast<int>(descriptor_limit()); number > 0 && count > 0;) {
    if (::fcntl(--number, F_GETFD) == -1) --count;
  }
  return count == 0;
}

}  // namespace lockstep::real
