// The checksum of every format: XXH3-64 (https://github.com/Cyan4973/xxHash, doc/xxhash_spec.md).
//
// Only this header calls xxHash. It prefers one-shot calls: an XXH3_state_t in a coroutine frame would be misaligned,
// and streaming costs three to four times as much on small inputs.
//
// On x86-64, inputs above 240 bytes use AVX2 or AVX-512 if the processor has it, whatever the compiler's flags. The
// checksums are the same. Define LOCKSTEP_NO_CPU_DISPATCH in every unit to leave the choice to the flags.
//
// It inlines xxHash (XXH_INLINE_ALL), which makes xxhash.h rename its types for the rest of the unit: XXH3_state_t
// becomes XXH_INLINE_XXH3_state_t. A program that passes such types between its units must include lockstep either in
// none of them, or in all of them before xxhash.h.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/wide_checksum.hpp"
#include "lockstep/base/detail/xxhash.hpp"

#include <cstdint>
#include <memory>
#include <new>
#include <span>

namespace lockstep {

/// XXH3-64 of `bytes` with seed 0. Detects accidents, not attackers.
inline std::uint64_t xxh3_64(bytes_view bytes) noexcept {
#ifdef LOCKSTEP_DETAIL_WIDE_CHECKSUM
  if (bytes.size() >= detail::wide_checksum::min_bytes && detail::wide_checksum::is_supported()) {
    const bytes_view whole = bytes;  // a copy, so that a short input stays in registers
    return detail::wide_checksum::with_widest({&whole, 1}, whole.size());
  }
#endif
  return XXH3_64bits(bytes.data(), bytes.size());
}

/// XXH3-64 of N bytes. With N known at compile time, it takes a few multiplications and no call.
template <std::size_t N>
[[gnu::flatten]] inline std::uint64_t xxh3_64_of(const std::byte* bytes) noexcept {
  return XXH3_64bits(bytes, N);
}

/// XXH3-64 of the concatenation of `parts`.
inline std::uint64_t xxh3_64(std::span<const bytes_view> parts) noexcept {
  if (parts.size() == 1) return xxh3_64(parts.front());
#ifdef LOCKSTEP_DETAIL_WIDE_CHECKSUM
  std::size_t bytes = 0;
  for (const bytes_view part : parts) bytes += part.size();
  if (bytes >= detail::wide_checksum::min_bytes && detail::wide_checksum::is_supported()) {
    return detail::wide_checksum::with_widest(parts, bytes);
  }
#endif
  XXH3_state_t state;  // aligned, because this function is not a coroutine
  XXH3_64bits_reset(&state);
  for (const bytes_view part : parts) XXH3_64bits_update(&state, part.data(), part.size());
  return XXH3_64bits_digest(&state);
}

/// XXH3-64 of bytes that arrive in pieces. Its state is on the heap, so it may live in a coroutine's frame.
class xxh3_stream {
 public:
  /// Starts with no input. @throws std::bad_alloc if the state cannot be allocated.
  xxh3_stream() : state_(XXH3_createState(), &XXH3_freeState) {
    if (!state_) throw std::bad_alloc();
    XXH3_64bits_reset(state_.get());
  }
  /// Hashes the next piece. The result does not depend on how the input is split.
  void add(bytes_view bytes) noexcept { XXH3_64bits_update(state_.get(), bytes.data(), bytes.size()); }
  /// The checksum of all pieces so far. More may be added afterwards.
  [[nodiscard]] std::uint64_t result() const noexcept { return XXH3_64bits_digest(state_.get()); }

 private:
  std::unique_ptr<XXH3_state_t, decltype(&XXH3_freeState)> state_;
};

}  // namespace lockstep
