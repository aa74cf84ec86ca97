// splitmix64 (Steele, Lea, Flood, "Fast Splittable Pseudorandom Number Generators", OOPSLA 2014): randomness that is
// the same with every compiler and standard library. Not for secrets.
#pragma once

#include "lockstep/base/language.hpp"

#include <cstdint>

namespace lockstep {

/// A bijection that mixes all bits of its input.
constexpr std::uint64_t splitmix64_mixed(std::uint64_t z) noexcept {
  z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
  z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
  return z ^ (z >> 31);
}

/// Advances `state` and returns the next number. Any initial state is valid.
constexpr std::uint64_t splitmix64(std::uint64_t& state) noexcept {
  return splitmix64_mixed(state += 0x9e3779b97f4a7c15u);
}

}  // namespace lockstep
