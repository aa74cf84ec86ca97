// The mutants of replicated services and their clients.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_CLIENT_MUTANTS(X) \
  X(repeat_in_new_session, "client-repeat-in-new-session", "client", \
    "A command that may have been applied in a lost session is sent again in the next one.") \
  X(read_without_barrier, "client-read-without-barrier", "client", \
    "A member serves a read from its applied state, however far that lags.") \
  X(lease_by_calendar, "client-lease-by-calendar", "client", \
    "A restarted leader takes the time of its first record from its wall clock.") \
  X(hide_watch_gap, "client-hide-watch-gap", "client", \
    "A member that no longer has a watch's next changes skips to its oldest one without reporting the gap.") \
  X(resume_watch_late, "client-resume-watch-late", "client", \
    "A watch that resumes at another member starts one record too late.")
// clang-format on
