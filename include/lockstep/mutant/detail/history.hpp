// The mutants of a group's history: restores, new members, upgrades and log time.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_HISTORY_MUTANTS(X) \
  X(repeat_session_ids, "history-repeat-session-ids", "history", \
    "A restored group hands out the session ids of its predecessor, to clients that count from 0.") \
  X(watch_across_groups, "history-watch-across-groups", "history", \
    "A watch resumes at its index in another group, without a gap.") \
  X(empty_node_votes, "history-empty-node-votes", "history", \
    "An empty node votes and campaigns although it has met an existing group.") \
  X(replay_for_new_member, "history-replay-for-new-member", "history", \
    "A new member gets the log from record 1 although the leader has a snapshot.") \
  X(replay_for_returning_node, "history-replay-for-returning-node", "history", \
    "A removed node that is added again gets the records before an upgrade.") \
  X(promote_before_applied, "history-promote-before-applied", "history", \
    "A learner is promoted once it has stored the records, even if it cannot apply them.") \
  X(calendar_after_snapshot, "history-calendar-after-snapshot", "history", \
    "A node whose log has no command after its snapshot takes the time from its wall clock.") \
  X(forget_idle_time, "history-forget-idle-time", "history", \
    "A restart sets log time back to the last command.") \
  X(recover_unverified, "history-recover-unverified", "history", \
    "A recovery gives records a new checksum without verifying them.") \
  X(skip_upgrade_snapshot, "history-skip-upgrade-snapshot", "history", \
    "A member takes no snapshot at an upgrade, so the next release replays it.") \
  X(replay_after_lost_snapshot, "history-replay-after-lost-snapshot", "history", \
    "A member that has lost its snapshot replays the records before an upgrade.") \
  X(forget_divergence, "history-forget-divergence", "history", \
    "A member that was found diverged starts again.") \
  X(keep_truncated_time, "history-keep-truncated-time", "history", \
    "A command does not set a node's clock back, so it keeps the time of a truncated record.") \
  X(keep_unreadable_sector, "history-keep-unreadable-sector", "history", \
    "An unreadable sector does not count as damage.") \
  X(lost_tail_needs_leader, "history-lost-tail-needs-leader", "history", \
    "A member that has lost the end of its log waits for a leader, even if a majority does.") \
  X(trust_old_database, "history-trust-old-database", "history", \
    "A restored member accepts a state on disk that is ahead of the backup.") \
  X(never_promote_founders, "history-never-promote-founders", "history", \
    "The other voters of a recovered group stay learners.") \
  X(mend_with_old_members, "history-mend-with-old-members", "history", \
    "A node asks the voters from before its lost tail for that tail.") \
  X(forget_growth, "history-forget-growth", "history", \
    "A first founder whose damaged log names no other voter is not repaired.") \
  X(lead_until_stored, "history-lead-until-stored", "history", \
    "A deposed leader's work goes on until its disk has stored the new term.") \
  X(keep_cut_before_snapshot, "history-keep-cut-before-snapshot", "history", \
    "A log that was cut before its node's snapshot is not repaired without a leader.") \
  X(watch_without_group, "history-watch-without-group", "history", \
    "A watch resumes at an empty node, which then joins another group.") \
  X(learn_members_once, "history-learn-members-once", "history", \
    "A client does not ask for the members while its own member serves it.") \
  X(stay_at_outsider, "history-stay-at-outsider", "history", \
    "A client stays at a removed node.") \
  X(watch_from_given_members, "history-watch-from-given-members", "history", \
    "The second connection of a client lacks the members that the first has learned.") \
  X(replay_as_last_resort, "history-replay-as-last-resort", "history", \
    "A member that gets no copy of its lost state replays the records before an upgrade.") \
  X(forget_removal, "history-forget-removal", "history", \
    "A node that was told of its removal forgets that at a restart.") \
  X(ignore_lost_refill, "history-ignore-lost-refill", "history", \
    "A node that loses the file `refill` during a repair takes its new log for complete.") \
  X(mend_from_removed_node, "history-mend-from-removed-node", "history", \
    "A lost snapshot is replaced by that of a removed node, from before an upgrade.") \
  X(skip_marker_sync, "history-skip-marker-sync", "history", \
    "The markers of growth and upgrade are not synced.") \
  X(drop_upgrade_snapshot, "history-drop-upgrade-snapshot", "history", \
    "An upgrade's snapshot is not repeated after a full disk.") \
  X(resend_unreadable_record, "history-resend-unreadable-record", "history", \
    "A record that the leader cannot read only ends the connection.") \
  X(resume_past_upgrade, "history-resume-past-upgrade", "history", \
    "A state on disk that restarts between an upgrade and its snapshot never takes that snapshot.") \
  X(await_vanished_closer, "history-await-vanished-closer", "history", \
    "A client waits for good for a member that has said goodbye and then lost power.") \
  X(stop_at_vanished_snapshot, "history-stop-at-vanished-snapshot", "history", \
    "A node stops when the old snapshot that it wants to remove is already gone.") \
  X(drop_sender, "ways-drop-sender", "ways", \
    "Outside Raft, every entry has session 0.") \
  X(lead_by_calendar, "ways-lead-by-calendar", "ways", \
    "Outside Raft, log time follows the leader's wall clock.") \
  X(hide_stalled_disk, "ways-hide-stalled-disk", "ways", \
    "Outside Raft, a member whose disk has stalled is ready.") \
  X(apply_without_limit, "ways-apply-without-limit", "ways", \
    "A leader with followers waits for its disk beyond the limit of apply().") \
  X(adopt_foreign_directory, "ways-adopt-foreign-directory", "ways", \
    "A shipping member starts on the directory of another node.") \
  X(make_lost_log, "ways-make-lost-log", "ways", \
    "A shipping member takes a lost log for a new one.")
// clang-format on
