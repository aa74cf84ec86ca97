// The mutants of Raft's core and node.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_RAFT_MUTANTS(X) \
  X(skip_term_persist, "raft-skip-term-persist", "raft", \
    "A node enters a later term without persisting it.") \
  X(skip_vote_persist, "raft-skip-vote-persist", "raft", \
    "A node grants a vote without persisting it.") \
  X(forget_lease_at_start, "raft-forget-lease-at-start", "raft", \
    "After a restart a node votes at once, though it may have confirmed a lease.") \
  X(check_new_half_only, "raft-check-new-half-only", "raft", \
    "In a joint configuration a majority of the new voters alone passes the leader's quorum check.") \
  X(skip_check_quorum, "raft-skip-check-quorum", "raft", \
    "A leader that does not hear from a quorum does not step down.") \
  X(skip_disk_stall_check, "raft-skip-disk-stall-check", "raft", \
    "A leader whose disk stalls does not step down.") \
  X(skip_pre_vote, "raft-skip-pre-vote", "raft", \
    "A node that hears no leader starts a new term without a pre-vote.") \
  X(pre_vote_raises_term, "raft-pre-vote-raises-term", "raft", \
    "A node adopts the term that a pre-vote only proposes.") \
  X(accept_older_term, "raft-accept-older-term", "raft", \
    "Messages from older terms are treated as current.") \
  X(propose_during_transfer, "raft-propose-during-transfer", "raft", \
    "A leader accepts proposals during a leadership transfer.") \
  X(change_members_while_changing, "raft-change-members-while-changing", "raft", \
    "A membership change begins before the previous one is committed.") \
  X(change_members_before_first_commit, "raft-change-members-before-first-commit", "raft", \
    "A leader changes the members before it has committed a record of its term.") \
  X(installed_keeps_configurations, "raft-installed-keeps-configurations", "raft", \
    "A snapshot does not replace the configurations of the log that it replaces.") \
  X(install_older_snapshot, "raft-install-older-snapshot", "raft", \
    "A snapshot replaces a log that already has its last record and later ones.") \
  X(keep_window_at_disconnect, "raft-keep-window-at-disconnect", "raft", \
    "Messages lost with a connection count as in flight forever.") \
  X(keep_match_of_older_term, "raft-keep-match-of-older-term", "raft", \
    "A follower assumes that records that matched the previous leader match the new one.") \
  X(elect_by_new_half_only, "raft-elect-by-new-half-only", "raft", \
    "In a joint configuration a majority of the new voters elects a leader alone.") \
  X(stand_without_refill, "raft-stand-without-refill", "raft", \
    "A node that has lost acknowledged records campaigns (C6).") \
  X(learner_stands, "raft-learner-stands", "raft", \
    "A learner campaigns.") \
  X(witness_stands, "raft-witness-stands", "raft", \
    "A witness campaigns.") \
  X(ignore_stickiness, "raft-ignore-stickiness", "raft", \
    "A node that has just heard from its leader helps to replace it.") \
  X(same_timeout_everywhere, "raft-same-timeout-everywhere", "raft", \
    "Election timeouts are not randomized, so votes split forever.") \
  X(vote_twice, "raft-vote-twice", "raft", \
    "A node votes for every candidate of a term.") \
  X(compare_last_index_only, "raft-compare-last-index-only", "raft", \
    "The up-to-date check compares only the last index, not the last term.") \
  X(compare_last_term_only, "raft-compare-last-term-only", "raft", \
    "The up-to-date check compares only the last term, not the last index.") \
  X(vote_without_refill, "raft-vote-without-refill", "raft", \
    "A node that has lost acknowledged records votes (C6).") \
  X(count_pre_votes_as_votes, "raft-count-pre-votes-as-votes", "raft", \
    "A late answer to a pre-vote counts as a vote.") \
  X(skip_consistency_check, "raft-skip-consistency-check", "raft", \
    "A follower appends records although the preceding record's term differs from the leader's.") \
  X(truncate_what_matches, "raft-truncate-what-matches", "raft", \
    "An append truncates records that already match.") \
  X(ignore_loss, "raft-ignore-loss", "raft", \
    "A leader ignores a follower's report that it has lost acknowledged records (C6).") \
  X(forget_to_acknowledge, "raft-forget-to-acknowledge", "raft", \
    "Records that become durable while a follower knows no leader are never acknowledged.") \
  X(take_offer_as_installed, "raft-take-offer-as-installed", "raft", \
    "An offered snapshot counts as installed.") \
  X(keep_durable_index_when_truncating, "raft-keep-durable-index-when-truncating", "raft", \
    "Truncation does not lower the durable index, so the replacing records count as durable.") \
  X(keep_truncated_configuration, "raft-keep-truncated-configuration", "raft", \
    "A configuration stays in effect after its record is truncated.") \
  X(commit_before_durable, "raft-commit-before-durable", "raft", \
    "A follower commits records that are not durable locally.") \
  X(commit_what_differs, "raft-commit-what-differs", "raft", \
    "A follower commits records that are not known to match the leader's.") \
  X(acknowledge_before_durable, "raft-acknowledge-before-durable", "raft", \
    "A follower acknowledges records that are not durable.") \
  X(leader_counts_itself_before_durable, "raft-leader-counts-itself-before-durable", "raft", \
    "A leader counts its own records before its disk has them.") \
  X(commit_by_new_half_only, "raft-commit-by-new-half-only", "raft", \
    "In a joint configuration a majority of the new voters commits alone.") \
  X(commit_older_terms_by_counting, "raft-commit-older-terms-by-counting", "raft", \
    "A leader commits a record of an older term when a quorum has it.") \
  X(keep_superseded_configuration, "raft-keep-superseded-configuration", "raft", \
    "A configuration stays in effect after the next one is committed.") \
  X(leak_uncommitted, "raft-leak-uncommitted", "raft", \
    "Committed records still count as uncommitted.") \
  X(leave_joint_before_commit, "raft-leave-joint-before-commit", "raft", \
    "A joint configuration is left before it is committed.") \
  X(never_leave_joint, "raft-never-leave-joint", "raft", \
    "A joint configuration that should end automatically never ends.") \
  X(removed_leader_goes_on, "raft-removed-leader-goes-on", "raft", \
    "A leader that is no longer a voter does not step down.") \
  X(heartbeat_commits_beyond_ack, "raft-heartbeat-commits-beyond-ack", "raft", \
    "A heartbeat carries a commit index beyond the receiver's acknowledged index.") \
  X(read_by_new_half_only, "raft-read-by-new-half-only", "raft", \
    "In a joint configuration a majority of the new voters confirms reads alone.") \
  X(lease_from_answer, "raft-lease-from-answer", "raft", \
    "A lease starts when a quorum responds instead of when the request was sent.") \
  X(read_before_first_commit, "raft-read-before-first-commit", "raft", \
    "A leader answers reads before it has committed a record of its term.") \
  X(read_by_older_round, "raft-read-by-older-round", "raft", \
    "A read is confirmed by a round that began before it.") \
  X(lease_survives_transfer, "raft-lease-survives-transfer", "raft", \
    "A leader keeps serving lease reads after asking another node to campaign.") \
  X(lease_ignores_drift, "raft-lease-ignores-drift", "raft", \
    "A lease does not allow for clock drift.") \
  X(read_one_too_low, "raft-read-one-too-low", "raft", \
    "A read index is one too low.") \
  X(forget_forwarded_reads, "raft-forget-forwarded-reads", "raft", \
    "A follower's forwarded reads never complete when its leader changes.") \
  X(forget_reads_of_leader, "raft-forget-reads-of-leader", "raft", \
    "Reads that wait for a quorum get no answer when the leader steps down.") \
  X(transfer_to_who_lacks_records, "raft-transfer-to-who-lacks-records", "raft", \
    "Leadership is transferred to a node that has not caught up.") \
  X(witness_gets_ahead, "raft-witness-gets-ahead", "raft", \
    "A witness receives records that are not durable on any electable voter.") \
  X(withhold_payloads_early, "raft-withhold-payloads-early", "raft", \
    "A future witness stops receiving payloads before the change is committed.") \
  X(count_configuration_when_committed, "raft-count-configuration-when-committed", "raft", \
    "A configuration takes effect only when it is committed.") \
  X(leak_window, "raft-leak-window", "raft", \
    "The last message that an ack covers still counts as in flight.") \
  X(match_moves_back, "raft-match-moves-back", "raft", \
    "A late ack lowers a follower's match index.") \
  X(next_below_match, "raft-next-below-match", "raft", \
    "A late rejection makes the leader resend records that the follower is known to have.") \
  X(reply_before_hard_state, "raft-reply-before-hard-state", "raft", \
    "A node answers before its term and its vote are durable.") \
  X(apply_before_commit, "raft-apply-before-commit", "raft", \
    "Locally durable records are applied before they are committed.") \
  X(staged_counts_as_durable, "raft-staged-counts-as-durable", "raft", \
    "The node reports staged records to the core as durable.") \
  X(read_before_applied, "raft-read-before-applied", "raft", \
    "A read does not wait until its read index is applied.") \
  X(answer_by_any_record, "raft-answer-by-any-record", "raft", \
    "A proposal gets the result of any record that ends up at its index.") \
  X(install_without_restore, "raft-install-without-restore", "raft", \
    "An installed snapshot replaces the log but is not restored into the state machine.") \
  X(take_late_snapshot_answer, "raft-take-late-snapshot-answer", "raft", \
    "A late response about one snapshot is applied to the next.") \
  X(compact_log_before_snapshot, "raft-compact-log-before-snapshot", "raft", \
    "The log is compacted before the snapshot that replaces its records is durable.") \
  X(forget_lost_connection, "raft-forget-lost-connection", "raft", \
    "The node does not report a lost connection to the core.") \
  X(lead_with_full_disk, "raft-lead-with-full-disk", "raft", \
    "A leader ignores an append that its disk rejected.") \
  X(apply_again_after_start, "raft-apply-again-after-start", "raft", \
    "After a restart, records that the snapshot already covers are applied again.") \
  X(keep_conflicting_records, "raft-keep-conflicting-records", "raft", \
    "A follower does not truncate records that conflict with the leader's.") \
  X(go_on_with_failed_snapshots, "raft-go-on-with-failed-snapshots", "raft", \
    "A node keeps running after its snapshot store has failed.") \
  X(witness_answers_reads, "raft-witness-answers-reads", "raft", \
    "A witness serves reads although it has no state.") \
  X(learn_members_at_start_only, "raft-learn-members-at-start-only", "raft", \
    "A follower looks for configurations in its log only when it starts.") \
  X(snapshot_beyond_watermark, "raft-snapshot-beyond-watermark", "raft", \
    "A snapshot is durable before the log's watermark is, so that damage below it can look like a torn tail.") \
  X(keep_log_short_of_snapshot, "raft-keep-log-short-of-snapshot", "raft", \
    "A node that crashed between installing a snapshot and resetting its log keeps the old log.") \
  X(accept_other_groups, "raft-accept-other-groups", "raft", \
    "A node accepts peers from a separately founded group.") \
  X(follow_whoever_leads, "raft-follow-whoever-leads", "raft", \
    "A node follows a leader that lacks records that the node knows to be committed.") \
  X(forget_commit_at_start, "raft-forget-commit-at-start", "raft", \
    "A restarted node forgets its commit index.") \
  X(hide_refused_appends, "raft-hide-refused-appends", "raft", \
    "A node does not report that it cannot append.")
// clang-format on
