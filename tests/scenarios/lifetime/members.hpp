// The procedures of `lifetime` that change Raft's members, their disks or addresses. See docs/machines.md.
#pragma once

#include "site.hpp"

#include "lockstep/raft/moved_members.hpp"

namespace lockstep::scenarios::lifetime_scenario {

/// An empty node with a list of founders can learn of the group only from a member at a listed address.
inline bool would_meet_group(site& in, const machine& empty) {
  const auto is_listed = [&in](const machine& it) { return in.founders.contains(it.id) && !it.has_moved(); };
  return is_listed(empty) && std::any_of(in.voter_ids.begin(), in.voter_ids.end(), [&](node_id id) {
           return id != empty.id && is_listed(in.at(id)) && in.at(id).is_up() && in.at(id).status().applied != 0;
         });
}

inline void start_empty(site& in, const site::machines& all) {
  for (machine* each : all) in.wipe(*each);
  const auto would_meet = [&in](const machine* it) { return would_meet_group(in, *it); };
  const bool has_old_options = std::any_of(all.begin(), all.end(), would_meet) && in.slips("old options");
  if (has_old_options) in.calm();
  for (machine* each : all) {
    if (has_old_options && would_meet(each)) each->listed = in.founders;
    in.start(*each);
  }
  if (has_old_options) in.pass(2s);
  in.dawdle(5s);
}

/// Whether a new member must apply a write, because no snapshot will cover it.
inline bool must_replay(site& in) {
  const auto has_no_snapshot = [&in](node_id id) { return in.at(id).is_up() && in.at(id).status().snapshot == 0; };
  return in.current.version == 0 && in.check.length() != 0 && !in.suspect &&
         in.with.node.snapshot_after_bytes == raft::node_options().snapshot_after_bytes &&
         std::all_of(in.member_ids.begin(), in.member_ids.end(), has_no_snapshot);
}

inline void add_with_wrong_build(site& in, machine& it) {
  in.wipe(it);
  it.code = in.agreed != 0 ? build{.version = in.agreed - 1} : build{.is_broken = true};
  if (in.random.chance(0.5)) in.start(it);
  in.add(it);
  if (!it.is_on()) in.start(it);
  const bool is_promoted = in.try_change(raft::change_type::add_voter, it).empty();
  const bool was_spared_writes = it.code.is_broken && it.is_up() && it.status().snapshot != 0;  // one was under way
  if (is_promoted && !was_spared_writes) fail(it.host.name + " was promoted, although its build cannot apply the log");
  it.kill();
  it.code = in.current;
  in.start(it);
  in.promote(it);
}

/// Whether a removed node may be added again as it is. A build that declares its oldest version may refuse its data,
/// and one that does not applies old records with its new code (docs/changing.md).
inline bool can_rejoin(site& in, const machine& it) {
  const machine& voter = in.at(*in.voter_ids.begin());
  if (!it.is_up() || !voter.is_up() || it.status().group != voter.status().group) return false;
  if (in.current.oldest == 0) return true;
  const page has = it.state().read(look());
  const bool replays_writes = !has.newest.empty() && has.newest.back().index > it.status().snapshot;
  return !in.current.is_guarded && (has.version >= in.current.oldest || !replays_writes);
}

/// @return false if the operator has stopped halfway.
inline bool admit(site& in, machine& it, bool may_stop) {
  if (std::exchange(it.code, in.current) != in.current) in.restart(it);
  in.add(it);
  if (may_stop && in.random.chance(0.5) && in.slips("halfway")) return false;
  in.dawdle(1s);
  in.promote(it);
  if (in.random.chance(0.3)) (void)in.transfer(it);
  return true;
}

inline bool bring_in(site& in, machine& it, bool may_stop) {
  if ((in.agreed != 0 || (must_replay(in) && in.random.chance(0.3))) && in.slips("wrong build")) {
    add_with_wrong_build(in, it);
    return true;
  }
  if (!can_rejoin(in, it) || !in.slips("old data")) start_empty(in, {&it});
  return admit(in, it, may_stop);
}

inline machine& spare_machine(site& in) {
  const site::machines unused = in.those([](const machine& it) { return !it.past.is_used; });
  return *(unused.empty() || in.random.chance(0.4) ? in.outsiders() : unused).front();
}

inline void retire(site& in, machine& it) {
  in.remove(it);
  if (!in.slips("removed node runs")) return in.stop(it);
  if (!it.is_on()) in.start(it);
}

/// Also finishes an addition that has stopped halfway.
inline void add_member(site& in) {
  for (const machine* each : in.members()) {
    if (!in.voter_ids.contains(each->id)) return in.promote(*each);
  }
  (void)bring_in(in, spare_machine(in), true);
}

inline void grow(site& in) {
  while (in.voter_ids.size() < 3) add_member(in);
}

inline void remove_member(site& in) {
  machine& it = *(in.voter_ids.size() > 1 ? in.members() : in.those([&in](const machine& each) {
                   return in.member_ids.contains(each.id) && !in.voter_ids.contains(each.id);
                 })).front();
  if (in.can_spare(it) && in.random.chance(0.5)) in.stop(it);
  retire(in, it);
}

inline void replace_member(site& in) {
  machine& old = *in.members().front();
  machine& next = spare_machine(in);
  const bool is_dead = in.can_spare(old) && in.random.chance(0.7);
  if (in.random.chance(0.4)) {
    old.request_snapshot();
    in.dawdle(1s);
  }
  if (is_dead) in.stop(old);
  const bool removes_first = is_dead && in.random.chance(0.5);
  if (removes_first) retire(in, old);
  if (bring_in(in, next, removes_first || !is_dead) && !removes_first) retire(in, old);
}

inline void change_disk(site& in) {
  machine& it = *in.voters().front();
  if (in.can_spare(it)) {
    in.stop(it);
    in.last_image.reset();
    if (in.slips("not removed first")) return start_empty(in, {&it});
  }
  in.remove(it);
  (void)bring_in(in, it, true);
}

/// For a node whose log does not show its removal. It must know before any member can tell it again.
inline void require_lasting_removal(site& in, machine& it) {
  const auto was_told = [&it] {
    return it.is_up() && it.status().removed && it.status().core.members.is_member(it.id);
  };
  if (!was_told()) return;
  in.calm();
  if (in.run.in().run_until(std::not_fn(was_told), 5s)) return;  // no disk is slower than that
  in.restart(it);
  if (in.run.in().run_until([&it] { return it.is_up(); }, 1s) && !it.status().removed)
    fail(it.host.name + " has forgotten its removal");
}

inline void revive_outsider(site& in) {
  machine& it = *in.forgotten().front();
  in.restart(it);
  in.dawdle(2s);
  if (in.random.chance(0.3)) require_lasting_removal(in, it);
  if (in.member_ids.size() < 5 && can_rejoin(in, it) && in.random.chance(0.7)) (void)admit(in, it, true);
}

inline void move_one(site& in) {
  machine& it = *in.members().front();
  in.last_image.reset();
  in.stop(it);
  it.where = address_of(it.id, !it.has_moved());
  in.start(it);
  if (in.random.chance(0.5)) in.add(it);  // otherwise the member announces its address
  in.await_health();
}

inline void move_all(site& in) {
  address_list moved;
  in.last_image.reset();
  for (machine* each : in.members()) {
    in.stop(*each);
    each->where = address_of(each->id, !each->has_moved());
    moved[each->id] = each->where;
  }
  for (machine* each : in.members()) {
    const auto move = [&moved](sim::env& on) { return raft::move_members(on, data_directory, moved); };
    in.insist("move_members() fails", [&] { return each->run_tool(move); });
  }
  for (machine* each : in.members()) in.start(*each);
  in.await_health();
}

}  // namespace lockstep::scenarios::lifetime_scenario
