// Definitions that the tests of election::core share.
#pragma once

#include "cluster.hpp"

#include <ostream>

namespace lockstep::election {

inline void PrintTo(const event& of, std::ostream* to) {
  *to << "event " << static_cast<int>(of.is) << " of node " << of.node << ", epoch " << of.epoch;
}

namespace test {

using what = event::what;

inline constexpr instant timeout = core_options{}.election_timeout;
inline constexpr instant answer_timeout = core_options{}.answer_timeout;

inline core_options without_gate() {
  core_options chosen;
  chosen.majority_gate = false;
  return chosen;
}

}  // namespace test
}  // namespace lockstep::election
