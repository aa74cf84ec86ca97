// The mutants of shared work: batched commands and reads, and the journal.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_BATCH_MUTANTS(X) \
  X(trust_lost_batch, "batch-trust-lost-batch", "batch", \
    "The commands of a batch whose answer was lost count as not sent.") \
  X(trust_unanswered, "batch-trust-unanswered", "batch", \
    "A command that the leader has taken from a batch, but not answered, counts as not sent.") \
  X(trust_late_seat, "batch-trust-late-seat", "batch", \
    "A command that times out in a batch that was sent counts as not sent.") \
  X(shift_answers, "batch-shift-answers", "batch", \
    "The answer for a caller that has left goes to the next caller of its batch.") \
  X(read_batch_without_barrier, "batch-read-without-barrier", "batch", \
    "A member serves a batch of reads from its applied state, however far that lags.") \
  X(checkpoint_skips_sealed, "host-checkpoint-skips-sealed", "host", \
    "A checkpoint drops the copies of full segments without syncing those.") \
  X(release_skips_sealed, "host-release-skips-sealed", "host", \
    "The journal voids the copies of a log after syncing only its last segment.") \
  X(release_keeps_copies, "host-release-keeps-copies", "host", \
    "The journal's copies stay valid when their log is truncated or reset.")
// clang-format on
