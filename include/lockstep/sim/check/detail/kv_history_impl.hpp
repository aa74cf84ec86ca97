// The function bodies of lockstep/sim/check/kv_history.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/sim/check/kv_history.hpp"
#include "lockstep/sim/detail/decl.hpp"

namespace lockstep::sim::check {

LOCKSTEP_SIM_DECL bool kv_operation::writes() const noexcept {
  if (outcome == kv_outcome::failed || action == kv_action::get) return false;
  return action != kv_action::compare_swap || swapped || outcome == kv_outcome::unknown;
}

LOCKSTEP_SIM_DECL kv_history::op kv_history::invoked(std::uint64_t client, std::string_view key, kv_action action,
                                                     value_id expected, value_id value, moment now) {
  kv_operation next;
  next.client = client;
  next.key = number_of(key);
  next.action = action;
  next.expected = expected;
  next.value = value;
  next.invoked = now;
  by_key_[next.key].push_back(operations_.size());
  operations_.push_back(next);
  return operations_.size() - 1;
}

LOCKSTEP_SIM_DECL kv_operation& kv_history::answered(op which, kv_outcome outcome, moment now, std::uint64_t commit) {
  kv_operation& found = operations_[which];
  found.outcome = outcome;
  found.returned = now;
  if (commit != 0) found.commit = commit;
  return found;
}

LOCKSTEP_SIM_DECL std::size_t kv_history::number_of(std::string_view key) {
  if (const auto found = numbers_.find(key); found != numbers_.end()) return found->second;
  numbers_.emplace(key, names_.size());
  names_.emplace_back(key);
  by_key_.emplace_back();
  return names_.size() - 1;
}

}  // namespace lockstep::sim::check

namespace lockstep::sim::check::detail {

LOCKSTEP_SIM_DECL std::string request_text(const kv_operation& op) {
  switch (op.action) {
    case kv_action::put: return "put " + text(op.value);
    case kv_action::get: return "get";
    case kv_action::erase: return "delete";
    case kv_action::compare_swap: return "compare-and-swap " + value_text(op.expected) + " -> " + text(op.value);
  }
  return {};
}

LOCKSTEP_SIM_DECL std::string answer_text(const kv_operation& op) {
  if (op.outcome == kv_outcome::unknown) return "unknown";
  if (op.outcome == kv_outcome::failed) return "failed";
  if (op.action == kv_action::get) return value_text(op.value);
  if (op.action == kv_action::compare_swap) return op.swapped ? "swapped" : "not swapped";
  return "done";
}

LOCKSTEP_SIM_DECL std::string operation_text(const kv_operation& op) {
  return "client " + text(op.client) + "'s " + request_text(op) + " (time " + text(op.invoked) + " to " +
         (op.returned == never ? "?" : text(op.returned)) +
         (op.commit == 0 ? "" : (op.writes() ? ", commit " : ", state ") + text(op.commit)) + ": " + answer_text(op) +
         ")";
}

}  // namespace lockstep::sim::check::detail
