// Writes that a node has and its new leader lacks. All go to lost-TOKEN.jsonl, which stays. Those of collections with a
// conflict strategy also go to lost-TOKEN.unsent (blocks as in a snapshot), which is removed when a leader has merged
// it.
#pragma once

#include "prkdb/node/node.hpp"

namespace lockstep::prkdb {

/// Makes the writes after `shared` durable in those files. The state and the log do not change meanwhile.
awaitable<void> save_lost_writes(node& of, index_t shared);

/// Hands the unsent files to the leader, until it is cancelled.
awaitable<void> keep_sending_lost_writes(node& of);

}  // namespace lockstep::prkdb
