// Operator mistakes in a Raft group. This is part of the `raft` scenario.
#pragma once

#include "scenarios.hpp"

namespace lockstep::scenarios {

/// Makes one mistake, chosen by the seed: adds a node of another group, restores a majority from older backups,
/// fills a disk, removes a log or the wrong node, damages the logs of one or all nodes, keeps a slow disk or a
/// one-way cut, or loses machines for good. No node may lose applied commands, unaffected nodes must keep working, and
/// an affected node must report the problem.
void run_raft_slip(sim::simulation& of);

}  // namespace lockstep::scenarios
