// A value whose encoding takes simulated time.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/sim/compute.hpp"

namespace lockstep::tally {
struct costly {
  duration time{};
};
}  // namespace lockstep::tally

template <>
struct lockstep::value_as<lockstep::tally::costly> {
  static duration to(const tally::costly& it) {
    sim::compute(it.time);
    return it.time;
  }
  static tally::costly from(duration time) { return {time}; }
};
