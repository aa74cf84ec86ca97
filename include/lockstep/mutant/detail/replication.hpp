// The mutants of catch-up and CityHall.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_REPLICATION_MUTANTS(X) \
  X(ack_staged_records, "catchup-ack-staged-records", "catchup", \
    "The follower acknowledges records that it has staged while a sync ran.") \
  X(subscribe_from_staged_records, "catchup-subscribe-from-staged-records", "catchup", \
    "The follower presents a position that is not durable yet.") \
  X(keep_last_ack, "catchup-keep-last-ack", "catchup", \
    "The follower does not acknowledge a single record, so that the last one stays unacknowledged.") \
  X(caught_up_before_durable, "catchup-caught-up-before-durable", "catchup", \
    "The follower counts staged records as caught up.") \
  X(follow_older_life, "catchup-follow-older-life", "catchup", \
    "A follower accepts a source with a lower epoch than its own.") \
  X(ignore_divergence, "catchup-ignore-divergence", "catchup", \
    "The source continues after a position that is not in its own history.") \
  X(skip_divergence_search, "catchup-skip-divergence-search", "catchup", \
    "The source continues after a position that it lacks, without searching for a common one.") \
  X(compare_chains_never, "catchup-compare-chains-never", "catchup", \
    "The source treats records with the same index and epoch as equal, without comparing chains.") \
  X(search_stops_early, "catchup-search-stops-early", "catchup", \
    "The search for the last common position ends one index before it.") \
  X(ship_last_record_again, "catchup-ship-last-record-again", "catchup", \
    "The source begins with the record that the follower presented.") \
  X(send_no_heartbeats, "catchup-send-no-heartbeats", "catchup", \
    "A source that pushes sends no heartbeat after the first.") \
  X(negative_lag, "catchup-negative-lag", "catchup", \
    "A follower that is ahead of the last heartbeat reports a negative lag.") \
  X(skip_saving_diverged_records, "catchup-skip-saving-diverged-records", "catchup", \
    "Diverged records are truncated without being saved.") \
  X(save_diverged_records_unsynced, "catchup-save-diverged-records-unsynced", "catchup", \
    "Diverged records are truncated before the file that saves them is synced (D1).") \
  X(reset_before_snapshot_is_durable, "catchup-reset-before-snapshot-is-durable", "catchup", \
    "The follower's log is reset before the snapshot that replaces it is durable.") \
  X(follow_unrelated_source, "catchup-follow-unrelated-source", "catchup", \
    "A follower discards its whole log for an unrelated source without asking the application.") \
  X(keep_epoch_at_start, "cityhall-keep-epoch-at-start", "cityhall", \
    "A restarted leader keeps its previous epoch.") \
  X(serve_before_epoch_is_durable, "cityhall-serve-before-epoch-is-durable", "cityhall", \
    "A leader serves requests before the first record of its epoch is durable.") \
  X(answer_before_durable, "cityhall-answer-before-durable", "cityhall", \
    "A change is answered when it is staged.") \
  X(answer_before_applied, "cityhall-answer-before-applied", "cityhall", \
    "A change is answered when it is durable, before reads see it.") \
  X(answer_failed_change, "cityhall-answer-failed-change", "cityhall", \
    "A change that could not be stored is reported as successful.") \
  X(rename_snapshot_before_sync, "cityhall-rename-snapshot-before-sync", "cityhall", \
    "A snapshot is renamed into place without a sync (D1).") \
  X(skip_snapshot_directory_sync, "cityhall-skip-snapshot-directory-sync", "cityhall", \
    "The log is compacted before the snapshot's directory entry is synced (D1, D3).") \
  X(compact_before_snapshot, "cityhall-compact-before-snapshot", "cityhall", \
    "The log is compacted before the snapshot that replaces its beginning is durable (D3).") \
  X(compact_beyond_snapshot, "cityhall-compact-beyond-snapshot", "cityhall", \
    "The log is compacted up to its end, beyond the snapshot.") \
  X(announce_snapshot_at_applied_position, "cityhall-announce-snapshot-at-applied-position", "cityhall", \
    "An older snapshot is sent with the current applied position.") \
  X(apply_snapshot_record_again, "cityhall-apply-snapshot-record-again", "cityhall", \
    "After a restart the record that the snapshot ends with is applied once more.") \
  X(keep_state_after_rewind, "cityhall-keep-state-after-rewind", "cityhall", \
    "A replica keeps the state produced by records that were truncated.") \
  X(keep_snapshot_of_lost_records, "cityhall-keep-snapshot-of-lost-records", "cityhall", \
    "A snapshot that contains diverged records is not discarded with them.") \
  X(forget_interrupted_installation, "cityhall-forget-interrupted-installation", "cityhall", \
    "The log is not reset after a crash interrupts the installation of a snapshot.") \
  X(ignore_min_position, "cityhall-ignore-min-position", "cityhall", \
    "A read does not wait for its minimum position.") \
  X(compare_positions_by_index, "cityhall-compare-positions-by-index", "cityhall", \
    "A record counts as held when any record has its index.") \
  X(snapshot_sees_later_writes, "cityhall-snapshot-sees-later-writes", "cityhall", \
    "A snapshot includes changes made while it is being written.") \
  X(end_with_failed_snapshot, "cityhall-end-with-failed-snapshot", "cityhall", \
    "A node stops when it cannot write a snapshot.") \
  X(follow_any_history, "cityhall-follow-any-history", "cityhall", \
    "A replica adopts an unrelated leader's history without being configured to.") \
  X(hide_full_disk, "cityhall-hide-full-disk", "cityhall", \
    "A leader that rejects changes because its disk is full reports that it is healthy.") \
  X(read_damaged_payload, "chain-read-damaged-payload", "chain", \
    "A cursor checks only the headers of records in a file.") \
  X(keep_quiet_segment, "chain-keep-quiet-segment", "chain", \
    "Retention never ends the active segment.") \
  X(refuse_new_copy, "chain-refuse-new-copy", "chain", \
    "A source that has dropped records serves no new follower.") \
  X(follow_emptied_source, "chain-follow-emptied-source", "chain", \
    "By default a follower discards its log for a source that shares no record.") \
  X(truncate_for_lagging_source, "chain-truncate-for-lagging-source", "chain", \
    "A follower truncates its log for a source that is only behind.") \
  X(ignore_growth_during_search, "chain-ignore-growth-during-search", "chain", \
    "A source under repair reports a divergence at what was its end when the search began.") \
  X(stay_with_silent_source, "chain-stay-with-silent-source", "chain", \
    "A follower waits for a silent source for ever.")
// clang-format on
