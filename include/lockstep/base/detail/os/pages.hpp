// The calls on mapped memory that differ between systems. See system.hpp.
#pragma once

#include "lockstep/base/detail/os/system.hpp"

#include <sys/mman.h>

#include <cerrno>
#include <cstddef>
#include <cstring>

namespace lockstep::detail::os {

#ifdef LOCKSTEP_DETAIL_LINUX

/// Reads a file's pages into memory. Returns false if one of them is known to raise SIGBUS.
inline bool load_pages(void* first, std::size_t bytes) noexcept {
  constexpr int populate_read = 22;  // MADV_POPULATE_READ, which older C libraries lack
  return ::madvise(first, bytes, populate_read) == 0 || (errno != EFAULT && errno != EHWPOISON);
}

/// Frees writable anonymous pages, which then read as zeros.
inline void clear_pages(void* first, std::size_t bytes) noexcept { (void)::madvise(first, bytes, MADV_DONTNEED); }

/// Asks for memory that is contiguous for a device. The system may ignore that.
inline void prefer_huge_pages(void* first, std::size_t bytes) noexcept { (void)::madvise(first, bytes, MADV_HUGEPAGE); }

#else

inline void prefer_huge_pages(void* /*first*/, std::size_t /*bytes*/) noexcept {}

inline bool load_pages(void* /*first*/, std::size_t /*bytes*/) noexcept { return true; }

// MADV_DONTNEED is only a hint here, and keeps the content.
inline void clear_pages(void* first, std::size_t bytes) noexcept {
  constexpr int in_place = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED;
  if (::mmap(first, bytes, PROT_READ | PROT_WRITE, in_place, -1, 0) == MAP_FAILED) std::memset(first, 0, bytes);
}

#endif

}  // namespace lockstep::detail::os
