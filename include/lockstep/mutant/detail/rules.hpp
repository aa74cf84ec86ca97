// The deliberate bugs in the rule that a shipping leader's claim records. See lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_RULE_MUTANTS(X) \
  X(confirm_by_new_rule, "succession-confirm-by-new-rule", "succession", \
    "A change counts once the new rule has stored it, although the old one has not.") \
  X(count_by_unconfirmed_rule, "succession-count-by-unconfirmed-rule", "succession", \
    "A successor counts only by the newest rule, although its claim is not confirmed.") \
  X(count_heir_as_holder, "succession-count-heir-as-holder", "succession", \
    "A member with a new directory acknowledges for its old seat, although other seats are left.") \
  X(trust_restored_leader, "succession-trust-restored-leader", "succession", \
    "A leader that lacks acknowledged records of its last epoch still counts.") \
  X(rank_logs_by_applied, "succession-rank-logs-by-applied", "succession", \
    "A successor compares the logs of one epoch by what is applied, not by what is stored.") \
  X(follow_despite_promise, "succession-follow-despite-promise", "succession", \
    "A member follows its old leader again, although it has promised a successor.") \
  X(acknowledge_inherited_tail, "succession-acknowledge-inherited-tail", "succession", \
    "A successor's claim calls all records before it acknowledged.") \
  X(apply_tail_at_start, "succession-apply-tail-at-start", "succession", \
    "A member that starts again applies its whole log, acknowledged or not.") \
  X(tell_before_own_sync, "succession-tell-before-own-sync", "succession", \
    "A leader tells its followers that a record is acknowledged before it has synced it.") \
  X(resume_shipped_epoch, "succession-resume-shipped-epoch", "succession", \
    "A leader that starts again goes on in an epoch whose records it has shipped before its sync.") \
  X(cover_by_names, "succession-cover-by-names", "succession", \
    "A promotion reports no loss if all members answer, although too few have their data.") \
  X(forget_reported_loss, "succession-forget-reported-loss", "succession", \
    "A leader's next claim forgets the loss that its promotion has reported.")
// clang-format on
