// What a shipping node remembers of a conflict, and how it tells its followers. shipping/succession.hpp judges.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

// A promotion gives those writes up, and their holder may be down by then.
template <environment Env>
void basic_node<Env>::note_rival(const summary& holder) {
  if (!owns_latest() || role_->rivals.size() >= detail::most_members) return;
  if (role_->rivals.insert_or_assign(holder.name, holder.latest()).second) ask_all_again();
}

template <environment Env>
std::string basic_node<Env>::other_writes(succession::answers except) const {
  std::string text;
  for (const auto& known : role_->rivals) {
    const auto is_it = [&known](const summary& each) { return each.name == known.first; };
    if (std::any_of(except.begin(), except.end(), is_it)) continue;
    text += (text.empty() ? "" : ", ") + known.first;
    text += known.second.database == latest().database ? " has other writes" : " has another database";
  }
  return text;
}

// A restart does not end a conflict: towards its rival, a leader still counts as one that has gone on.
template <environment Env>
summary basic_node<Env>::summary_for(const summary& other) {
  summary own = own_summary();
  if (!is(phase::following) && core_.is_rival(other, role_->rivals)) own.leader.is_serving = true;
  return own;
}

// A follower may be promoted next, and must then pass their epochs and name them.
template <environment Env>
void basic_node<Env>::add_rivals(summary& own) const {
  if (own.is == phase::following) return;
  if (!own.details) own.details.emplace({0, false, false, own.log.last_write, true, {}});
  own.details->in_conflict.emplace(role_->rivals);
}

template <environment Env>
void basic_node<Env>::adopt(const summary& leader) {
  peers_.adopt(leader);
  if (leader.details && leader.details->in_conflict) role_->rivals = *leader.details->in_conflict;
}

// Takes the rivals of the members on this node's side. A later promotion has answered for the earlier ones.
template <environment Env>
void basic_node<Env>::learn_rivals(succession::answers members) {
  const summary own = own_summary();
  for (const summary& each : members) {
    const bool is_later = each.latest().promoted_in() >= core_.epoch_after(latest().promoted_in());
    if (is_later && !core_.is_rival(each, role_->rivals)) role_->rivals.clear();
  }
  for (const summary& each : members) {
    if (!each.details || !each.details->in_conflict || succession::diverge(own, own, each)) continue;
    for (const auto& known : *each.details->in_conflict) {
      if (known.first != options_.name && role_->rivals.size() < detail::most_members) role_->rivals.insert(known);
    }
  }
}

}  // namespace lockstep::shipping
