// The safety rules that `lifetime` checks. A rule decides when the promise would break without it. sim_run prints in
// how many seeds each has decided, because a rule that never does is not tested.
#pragma once

#include "office.hpp"

namespace lockstep::scenarios::lifetime_scenario {

enum class safety_rule : std::uint8_t {
  fewest_copies,
  smallest_quorum,
  whole_members,
  best_log,
  first_answer,
  unknown_outcome,
  final_refusal,
  watch_gap,
  watch_after_read,
  lasting_lease,
  lasting_timer,
  session_expiry,
  ask_all,  // from here on only outside Raft
  new_history,
};

inline constexpr std::array safety_rule_names = {
    "a commit has just enough copies",
    "a leader has just enough promises",
    "a member that has lost records does not count",
    "a new leader has records that one of its quorum lacks",
    "a retry at a new leader gets the first answer",
    "a call without an answer has an unknown outcome",
    "a refused call never takes effect",
    "a watch that cannot go on gets a gap",
    "a watch continues where a read ended",
    "a lease outlasts its leader",
    "a timer outlasts its leader",
    "a client gives its session up before the group ends it",
    "a successor of a lone leader asks each member in reach",
    "a loss begins a history",
};

inline void note_decision(sim::simulation& run, safety_rule which) {
  run.cover(decided_prefix + std::string(safety_rule_names.at(static_cast<std::size_t>(which))));
}

inline void announce_rules(sim::simulation& run, engine kind) {
  const std::size_t count = kind == engine::raft ? std::size_t(safety_rule::ask_all) : safety_rule_names.size();
  for (std::size_t at = 0; at != count; ++at) run.cover(rule_prefix + std::string(safety_rule_names[at]));
}

}  // namespace lockstep::scenarios::lifetime_scenario
