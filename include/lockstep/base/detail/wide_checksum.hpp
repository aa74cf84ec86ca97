// XXH3-64 of long inputs with AVX2 or AVX-512, in a program that was compiled for any x86-64. Part of checksum.hpp.
//
// xxHash picks its instructions at compile time, and its own dispatcher is a separate source file that depends on its
// private functions. The loop here follows "Large Inputs" in its doc/xxhash_spec.md, for seed 0. It uses the compilers'
// vector types, because <immintrin.h> would add to the compile time of every unit.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/xxhash.hpp"

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <span>
#include <utility>

#if defined(__x86_64__) && defined(__GNUC__) && !defined(LOCKSTEP_NO_CPU_DISPATCH)
#define LOCKSTEP_DETAIL_WIDE_CHECKSUM 1

namespace lockstep::detail::wide_checksum {

inline constexpr std::size_t min_bytes = 241;  // XXH3 hashes shorter inputs without vectors

// Vectors are passed by reference: by value, the calling convention would depend on the caller's instruction set.
struct avx2 {
  using lanes [[gnu::vector_size(32)]] = std::uint64_t;
  /// Multiplies the low 32 bits of each lane.
  [[gnu::target("avx2")]] static void multiply(lanes& to, const lanes& by) noexcept {
    __asm__("vpmuludq {%1, %0, %0|%0, %0, %1}" : "+x"(to) : "x"(by));
  }
  [[gnu::target("avx2")]] static void swap_neighbours(lanes& of) noexcept {
    __asm__("vpshufd {$0x4e, %0, %0|%0, %0, 0x4e}" : "+x"(of));
  }
};

struct avx512 {
  using lanes [[gnu::vector_size(64)]] = std::uint64_t;
  [[gnu::target("avx512f")]] static void multiply(lanes& to, const lanes& by) noexcept {
    __asm__("vpmuludq {%1, %0, %0|%0, %0, %1}" : "+v"(to) : "v"(by));
  }
  [[gnu::target("avx512f")]] static void swap_neighbours(lanes& of) noexcept {
    __asm__("vpshufd {$0x4e, %0, %0|%0, %0, 0x4e}" : "+v"(of));
  }
};

inline constexpr std::size_t stripe_bytes = 64;
inline constexpr std::size_t secret_bytes = sizeof XXH3_kSecret;
inline constexpr std::size_t block_stripes = (secret_bytes - stripe_bytes) / 8;
inline constexpr std::uint64_t prime32 = 0x9E3779B1, prime64 = 0x9E3779B185EBCA87;

inline const std::byte* secret_at(std::size_t offset) noexcept {
  return reinterpret_cast<const std::byte*>(XXH3_kSecret) + offset;
}

/// XXH3's eight accumulators.
template <class Unit>
class accumulators {
 public:
  accumulators() noexcept {
    static constexpr std::uint64_t initial[] = {0xC2B2AE3D,         prime64,    0xC2B2AE3D27D4EB4F, 0x165667B19E3779F9,
                                                0x85EBCA77C2B2AE63, 0x85EBCA77, 0x27D4EB2F165667C5, prime32};
    for (std::size_t i = 0; i < count; ++i) load(sums_[i], reinterpret_cast<const std::byte*>(initial), i);
  }

  /// Adds `stripes` stripes. Each takes its key 8 bytes further into the secret.
  void add(const std::byte* input, std::size_t stripes, std::size_t secret_offset) noexcept {
    lanes inputs[count] = {};  // each goes to the neighbouring lane; swapping their sum does that once
    for (std::size_t stripe = 0; stripe < stripes; ++stripe) {
      __builtin_prefetch(input + stripe * stripe_bytes + 384);
#pragma GCC unroll 2
      for (std::size_t i = 0; i < count; ++i) {
        lanes data, keyed;
        load(data, input + stripe * stripe_bytes, i);
        load(keyed, secret_at(secret_offset + 8 * stripe), i);
        keyed ^= data;
        Unit::multiply(keyed, keyed >> 32);
        sums_[i] += keyed;
        inputs[i] += data;
      }
    }
#pragma GCC unroll 2
    for (std::size_t i = 0; i < count; ++i) {
      Unit::swap_neighbours(inputs[i]);
      sums_[i] += inputs[i];
    }
  }

  void scramble() noexcept {
    const lanes prime = lanes{} + prime32;
#pragma GCC unroll 2
    for (std::size_t i = 0; i < count; ++i) {
      lanes low;
      load(low, secret_at(secret_bytes - stripe_bytes), i);
      low ^= sums_[i] ^ (sums_[i] >> 47);
      lanes high = low >> 32;
      Unit::multiply(low, prime);
      Unit::multiply(high, prime);
      sums_[i] = low + (high << 32);
    }
  }

