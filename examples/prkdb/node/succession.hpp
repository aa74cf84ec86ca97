// A planned change of leader, as the promoted node sees it. REPLICATION.md has the operator's view.
//
// 1. It catches up while the leader still takes writes, so that the pause is short.
// 2. The leader fences itself durably, and names its last record.
// 3. It fetches up to that record. Its caller then begins the epoch.
#pragma once

#include "prkdb/node/following.hpp"

namespace lockstep::prkdb {

/// Takes all records from the former leader, if it answers. Changes nothing otherwise.
/// @param to_self  is set at step 2.
/// @throws error: it answers, and the steps have failed. They may be repeated.
awaitable<void> succeed_leader(node& self, following& copying, handed_over& to_self);

/// @throws error: refused, if the node at `where` leads this database, or is about to.
awaitable<void> require_no_leader_at(node& self, std::string where);

}  // namespace lockstep::prkdb
