// The mutants of a group's history: restores, new members, upgrades and log time.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_HISTORY_MUTANTS(X) \
  X(repeat_session_ids, "history-repeat-session-ids", "history", \
    "A restored group hands out the session ids of its predecessor.") \
  X(watch_across_groups, "history-watch-across-groups", "history", \
    "A watch resumes at its index in another group, without a gap.") \
  X(empty_node_votes, "history-empty-node-votes", "history", \
    "An empty node votes and campaigns although it has met an existing group.") \
  X(replay_for_new_member, "history-replay-for-new-member", "history", \
    "A new member gets the log from record 1 although the leader has a snapshot.") \
  X(promote_before_applied, "history-promote-before-applied", "history", \
    "A learner is promoted once it has stored the records, even if it cannot apply them.") \
  X(calendar_after_snapshot, "history-calendar-after-snapshot", "history", \
    "A node whose log has no command after its snapshot takes the time from its calendar.") \
  X(forget_idle_time, "history-forget-idle-time", "history", \
    "A restart sets log time back to the last command.") \
  X(recover_unverified, "history-recover-unverified", "history", \
    "A recovery gives records a new checksum without verifying them.")
// clang-format on