  [[nodiscard]] std::uint64_t merge(std::size_t input_bytes) const noexcept {
    std::uint64_t words[8];
#pragma GCC unroll 2
    for (std::size_t i = 0; i < count; ++i) {
      lanes keyed;
      load(keyed, secret_at(11), i);
      keyed ^= sums_[i];
      std::memcpy(words + i * 8 / count, &keyed, sizeof keyed);
    }
    std::uint64_t result = input_bytes * prime64;
#pragma GCC unroll 4
    for (std::size_t i = 0; i < 8; i += 2) {
      const __uint128_t product = static_cast<__uint128_t>(words[i]) * words[i + 1];
      result += static_cast<std::uint64_t>(product) ^ static_cast<std::uint64_t>(product >> 64);
    }
    result = (result ^ (result >> 37)) * 0x165667919E3779F9;
    return result ^ (result >> 32);
  }

 private:
  using lanes = typename Unit::lanes;
  static constexpr std::size_t count = stripe_bytes / sizeof(lanes);

  static void load(lanes& to, const std::byte* stripe, std::size_t i) noexcept {
    std::memcpy(&to, stripe + i * sizeof to, sizeof to);
  }

  lanes sums_[count];
};

/// Reads the concatenation of several parts. It copies only what spans two of them.
class joined_input {
 public:
  explicit joined_input(std::span<const bytes_view> parts) noexcept : parts_(parts), unread_(parts.front()) {}

  /// The next `count` bytes, at most a block. Valid until the next call.
  const std::byte* take(std::size_t count) noexcept {
    if (count > unread_.size()) return gather(count);
    return std::exchange(unread_, unread_.subspan(count)).data();
  }

  const std::byte* last_stripe() noexcept {
    if (parts_.back().size() >= stripe_bytes) return parts_.back().last(stripe_bytes).data();
    std::size_t missing = stripe_bytes;
    for (auto part = parts_.rbegin(); missing != 0; ++part) {
      const std::size_t count = std::min(missing, part->size());
      missing -= count;
      if (count != 0) std::memcpy(copied_ + missing, part->last(count).data(), count);
    }
    return copied_;
  }

 private:
  [[gnu::noinline]] const std::byte* gather(std::size_t count) noexcept {
    for (std::size_t filled = 0; filled != count;) {
      while (unread_.empty()) unread_ = parts_[++current_];
      const std::size_t taken = std::min(count - filled, unread_.size());
      std::memcpy(copied_ + filled, unread_.data(), taken);
      unread_ = unread_.subspan(taken);
      filled += taken;
    }
    return copied_;
  }

  const std::span<const bytes_view> parts_;
  std::size_t current_ = 0;
  bytes_view unread_;  // the rest of parts_[current_]
  std::byte copied_[block_stripes * stripe_bytes];
};

template <class Unit>
[[gnu::always_inline]] inline std::uint64_t hash(std::span<const bytes_view> parts, std::size_t bytes) noexcept {
  accumulators<Unit> state;
  joined_input input(parts);
  std::size_t stripes = (bytes - 1) / stripe_bytes;  // without the last one, which may overlap
  for (; stripes >= block_stripes; stripes -= block_stripes) {
    state.add(input.take(block_stripes * stripe_bytes), block_stripes, 0);
    state.scramble();
  }
  state.add(input.take(stripes * stripe_bytes), stripes, 0);
  state.add(input.last_stripe(), 1, secret_bytes - stripe_bytes - 7);
  return state.merge(bytes);
}

// Both need a processor that has the instructions. `bytes` is the size of all parts, at least min_bytes.
[[gnu::target("avx2"), gnu::flatten]] inline std::uint64_t with_avx2(std::span<const bytes_view> parts,
                                                                     std::size_t bytes) noexcept {
  return hash<avx2>(parts, bytes);
}
[[gnu::target("avx512f"), gnu::flatten]] inline std::uint64_t with_avx512(std::span<const bytes_view> parts,
                                                                          std::size_t bytes) noexcept {
  return hash<avx512>(parts, bytes);
}

/// Whether with_widest() may be called. False in a static initializer that runs before the processor was examined.
inline bool is_supported() noexcept { return __builtin_cpu_supports("avx2"); }

/// Processors with AVX-512 but without VBMI2, those before Ice Lake, slow the whole core down to run it.
inline std::uint64_t with_widest(std::span<const bytes_view> parts, std::size_t bytes) noexcept {
  return __builtin_cpu_supports("avx512vbmi2") ? with_avx512(parts, bytes) : with_avx2(parts, bytes);
}

}  // namespace lockstep::detail::wide_checksum

#endif
