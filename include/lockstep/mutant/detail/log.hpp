// The mutants of the log.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_LOG_MUTANTS(X) \
  X(skip_flush_sync, "log-skip-flush-sync", "log", \
    "A group commit is written but not synced, and acknowledged as durable.") \
  X(ack_before_sync, "log-ack-before-sync", "log", \
    "A group commit is acknowledged when it is written, before its sync has ended.") \
  X(ack_what_came_during_the_sync, "log-ack-what-came-during-the-sync", "log", \
    "A completed sync also acknowledges the records that were staged while it ran.") \
  X(ack_after_failed_sync, "log-ack-after-failed-sync", "log", \
    "A failed write or sync is ignored, and its records are acknowledged (F1).") \
  X(retry_failed_sync, "log-retry-failed-sync", "log", \
    "The log retries a failed write or sync with another sync and trusts its success (F1).") \
  X(wake_waiters_of_failed_log_without_error, "log-wake-waiters-of-failed-log-without-error", "log", \
    "When the log fails, pending durable() calls return success (F1).") \
  X(watermark_before_sync, "log-watermark-before-sync", "log", \
    "The watermark advances before the sync that makes its records durable.") \
  X(skip_segment_header_sync, "log-skip-segment-header-sync", "log", \
    "A new segment is renamed into place before its header is synced (D1).") \
  X(skip_roll_directory_sync, "log-skip-roll-directory-sync", "log", \
    "A new segment is used before its directory entry is synced (F3).") \
  X(seal_before_sync, "log-seal-before-sync", "log", \
    "Under sync_policy::interval a segment is marked sealed before its records are synced.") \
  X(skip_rewrite_sync, "log-skip-rewrite-sync", "log", \
    "A file rewritten by recovery, truncation or reset is renamed into place without a sync (F2, D1).") \
  X(skip_rename_directory_sync, "log-skip-rename-directory-sync", "log", \
    "The directory is not synced after a rewritten file was renamed into place (D1).") \
  X(skip_removal_directory_sync, "log-skip-removal-directory-sync", "log", \
    "A removal, including that of a reset's intent, is not synced before the steps that depend on it (D3).") \
  X(skip_creation_directory_sync, "log-skip-creation-directory-sync", "log", \
    "The parent of a new directory is not synced (D2).") \
  X(trust_page_cache_at_open, "log-trust-page-cache-at-open", "log", \
    "Recovery trusts the cached unsealed tail instead of rewriting it (F2).") \
  X(keep_torn_tail, "log-keep-torn-tail", "log", \
    "Recovery keeps a torn tail, and new records are appended after it (C5).") \
  X(skip_sealed_check, "log-skip-sealed-check", "log", \
    "A sealed segment that has become shorter is accepted (C1).") \
  X(skip_watermark_check, "log-skip-watermark-check", "log", \
    "A bad record at or below the watermark is truncated like a torn tail (C2).") \
  X(skip_known_durable_check, "log-skip-known-durable-check", "log", \
    "A bad record at or below an index that the caller knows to be durable is truncated like a torn tail (C3).") \
  X(skip_in_flight_check, "log-skip-in-flight-check", "log", \
    "Any amount of damage after the last good record counts as a torn tail (C4).") \
  X(zeros_prove_the_end, "log-zeros-prove-the-end", "log", \
    "Zeros in place of durable records count as the clean end of the log (P1).") \
  X(skip_record_checksum, "log-skip-record-checksum", "log", \
    "A record with a valid header is accepted without verifying its chained checksum.") \
  X(chain_forgets_history, "log-chain-forgets-history", "log", \
    "The chained checksum omits the previous record's checksum, so it covers only one record.") \
  X(accept_stale_epoch, "log-accept-stale-epoch", "log", \
    "append() accepts a record with a lower epoch than the last record.") \
  X(ignore_full_disk, "log-ignore-full-disk", "log", \
    "A failed reservation of space is ignored, so a full disk fails the log instead of the append (P4).") \
  X(forget_recycled_flag, "log-forget-recycled-flag", "log", \
    "A recycled file is not marked in its header, so its old content counts as damage (P2).") \
  X(read_staged_as_durable, "log-read-staged-as-durable", "log", \
    "A reader of durable records is given staged ones too.") \
  X(cursor_skips_record_at_segment_boundary, "log-cursor-skips-record-at-segment-boundary", "log", \
    "A cursor skips the first record of the next mapped segment.") \
  X(tail_read_skips_later_chunks, "log-tail-read-skips-later-chunks", "log", \
    "A read that exhausts one chunk of the hot tail skips the later chunks.") \
  X(cursor_ignores_rewind, "log-cursor-ignores-rewind", "log", \
    "A cursor continues after records that it returned were truncated.") \
  X(keep_watermark_when_truncating, "log-keep-watermark-when-truncating", "log", \
    "The watermark is not lowered before a truncation.") \
  X(lower_watermark_unsynced, "log-lower-watermark-unsynced", "log", \
    "The lowered watermark is not synced before a truncation.") \
  X(truncate_leaves_records, "log-truncate-leaves-records", "log", \
    "truncate_suffix() leaves the truncated records in the segment file.") \
  X(truncate_leaves_segments, "log-truncate-leaves-segments", "log", \
    "truncate_suffix() does not remove the segments after the truncation point.") \
  X(reset_before_intent, "log-reset-before-intent", "log", \
    "reset() begins the new log before its intent is durable.") \
  X(ignore_reset_intent, "log-ignore-reset-intent", "log", \
    "open() does not finish a reset that a crash interrupted.") \
  X(compact_needed_segment, "log-compact-needed-segment", "log", \
    "Compaction drops one segment too many.") \
  X(ignore_lost_directory, "log-ignore-lost-directory", "log", \
    "A log keeps acknowledging after its directory is removed or replaced (D4).") \
  X(look_for_directory_when_writing_only, "log-look-for-directory-when-writing-only", "log", \
    "An idle log does not notice that its directory is gone (D4).") \
  X(rewrite_clean_log, "log-rewrite-clean-log", "log", \
    "A start after a clean stop rewrites the last segment, and fails if the disk is full.") \
  X(truncate_without_room, "log-truncate-without-room", "log", \
    "Truncation starts without space for the kept records, so a full disk fails the log.")
// clang-format on
