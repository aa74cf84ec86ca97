// The mutants of the rules for slow links and overload.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_LOAD_MUTANTS(X) \
  X(heartbeats_wait, "load-heartbeats-wait", "load", \
    "Heartbeats wait behind a long record, and only a whole frame counts as contact.") \
  X(break_grace, "load-break-grace", "load", \
    "A successor does not renew the sessions that its predecessor has confirmed by heartbeats.")
// clang-format on
