// The deliberate bugs in how a sequencer group survives other disks and options. See lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_TAKEOVER_MUTANTS(X) \
  X(count_empty_log, "takeover-count-empty-log", "takeover", \
    "A new leader counts an empty log in its majority, although another log has a history.") \
  X(skip_reachable, "takeover-skip-reachable", "takeover", \
    "A takeover does not wait for a reachable member.") \
  X(forget_delivered, "takeover-forget-delivered", "takeover", \
    "After a restart a node truncates messages that it has delivered.") \
  X(truncate_unsaved, "takeover-truncate-unsaved", "takeover", \
    "A node truncates records without saving them.") \
  X(replay_unverified, "takeover-replay-unverified", "takeover", \
    "A node opens without verifying the messages that it must replay.") \
  X(ready_in_replay, "takeover-ready-in-replay", "takeover", \
    "A node is ready before it has replayed its log.") \
  X(lead_while_stalled, "takeover-lead-while-stalled", "takeover", \
    "A leader stays although its disk finishes no write.") \
  X(keep_used_epoch, "takeover-keep-used-epoch", "takeover", \
    "A leader stays although its epoch was used before.") \
  X(ignore_stored_guarantees, "takeover-ignore-stored-guarantees", "takeover", \
    "A member starts with weaker guarantees than its directory has.") \
  X(admit_other_guarantees, "takeover-admit-other-guarantees", "takeover", \
    "A member connects to one with other members or guarantees.") \
  X(found_second_group, "takeover-found-second-group", "takeover", \
    "A new member that the group refuses elects a leader of its own.") \
  X(succeed_without_fetch, "succession-succeed-without-fetch", "succession", \
    "A successor keeps its own log, although a member has a better one.") \
  X(succeed_alone, "succession-succeed-alone", "succession", \
    "A successor needs no other member, whatever min_followers is.") \
  X(count_emptied_member, "succession-count-emptied-member", "succession", \
    "The promise of a member that has lost its disk counts.") \
  X(rank_logs_by_claim, "succession-rank-logs-by-claim", "succession", \
    "A later claim makes a log the better one, although it took no write.") \
  X(return_without_comparing, "succession-return-without-comparing", "succession", \
    "A leader that starts again takes writes before it has asked the others.") \
  X(choose_epoch_alone, "succession-choose-epoch-alone", "succession", \
    "A successor takes its epoch from its own log.") \
  X(follow_other_guarantee, "succession-follow-other-guarantee", "succession", \
    "A member goes by its own min_followers, although its log has another.") \
  X(cancelled_cursor_consumes, "log-cancelled-cursor-consumes", "log", \
    "A cursor that is woken and then cancelled still consumes its batch.")
// clang-format on
