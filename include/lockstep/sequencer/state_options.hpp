// The options of a member that replicates a state by the sequencer.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/sequencer/member.hpp"
#include "lockstep/state/reports.hpp"
#include "lockstep/state/snapshots.hpp"

namespace lockstep::sequencer {

/// A sequencer member's options, with those for snapshots and for comparing the members' states.
struct LOCKSTEP_VISIBLE state_options : member_options {
  using member_options::member_options;

  compaction_options snapshots;
  replicated::check_options checks;
  bool log_time_follows_calendar = false;  ///< as in raft::node_options; the same on all members
};

}  // namespace lockstep::sequencer
