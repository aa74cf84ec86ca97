// random_stream: the simulator's own randomness, the same with every compiler and standard library.
//
// The scheduler, the network and each fault family draw from separate streams, so switching one off does not change the
// numbers that the others get.
#pragma once

#include "lockstep/base/random.hpp"

#include <cstdint>
#include <string_view>

namespace lockstep::sim {

/// Seeded random numbers that are the same with every compiler and standard library.
/// Draws by splitmix64.
class random_stream {
 public:
  /// Equal seeds give equal numbers. Any seed is valid, including 0.
  explicit random_stream(std::uint64_t seed) noexcept : state_(seed) {}

  /// Returns the next 64 uniform bits.
  std::uint64_t operator()() noexcept { return splitmix64(state_); }

  /// Uniform in [0, bound); 0 for a bound of 0. By multiplication (Lemire 2019); its bias is below bound / 2^64.
  std::uint64_t below(std::uint64_t bound) noexcept {
    __extension__ using wide = unsigned __int128;
    return static_cast<std::uint64_t>((static_cast<wide>((*this)()) * bound) >> 64);
  }
  /// Uniform in [least, most].
  std::uint64_t between(std::uint64_t least, std::uint64_t most) noexcept { return least + below(most - least + 1); }

  /// Uniform in [0, 1).
  double unit() noexcept { return static_cast<double>((*this)() >> 11) * 0x1p-53; }
  /// True with probability `p`.
  bool chance(double p) noexcept { return unit() < p; }

  /// Returns a stream that depends only on `seed` and `name`, not on earlier draws.
  [[nodiscard]] static random_stream of(std::uint64_t seed, std::string_view name) noexcept {
    std::uint64_t hash = 0xcbf29ce484222325u;  // FNV-1a
    for (const char each : name) hash = (hash ^ static_cast<unsigned char>(each)) * 0x100000001b3u;
    return random_stream(splitmix64_mixed(splitmix64_mixed(seed) ^ hash));
  }

 private:
  std::uint64_t state_;
};

}  // namespace lockstep::sim
