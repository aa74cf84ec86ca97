// The checksum of every format: XXH3-64 (https://github.com/Cyan4973/xxHash, doc/xxhash_spec.md).
//
// Only this header includes xxHash. It prefers one-shot calls: an XXH3_state_t in a coroutine frame would be
// misaligned, and streaming costs three to four times as much on small inputs.
//
// It inlines xxHash (XXH_INLINE_ALL), which makes xxhash.h rename its types for the rest of the unit: XXH3_state_t
// becomes XXH_INLINE_XXH3_state_t. A program that passes such types between its units must include lockstep either in
// none of them, or in all of them before xxhash.h.
#pragma once

#include "lockstep/base/bytes.hpp"

#ifndef XXH_INLINE_ALL
#define XXH_INLINE_ALL
#endif
#include <xxhash.h>
static_assert(XXH_VERSION_NUMBER >= 800, "lockstep needs xxHash 0.8.0 or newer: XXH3 gave other checksums before");

#include <cstdint>
#include <span>

namespace lockstep {

/// XXH3-64 of `bytes` with seed 0. Detects accidents, not attackers.
inline std::uint64_t xxh3_64(bytes_view bytes) noexcept { return XXH3_64bits(bytes.data(), bytes.size()); }

/// XXH3-64 of N bytes. With N known at compile time, it takes a few multiplications and no call.
template <std::size_t N>
[[gnu::flatten]] inline std::uint64_t xxh3_64_of(const std::byte* bytes) noexcept {
  return XXH3_64bits(bytes, N);
}

/// XXH3-64 of the concatenation of `parts`. Several parts need the slower streaming interface.
inline std::uint64_t xxh3_64(std::span<const bytes_view> parts) noexcept {
  if (parts.size() == 1) return xxh3_64(parts.front());
  XXH3_state_t state;  // aligned, because this function is not a coroutine
  XXH3_64bits_reset(&state);
  for (const bytes_view part : parts) XXH3_64bits_update(&state, part.data(), part.size());
  return XXH3_64bits_digest(&state);
}

}  // namespace lockstep
