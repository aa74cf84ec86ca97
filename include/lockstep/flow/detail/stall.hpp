// A transfer fills a link's queue, which doubles the round trip and drops packets. TCP then stalls for several round
// trips, which on a long link exceeds the usual limits on silence.
#pragma once

#include "lockstep/base/time.hpp"

#include <algorithm>

namespace lockstep::detail {

/// What to add to a limit on silence for that.
constexpr instant time_for_stalls(instant round_trip, instant limit) noexcept {
  return 10 * round_trip <= limit ? instant() : std::min(10 * round_trip - limit, 2 * limit);
}

}  // namespace lockstep::detail
