// The deliberate bugs in how a group survives damage and mistakes. See lockstep/mutant.hpp.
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
    "A leader sends a damaged record again and again.") \
  X(order_without_log, "sequencer-order-without-log", "sequencer", \
    "A node whose log was removed starts with a new one, and counts in a takeover.") \
  X(forget_other_files, "sequencer-forget-other-files", "sequencer", \
    "A member whose order was removed ignores that its election's files exist.") \
  X(count_lost_answers, "sequencer-count-lost-answers", "sequencer", \
    "A new leader counts a log that has lost records in its majority.") \
  X(ignore_reminder, "sequencer-ignore-reminder", "sequencer", \
    "A node with an empty disk ignores that its leader has its acknowledgement.") \
  X(end_refill_early, "sequencer-end-refill-early", "sequencer", \
    "A repair ends before the node has all that it may have acknowledged.") \
  X(answer_with_damage, "sequencer-answer-with-damage", "sequencer", \
    "A node answers a repeated fetch without verifying its own record.") \
  X(mend_without_supplying, "catchup-mend-without-supplying", "catchup", \
    "A node that waits for copies at its start supplies none itself.") \
  X(ship_damage_unverified, "catchup-ship-damage-unverified", "catchup", \
    "A source does not verify the record that a follower has rejected.") \
  X(take_unproven_patch, "log-take-unproven-patch", "log", \
    "A damaged record is replaced by any record that continues the log.") \
  X(keep_damaged_header, "log-keep-damaged-header", "log", \
    "The scrubber does not reread the headers of segments.") \
  X(add_wrong_machine, "upkeep-add-wrong-machine", "upkeep", \
    "A leader adds a member without looking at the node at its address.") \
  X(ignore_listed_move, "upkeep-ignore-listed-move", "upkeep", \
    "A leader never commits the address to which a member has moved.") \
  X(trust_stale_list, "upkeep-trust-stale-list", "upkeep", \
    "A leader commits a listed address at which the member does not answer.") \
  X(never_tell_removed, "upkeep-never-tell-removed", "upkeep", \
    "A member that was removed while it was down is not told.") \
  X(ready_while_stalled, "upkeep-ready-while-stalled", "upkeep", \
    "A node does not report a write that never ends.") \
  X(ready_while_behind, "upkeep-ready-while-behind", "upkeep", \
    "A follower is ready although it lacks committed records.") \
  X(wait_for_dead_leader, "upkeep-wait-for-dead-leader", "upkeep", \
    "Followers wait a whole election timeout for a leader whose port is closed.") \
  X(never_fetch_snapshot, "upkeep-never-fetch-snapshot", "upkeep", \
    "A node with a damaged snapshot takes no other member's.") \
  X(keep_damaged_snapshot, "upkeep-keep-damaged-snapshot", "upkeep", \
    "A running node does not reread its snapshot.") \
  X(never_spread, "host-never-spread", "host", \
    "A host leaves its leaders where they were elected.") \
  X(mend_without_followers, "catchup-mend-without-followers", "catchup", \
    "A fixed leader with a damaged log asks no follower.")
// clang-format on
