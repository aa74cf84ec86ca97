// The mutants of the sequencer, the election and the membership.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_ORDERING_MUTANTS(X) \
  X(deliver_without_majority, "sequencer-deliver-without-majority", "sequencer", \
    "A leader delivers messages that are durable locally but not on a majority.") \
  X(take_over_alone, "sequencer-take-over-alone", "sequencer", \
    "A new leader does not wait for a majority to report their logs.") \
  X(adopt_longest_order, "sequencer-adopt-longest-order", "sequencer", \
    "A new leader adopts the longest order even if another has a later epoch.") \
  X(lead_before_durable, "sequencer-lead-before-durable", "sequencer", \
    "A new leader starts before the adopted order is durable locally.") \
  X(lead_epoch_twice, "sequencer-lead-epoch-twice", "sequencer", \
    "A restarted node leads the same epoch again.") \
  X(lead_on, "sequencer-lead-on", "sequencer", \
    "A leader keeps numbering messages when the election reports no leader.") \
  X(follow_older_leader, "sequencer-follow-older-leader", "sequencer", \
    "A node follows the leader of an older epoch again.") \
  X(forget_numbered_at_takeover, "sequencer-forget-numbered-at-takeover", "sequencer", \
    "A new leader does not know which messages it has numbered and not delivered.") \
  X(number_again, "sequencer-number-again", "sequencer", \
    "A retry of a delivered message gets a second number.") \
  X(answer_when_numbered, "sequencer-answer-when-numbered", "sequencer", \
    "A message is answered as ordered when it is numbered.") \
  X(trust_indexes, "sequencer-trust-indexes", "sequencer", \
    "A follower assumes that its record matches the leader's if the index is equal.") \
  X(accept_epoch_at_once, "sequencer-accept-epoch-at-once", "sequencer", \
    "A follower accepts an epoch before it has all the records that its leader started with.") \
  X(acknowledge_staged, "sequencer-acknowledge-staged", "sequencer", \
    "A follower acknowledges records that are only staged.") \
  X(deliver_unmatched, "sequencer-deliver-unmatched", "sequencer", \
    "A follower delivers records of its own that it has not compared with the leader's.") \
  X(never_ask_for_gaps, "sequencer-never-ask-for-gaps", "sequencer", \
    "A follower does not request missing records.") \
  X(post_before_hard_state, "sequencer-post-before-hard-state", "sequencer", \
    "Messages leave before the epoch and the leader that they name are durable.") \
  X(skip_epoch_write, "sequencer-skip-epoch-write", "sequencer", \
    "A new epoch or its leader is not persisted.") \
  X(staged_is_delivered, "sequencer-staged-is-delivered", "sequencer", \
    "A node treats staged records as durable.") \
  X(checkpoint_without_senders, "sequencer-checkpoint-without-senders", "sequencer", \
    "A checkpoint has no table of senders.") \
  X(checkpoint_ahead, "sequencer-checkpoint-ahead", "sequencer", \
    "A checkpoint covers the whole log, including undelivered records.") \
  X(trust_checkpoint, "sequencer-trust-checkpoint", "sequencer", \
    "A checkpoint is used although the log's history has changed since.") \
  X(deliver_again_after_start, "sequencer-deliver-again-after-start", "sequencer", \
    "An application that reports its position at start gets all messages again.") \
  X(take_back_silently, "sequencer-take-back-silently", "sequencer", \
    "The application is not notified when messages are rolled back.") \
  X(truncate_silently, "sequencer-truncate-silently", "sequencer", \
    "The log drops messages before the program could save them.") \
  X(stop_without_room_for_checkpoint, "sequencer-stop-without-room-for-checkpoint", "sequencer", \
    "A node stops when the disk is too full for a checkpoint.") \
  X(keep_unsent_messages, "sequencer-keep-unsent-messages", "sequencer", \
    "Queued messages about the log are still sent after it was truncated.") \
  X(grant_two_claims, "election-grant-two-claims", "election", \
    "A node agrees to a second leader of one epoch.") \
  X(lead_without_majority, "election-lead-without-majority", "election", \
    "With the majority gate, a candidate leads after the first agreement.") \
  X(lead_unheard, "election-lead-unheard", "election", \
    "With the majority gate, a leader that does not hear from a majority does not step down.") \
  X(displace_lower_leader, "election-displace-lower-leader", "election", \
    "A returning node campaigns against a lower leader, as in the paper.") \
  X(ignore_higher_node, "election-ignore-higher-node", "election", \
    "A candidate does not yield to a live higher node.") \
  X(follow_earlier_epoch, "election-follow-earlier-epoch", "election", \
    "A node follows the leader of an epoch earlier than its own.") \
  X(lead_known_epoch, "election-lead-known-epoch", "election", \
    "A new leader reuses the highest known epoch instead of starting a new one.") \
  X(keep_two_leaders, "election-keep-two-leaders", "election", \
    "Two leaders of one epoch both keep leading after their partition ends.") \
  X(count_own_pause, "election-count-own-pause", "election", \
    "A process counts its own pause as silence of its peers.") \
  X(tell_epoch_before_durable, "election-tell-epoch-before-durable", "election", \
    "A node announces an epoch or agrees to a leader before that is durable.") \
  X(forget_agreement, "election-forget-agreement", "election", \
    "A restarted node remembers its epoch but not the leader that it agreed to.") \
  X(lead_while_disk_stalls, "election-lead-while-disk-stalls", "election", \
    "A leader reports that it stepped down only after the next epoch is durable.") \
  X(elect_without_new_members, "election-elect-without-new-members", "election", \
    "The election ignores members that joined after the start.") \
  X(dial_once, "election-dial-once", "election", \
    "A failed connection to a member is not retried.") \
  X(take_older_list, "membership-take-older-list", "membership", \
    "A delayed member list replaces a newer one.") \
  X(announce_changes_only, "membership-announce-changes-only", "membership", \
    "A leader announces its member list only when it changes.") \
  X(keep_who_left, "membership-keep-who-left", "membership", \
    "A node that leaves stays on the member list.") \
  X(hide_leader, "membership-hide-leader", "membership", \
    "A node ignores a redirect to the leader.") \
  X(ask_seeds_once, "membership-ask-seeds-once", "membership", \
    "A node that gets no answer does not ask its seeds again.") \
  X(keep_clusters_apart, "membership-keep-clusters-apart", "membership", \
    "A node does not inform an outdated leader of the newer one when it receives that leader's list.") \
  X(forget_seeds, "membership-forget-seeds", "membership", \
    "A leader announces its list only to members, not to its seeds.") \
  X(follow_first_leader, "membership-follow-first-leader", "membership", \
    "The membership learns only of the first leader.") \
  X(count_from_reply, "lease-count-from-reply", "lease", \
    "A leader counts its lease from the arrival of a reply.") \
  X(forget_promise, "lease-forget-promise", "lease", \
    "A restarted node backs a candidate at once.") \
  X(trust_stored_role, "lease-trust-stored-role", "lease", \
    "leads() does not read the clock.")
// clang-format on
