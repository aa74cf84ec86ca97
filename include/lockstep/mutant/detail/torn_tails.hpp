// The mutants that let damage after a power loss pass for a torn tail.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_TORN_TAIL_MUTANTS(X) \
  X(never_sync_watermark, "log-never-sync-watermark", "log", \
    "A running log does not sync its watermark.") \
  X(close_without_watermark, "log-close-without-watermark", "log", \
    "close() leaves the watermark unsynced.") \
  X(cut_whole_record, "log-cut-whole-record", "log", \
    "A damaged record that was written whole, and that later records follow, counts as a torn tail (C8).") \
  X(drop_torn_tail, "log-drop-torn-tail", "log", \
    "Recovery keeps no copy of what it cuts off.") \
  X(checkpoint_without_watermarks, "log-checkpoint-without-watermarks", "log", \
    "A journal drops its copies without syncing the watermarks of their logs.") \
  X(direct_write_without_watermark, "log-direct-write-without-watermark", "log", \
    "A journal does not sync a log's watermark after a write that it has not copied.")
// clang-format on
