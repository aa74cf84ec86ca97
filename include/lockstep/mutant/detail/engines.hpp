// The mutants of a service outside Raft.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_ENGINE_MUTANTS(X) \
  X(keep_history_after_loss, "engine-keep-history-after-loss", "engine", \
    "A leader that may lack records begins no history.") \
  X(reuse_lost_indexes, "engine-reuse-lost-indexes", "engine", \
    "A new history uses the indexes of lost records again.") \
  X(read_without_peers, "engine-read-without-peers", "engine", \
    "A leader outside Raft reads without asking whether it still leads.") \
  X(keepalives_wait, "engine-keepalives-wait", "engine", \
    "Outside Raft a keepalive waits for the records before it.") \
  X(apply_while_held, "engine-apply-while-held", "engine", \
    "Outside Raft records are applied while a snapshot reads the state in pieces.") \
  X(keep_log_before_upgrade, "engine-keep-log-before-upgrade", "engine", \
    "Outside Raft a later release replays the records before an upgrade.")
// clang-format on
