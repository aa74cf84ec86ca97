// The environment variables that set the seed and the length of randomized tests.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <random>
#include <string>

namespace lockstep::e2e {

/// LOCKSTEP_SEED, or a random seed.
inline std::uint64_t chosen_seed() {
  if (const char* given = std::getenv("LOCKSTEP_SEED")) return std::stoull(given);
  return std::random_device{}();
}

/// 100 with LOCKSTEP_BIG_TESTS=1, otherwise `few`.
inline int chosen_rounds(int few) {
  const char* const big = std::getenv("LOCKSTEP_BIG_TESTS");
  return big && *big != '0' ? 100 : few;
}

}  // namespace lockstep::e2e
