// The mutants of the rules that keep a service's state right.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_SERVICE_MUTANTS(X) \
  X(skip_unknown_record, "service-skip-unknown-record", "service", \
    "A member skips a committed record that it cannot decode.") \
  X(admit_any_request, "service-admit-any-request", "service", \
    "The leader logs a request that only some members can apply.") \
  X(upgrade_without_all, "service-upgrade-without-all", "service", \
    "The leader upgrades the group while a member is down.") \
  X(ignore_other_shapes, "service-ignore-other-shapes", "service", \
    "The leader upgrades the group to its own types, whatever the others announce.") \
  X(run_with_unfit_shape, "service-run-with-unfit-shape", "service", \
    "A member serves a group whose types contradict its own.") \
  X(ignore_moved_names, "service-ignore-moved-names", "service", \
    "Swapped fields of one type are taken for the same shape.") \
  X(drop_used_field, "service-drop-used-field", "service", \
    "A client drops a new field that the group lacks, although it has a value.") \
  X(answer_in_own_shape, "service-answer-in-own-shape", "service", \
    "An upgraded member answers with its new fields before the group has them.") \
  X(snapshot_in_own_shape, "service-snapshot-in-own-shape", "service", \
    "An upgraded member writes its new fields into snapshots before the group has them.") \
  X(keep_early_fields, "service-keep-early-fields", "service", \
    "New fields of the state keep what each member has put there since its own restart.") \
  X(own_version_at_once, "service-own-version-at-once", "service", \
    "The context shows a member's own version before all members have it.") \
  X(own_timers_at_once, "service-own-timers-at-once", "service", \
    "An upgraded member runs its timers before all members have them.") \
  X(compare_rejection_texts, "service-compare-rejection-texts", "service", \
    "A reworded rejection counts as a divergence.") \
  X(never_tick, "service-never-tick", "service", \
    "The leader of an idle group writes no record when a deadline is due.") \
  X(share_session_limits, "service-share-session-limits", "service", \
    "A new session's expiry applies to all sessions.") \
  X(evict_sessions, "service-evict-sessions", "service", \
    "A new session evicts the oldest one when the group has a few.") \
  X(ignore_results, "service-ignore-results", "service", \
    "Members do not compare their results.") \
  X(ignore_states, "service-ignore-states", "service", \
    "Members do not compare their states by themselves.") \
  X(no_idle_checkpoint, "service-no-idle-checkpoint", "service", \
    "An idle group never ends its period of comparing.") \
  X(majority_stops, "service-majority-stops", "service", \
    "The members that agree stop, instead of the one that differs.") \
  X(compare_partial_periods, "service-compare-partial-periods", "service", \
    "A member that has restarted within a period compares its results with those of the whole period.") \
  X(map_view_sees_changes, "service-map-view-sees-changes", "service", \
    "A snapshot of a cow_map sees later changes.") \
  X(replay_stored_state, "service-replay-stored-state", "service", \
    "A member replays its log into a state on disk.") \
  X(compact_before_sync, "service-compact-before-sync", "service", \
    "The log is compacted before the state on disk is durable.") \
  X(forget_stored_sessions, "service-forget-stored-sessions", "service", \
    "A member with a state on disk starts without its sessions.") \
  X(send_placeholder, "service-send-placeholder", "service", \
    "A lagging member is sent the placeholder of a state on disk.") \
  X(snapshot_together, "service-snapshot-together", "service", \
    "All members take their snapshots at the same record.") \
  X(work_when_deposed, "service-work-when-deposed", "service", \
    "The leader's work goes on after its leadership has ended.") \
  X(deny_lost_answer, "service-deny-lost-answer", "service", \
    "A command whose answer is lost counts as not applied.") \
  X(notice_loss_late, "service-notice-loss-late", "service", \
    "A client that cannot reach its group keeps its session beyond the expiry.") \
  X(back_up_old_state, "service-back-up-old-state", "service", \
    "A backup is the snapshot that the member happens to have.")
// clang-format on
