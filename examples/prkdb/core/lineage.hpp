// The leaders that have written a history. It is empty in a cluster.
#pragma once

#include <lockstep/shipping/summary.hpp>

namespace lockstep::prkdb {

using shipping::claim, shipping::handed_over, shipping::lineage, shipping::standing;

}  // namespace lockstep::prkdb
