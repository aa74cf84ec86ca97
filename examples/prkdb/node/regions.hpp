// A region's leader reads the changes of the other regions, and merges them into its own log. A merge that brings
// nothing new is not logged, so a change stops travelling when all regions have it.
#pragma once

#include "prkdb/node/node.hpp"

namespace lockstep::prkdb {

/// Does so whenever this node leads, until it is cancelled. @param other  outlives it.
awaitable<void> merge_region(node& self, const replica_node& other);

}  // namespace lockstep::prkdb
