// A region's leader reads the changes of the other regions, and merges them into its own log. A merge that brings
// nothing new is not logged, so a change stops travelling when all regions have it.
#pragma once

#include "prkdb/node/node.hpp"

#include <lockstep/async/task_group.hpp>

namespace lockstep::prkdb {

/// Does so for the regions in the database's settings whenever this node leads, until it is cancelled.
awaitable<void> merge_regions(node& self, task_group& readers);

}  // namespace lockstep::prkdb
