// The deliberate bugs in how a Raft group survives damage and mistakes. See lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_HEALING_MUTANTS(X) \
  X(end_refill_below_target, "raft-end-refill-below-target", "raft", \
    "A damaged node votes again once it has any record of its leader's term.") \
  X(end_refill_before_term, "raft-end-refill-before-term", "raft", \
    "A damaged node votes again without a record of its leader's term.") \
  X(hurry_despite_lease, "raft-hurry-despite-lease", "raft", \
    "A follower votes early after a refused connection, although its leader may hold a lease.") \
  X(vote_without_log, "raft-vote-without-log", "raft", \
    "A node whose log was removed starts with a new one, and votes.") \
  X(remove_without_majority, "raft-remove-without-majority", "raft", \
    "A leader removes a voter although no majority of the others can be reached.") \
  X(vote_after_partial_repair, "raft-vote-after-partial-repair", "raft", \
    "A node votes although no member has supplied one of its damaged records.") \
  X(discard_damaged_log, "raft-discard-damaged-log", "raft", \
    "A damaged node always waits for a leader.") \
  X(never_scrub, "raft-never-scrub", "raft", \
    "A running node does not reread its files.") \
  X(lead_with_slow_disk, "raft-lead-with-slow-disk", "raft", \
    "A leader stays although its disk trails the quorum.") \
  X(ship_damage_again, "raft-ship-damage-again", "raft", \
    "A leader sends a damaged record again and again.")
// clang-format on
