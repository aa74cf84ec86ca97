// older_peers: the adapter for shipping nodes of earlier releases. This file has its part on the wire,
// detail/succession_older_peers.hpp its judgements, and detail/node_older_peers.hpp what a node does in its own roles.
//
//   release     it can                                      so this node
//   0.3.0       meet(), last_of() and hand_over()           makes a summary of their answers
//   0.4.0       consult(), without summary::details         leaves those out, and writes no rule
//
// A state without state::claim_kind() makes its node one of the second row. A summary's `instance` shows what its
// sender reads: rules if it is even, and summary_details::in_conflict if it has a mark.
#pragma once

#include "lockstep/shipping/program.hpp"

namespace lockstep::shipping::detail {

inline constexpr std::uint64_t rivals_mark = 0x52'49'54;

inline std::uint64_t instance_from(std::uint64_t random, bool knows_rules) {
  return random << 24 | rivals_mark | (knows_rules ? 0 : 1);
}
inline bool knows_rules(const summary& node) { return !node.is_legacy() && node.instance % 2 == 0; }
inline bool reads_rivals(const summary& node) { return (node.instance & 0xff'ff'fe) == rivals_mark; }

/// Whether the group of this leader, or of this caller, may have a member that knows no rules.
inline bool shows_older_member(const summary& node) {
  return !knows_rules(node) || (node.details && node.details->has_older_members);
}

/// @return the answer in a form that `caller` can read. @throws error if there is none.
inline summary answer_for(const summary& caller, summary own) {
  if (knows_rules(caller)) return own;
  if (own.latest().rule) {
    throw error(fault::refused, caller.name + " runs an earlier version, which cannot read the records of " + own.name +
                                    "; upgrade it");
  }
  if (!reads_rivals(caller)) own.details.reset();
  return own;
}

/// What a node of 0.3.0 has told.
inline summary legacy_summary(const standing& told, const std::string& where) {
  summary made;
  made.name = told.leads ? told.latest.leader : where;
  made.address = where;
  made.is = told.leads ? phase::leading : phase::following;
  made.leader.owns_latest = told.leads;
  made.log.leaders.latest = told.latest;
  return made;
}

/// Calls basic_program::consult(). Without a rule, the other node needs no details, and may not know them.
template <environment Env>
awaitable<std::optional<summary>> consult(basic_program<Env>& by, std::string where, question asked) {
  if (!asked.from.latest().rule && !(asked.from.details && asked.from.details->in_conflict)) asked.from.details.reset();
  return by.consult(std::move(where), std::move(asked));
}

/// The same, but it also gets a summary of a node of 0.3.0. Such a node steps down for any higher claim that it hears
/// of, and promises only if it has led.
template <environment Env>
awaitable<std::optional<summary>> consult_any_release(basic_program<Env>& by, std::string where, question asked) {
  std::optional<summary> answer = co_await consult(by, where, asked);
  if (!answer || !answer->is_legacy()) co_return answer;
  standing own;
  if (asked.from.leads()) own = {asked.from.latest(), true};
  own.latest.address = asked.from.address;
  const std::optional<standing> theirs = co_await by.meet(where, own);
  if (!theirs) co_return std::nullopt;
  summary made = legacy_summary(*theirs, where);
  std::optional<handed_over> handed;
  if (asked.wanted.epoch != 0) handed = co_await by.hand_over(where, asked.wanted);
  std::optional<position> last;
  if (handed) {
    last = handed->last;
    made.is = phase::following;
    made.promised = asked.wanted;
  } else if (theirs->latest.database != 0) {
    last = co_await by.last_of(where);
  }
  made.leader.is_stopping = !last;
  made.log.last = made.log.last_write = made.leader.durable = last.value_or(position());
  co_return made;
}

}  // namespace lockstep::shipping::detail
