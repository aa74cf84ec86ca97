// Tells a node's own unfinished work from a user's edits, after a stop, a kill or a power loss.
//
// A node notes each send and each placement first (seen.hpp). The history shows whether a send has arrived, and the
// folder and the store show whether a placement was made. After a power loss a path may also have any state that it
// went through since the last sync.
#pragma once

#include "live_files/history.hpp"
#include "live_files/seen.hpp"

namespace lockstep::live_files {

/// Ends all notes and doubts of `known`. From then on, each difference between it and `users` is a user's work.
/// @param now, past  have every change that this node has sent.
/// @param state  has the temporary files of the last incarnation.
awaitable<void> settle_unfinished(seen& known, const tree& now, const history& past, node_id id, folder& users,
                                  folder& state);

}  // namespace lockstep::live_files
