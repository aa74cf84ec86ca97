// The mutants of sessions, the key-value machine, the hard state and snapshots.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_STATE_MUTANTS(X) \
  X(apply_repeat, "sessions-apply-repeat", "sessions", \
    "A retried command is applied again.") \
  X(apply_unkept_repeat, "sessions-apply-unkept-repeat", "sessions", \
    "A retried command is applied again if its response was too long to cache.") \
  X(apply_acknowledged, "sessions-apply-acknowledged", "sessions", \
    "A duplicate command is applied after its client has acknowledged the response.") \
  X(ignore_window, "sessions-ignore-window", "sessions", \
    "A command is applied however far it is ahead of the acknowledged ones.") \
  X(forget_one_too_many, "sessions-forget-one-too-many", "sessions", \
    "An acknowledgement also discards the first unacknowledged response.") \
  X(acknowledgement_goes_back, "sessions-acknowledgement-goes-back", "sessions", \
    "A late acknowledgement replaces a higher one.") \
  X(use_keeps_time, "sessions-use-keeps-time", "sessions", \
    "Using a session does not postpone its expiry.") \
  X(time_goes_back, "sessions-time-goes-back", "sessions", \
    "Log time follows the latest leader's timestamp, even backwards.") \
  X(never_expire, "sessions-never-expire", "sessions", \
    "An unused session never expires.") \
  X(forget_newest, "sessions-forget-newest", "sessions", \
    "A full table evicts the most recently used session instead of the least recently used.") \
  X(expire_by_local_clock, "sessions-expire-by-local-clock", "sessions", \
    "Sessions expire by the clock of each node, not by the time in the log.") \
  X(reopen_unknown, "sessions-reopen-unknown", "sessions", \
    "A command for an unknown session reopens that session.") \
  X(drop_table_at_restore, "sessions-drop-table-at-restore", "sessions", \
    "A snapshot restores the state but not the session table.") \
  X(write_table_before_view, "sessions-write-table-before-view", "sessions", \
    "A snapshot's session table is older than its state.") \
  X(malformed_advances_time, "sessions-malformed-advances-time", "sessions", \
    "A malformed entry advances log time.") \
  X(snapshot_sees_later_changes, "kv-snapshot-sees-later-changes", "kv", \
    "A snapshot contains the new value of a key that changes while it is being written.") \
  X(write_hard_state_unsynced, "hard-state-skip-sync", "hard-state", \
    "Term and vote are written and not synced.") \
  X(rename_hard_state_before_sync, "hard-state-rename-before-sync", "hard-state", \
    "The file is renamed into place before its slots are written and synced (D1).") \
  X(skip_hard_state_directory_sync, "hard-state-skip-directory-sync", "hard-state", \
    "The directory is not synced after the file is renamed into place (D1).") \
  X(skip_hard_state_parent_sync, "hard-state-skip-parent-sync", "hard-state", \
    "The parent of the directory of a new node is not synced (D2).") \
  X(skip_hard_state_rewrite, "hard-state-skip-rewrite", "hard-state", \
    "open() trusts the state that it reads, although after a failed sync it may be only in the page cache (F2).") \
  X(take_first_slot, "hard-state-take-first-slot", "hard-state", \
    "The first slot is used even if the second is newer.") \
  X(skip_identity_check, "hard-state-skip-identity-check", "hard-state", \
    "A node adopts another node's term and vote.") \
  X(publish_snapshot_before_sync, "snapshots-rename-before-sync", "snapshots", \
    "A local or received snapshot is renamed into place before it is synced (D1).") \
  X(skip_publish_directory_sync, "snapshots-skip-directory-sync", "snapshots", \
    "The directory is not synced after a snapshot is renamed into place (D1).") \
  X(skip_snapshots_parent_sync, "snapshots-skip-parent-sync", "snapshots", \
    "The parent of the directory of the snapshots is not synced (D2).") \
  X(trust_snapshot_names_at_open, "snapshots-trust-names-at-open", "snapshots", \
    "The names that open() finds count as durable (F2).") \
  X(resume_without_rewrite, "snapshots-resume-without-rewrite", "snapshots", \
    "A resumed transfer trusts the bytes received before a restart instead of rewriting them (F2).") \
  X(resume_another_snapshot, "snapshots-resume-another", "snapshots", \
    "A transfer resumes from part of a different snapshot with the same index.") \
  X(skip_block_check, "snapshots-skip-block-check", "snapshots", \
    "Received blocks are accepted even if their checksums are wrong.") \
  X(go_on_after_failed_snapshot_sync, "snapshots-go-on-after-failed-sync", "snapshots", \
    "A snapshot is finished though a sync of it has failed (F1).")
// clang-format on
