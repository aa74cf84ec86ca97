// The event loop of sim::world. See sim/world.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/world.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL bool world::run_next() {
  if (!is_due_by(std::numeric_limits<std::int64_t>::max())) return false;
  const detail::event_queue::entry next = queue_.pop();
  detail::event* what = next.what;
  advance(next.when.at);
  detail::event_owner* const owner = what->owner;
  if (owner) what = turn_of(*owner, what);
  if (!what) return true;
  ++events_;
  if (++at_once_ > schedule_.most_events_at_once) {
    what->finish(false);
    throw requirement_failed("more than " + std::to_string(schedule_.most_events_at_once) +
                             " events at one instant: something loops without waiting");
  }
  traced(static_cast<std::uint64_t>(now_) ^ (static_cast<std::uint64_t>(owner ? owner->number : 0) << 48) ^
         (static_cast<std::uint64_t>(what->kind) << 40));
  const in_event mark(*this, owner);
  what->finish(true);
  return true;
}

LOCKSTEP_SIM_DECL void world::run_for(duration time) {
  const detail::run_scope inside(*this);
  const std::int64_t end = now_ + time.count();
  while (is_due_by(end)) run_next();
  advance(end);
}

LOCKSTEP_SIM_DECL void world::drop_events_of(detail::event_owner& owner) {
  for (;;) {
    std::vector<detail::event*> doomed = queue_.take_all_of(&owner);
    doomed.insert(doomed.end(), owner.held.begin(), owner.held.end());
    owner.held.clear();
    owner.releasing = nullptr;
    if (doomed.empty()) return;
    for (detail::event* const each : doomed) each->finish(false);
  }
}

LOCKSTEP_SIM_DECL void world::release_held(detail::event_owner& owner) {
  if (owner.releasing || owner.held.empty()) return;
  owner.releasing = schedule(owner.computes_until, &owner, detail::event_kind::handler, [] {});
}

LOCKSTEP_SIM_DECL detail::event* world::turn_of(detail::event_owner& owner, detail::event* what) {
  const bool computes = owner.computes_until > now_;
  if (what != owner.releasing) {
    const bool waits_for_none = owner.held.empty() && !owner.blocked_until;
    if (!owner.paused && !computes && (waits_for_none || what == owner.blocked_until)) return what;
    owner.held.push_back(what);
    if (computes) release_held(owner);
    return nullptr;
  }
  owner.releasing = nullptr;
  what->finish(false);
  if (computes) release_held(owner);
  if (owner.paused || computes) return nullptr;
  while (!owner.held.empty() && owner.held.front()->kind == detail::event_kind::cancelled) {
    owner.held.front()->finish(false);
    owner.held.pop_front();
  }
  const auto next =
      owner.blocked_until ? std::find(owner.held.begin(), owner.held.end(), owner.blocked_until) : owner.held.begin();
  if (next == owner.held.end()) return nullptr;
  what = *next;
  owner.held.erase(next);
  release_held(owner);
  return what;
}

LOCKSTEP_SIM_DECL void world::note(timeline_entry entry) {
  if (!keep_timeline) return;
  if (entry.at == duration(0)) entry.at = elapsed();
  timeline_.push_back(std::move(entry));
}

}  // namespace lockstep::sim
