// The procedures of `lifetime` that edit the options or the list of fixed members, or move their lead. See
// docs/shipping.md and docs/sequencer.md.
#pragma once

#include "disks.hpp"

namespace lockstep::scenarios::lifetime_scenario {

inline rule draw_rule(site& in) {
  rule drawn;
  const std::size_t count = in.member_ids.size();
  if (in.kind == engine::shipping && count > 1 && in.random.chance(0.75))
    drawn.min_followers = in.random.between(1, count - 1);
  if (in.kind == engine::sequencer) drawn = {0, in.random.chance(0.8), in.random.chance(0.75)};
  return drawn;
}

inline void set_rule(site& in, const rule& next) {
  in.has_lowered = in.has_lowered || next.min_followers < in.wanted.min_followers;
  in.wanted = next;
  in.last_image.reset();
}

/// The manual's way to edit any option: no writes, equal logs, and all members stopped.
inline void stop_for_edit(site& in) {
  in.secure();
  for (sim::node* each : in.users.hosts()) in.run.in().net().isolate(*each);
  in.pass(1s);
  in.await_health();
  for (machine* each : in.members()) in.stop(*each);
  for (machine* each : in.members()) {
    if (in.kind == engine::sequencer) each->erase(each->directory + "/order/guarantees");
  }
}
inline void resume_after_edit(site& in) {
  for (machine* each : in.members()) {
    if (each->past.is_used) in.start(*each);
  }
  for (machine* each : in.members()) {
    if (!each->past.is_used) in.start(*each);
  }
  in.await_health();
  for (sim::node* each : in.users.hosts()) in.run.in().net().rejoin(*each);
}

/// Members that are down get the new options later, and so may the leader.
inline void roll_out_edit(site& in) {
  const bool stops_all = in.random.chance(0.3);
  const site::machines all =
      in.those([&in](const machine& it) { return in.member_ids.contains(it.id) && it.host.running(); });
  for (machine* each : all) {
    if (stops_all) in.stop(*each);
  }
  for (machine* each : all) {
    if (!stops_all && each->is_on() && each->leads() && in.random.chance(0.6)) continue;
    in.restart(*each);
    each->troubled_until = std::max(each->troubled_until, in.now());  // members with old options may refuse it
    in.dawdle(stops_all ? 5s : 2s);
  }
}

/// The change is forced if members are held back, so the operator makes it at the one leader, and sees it through. That
/// leader may be the successor of one that has just failed.
inline void lower_min_followers(site& in, const rule& next) {
  in.secure();
  if (!in.shell.is_idle()) {  // a promotion may be under way
    (void)in.run.in().run_until([&in] { return in.shell.is_idle(); }, 3min);
    in.secure();
  }
  machine* leader = &in.at(in.leader()->id);
  machine* const failed = in.deciders() < in.member_ids.size() && in.random.chance(0.3) ? leader : nullptr;
  if (!failed && in.random.chance(0.6)) life::hold_back(in, 10s + up_to(in.random, 20s));
  in.dawdle(3s);
  set_rule(in, next);
  if (failed) {
    in.stop(*failed);
    leader = &in.at(life::by_unfitness(in, *failed).front()->id);
  }
  in.may_need_promotion = false;
  in.restart(*leader);
  if (failed) in.insist("the survivor is not promoted", [&] { return in.transfer(*leader); });
  const auto has_lowered = [&] {
    return leader->is_up() && leader->claim().min_followers() == next.min_followers && leader->claim().is_confirmed;
  };
  if (!in.run.in().run_until(has_lowered, 120s)) in.give_up("min_followers is not lowered");
  for (machine* each : in.members()) {
    if (each == failed) in.calm();
    if (each != leader) in.restart(*each);
    in.dawdle(2s);
  }
  if (failed) in.await_health();  // cut off, it would force the same change
}

inline void edit_rule(site& in) {
  rule next = draw_rule(in);
  for (int draws = 0; draws != 8 && next == in.wanted; ++draws) next = draw_rule(in);
  const bool turns_off = in.kind == engine::sequencer &&
                         (next.majority_gate < in.wanted.majority_gate || next.quorum_acks < in.wanted.quorum_acks);
  if (turns_off || in.random.chance(0.3)) {
    stop_for_edit(in);
    set_rule(in, next);
    return resume_after_edit(in);
  }
  if (next.min_followers < in.wanted.min_followers) {
    lower_min_followers(in, next);
  } else {
    if (in.random.chance(0.6)) life::hold_back(in, 10s + up_to(in.random, 20s));
    in.dawdle(3s);
    set_rule(in, next);
    roll_out_edit(in);
  }
  if (in.kind == engine::shipping) in.has_lost_disk = true;  // until the new rule holds, the group cannot afford that
}

/// The member with the last id leaves for good, and keeps its disk until the others have stored that.
inline void retire_last(site& in) {
  in.secure();
  machine& gone = in.at(in.member_ids.size());
  if (gone.leads()) in.insist("no member takes over", [&in] { return in.transfer(in.at(1)); });
  in.await_health();
  in.stop(gone);
  in.member_ids.erase(gone.id);
  in.voter_ids = in.member_ids;
  in.founders = addresses_of(in, in.member_ids);
  in.last_image.reset();
  if (in.random.chance(0.5)) life::hold_back(in, up_to(in.random, 20s));
  roll_out_edit(in);
  in.await_health();
  in.wipe(gone);
  gone.listed.clear();
}

/// The sequencer's manual has the steps. Under shipping a new member gets the next id.
inline void edit_list(site& in) {
  const std::size_t count = in.member_ids.size();
  const bool can_shrink = in.kind == engine::shipping && count > in.wanted.min_followers + 1;
  if (can_shrink && (count == 5 || in.random.chance(0.3))) return retire_last(in);
  if (in.kind == engine::shipping && count % 2 == 0) in.await_margin();  // a majority of empty members founds a group
  const bool is_running = in.kind == engine::shipping && in.random.chance(0.8);
  is_running ? life::hold_back(in, up_to(in.random, 20s)) : stop_for_edit(in);
  if (in.kind == engine::shipping) {
    in.member_ids.insert(count + 1);
  } else if (count == 5 || (count > 1 && in.random.chance(0.4))) {
    machine& gone = *in.members().front();
    in.member_ids.erase(gone.id);
    in.wipe(gone);
  } else {
    in.member_ids.insert(in.outsiders().front()->id);
  }
  in.voter_ids = in.member_ids;
  in.founders = addresses_of(in, in.member_ids);
  in.last_image.reset();
  for (machine* each : in.members()) {
    if (!each->past.is_used) each->code = in.current;
  }
  if (!is_running) return resume_after_edit(in);
  if (in.random.chance(0.7)) in.start(in.at(count + 1));
  roll_out_edit(in);
  in.has_lost_disk = true;
}

/// Some members get other addresses, and all get the new list.
inline void move_fixed_members(site& in) {
  for (machine* each : in.members()) in.stop(*each);
  for (machine* each : in.members()) {
    if (in.random.chance(0.6)) each->where = address_of(each->id, !each->has_moved());
  }
  in.founders = addresses_of(in, in.member_ids);
  in.last_image.reset();
  for (machine* each : in.members()) in.start(*each);
  in.await_health();
}

/// One follower starts with another min_followers. It follows, and the group keeps its rule.
inline void follow_with_other_rule(site& in) {
  in.calm();
  machine& it = in.at(life::by_unfitness(in, *in.leader()).front()->id);
  it.kill();
  it.its_rule.min_followers =
      (in.wanted.min_followers + in.random.between(1, in.member_ids.size() - 1)) % in.member_ids.size();
  it.lowers_min_followers = in.has_lowered = true;
  in.start_as_it_is(it);
  const auto goes_by_options = [&in] {  // since it has lost its role, it has not stored that all members know rules
    machine* const leader = in.leader() ? &in.at(in.leader()->id) : nullptr;
    const auto role = leader ? leader->durable.role() : std::nullopt;
    return in.made.has_changed_disk && role && role->has_older_members && !leader->claim().rule;
  };
  if (!in.run.in().run_until([&it] { return is_ready(it); }, 60s) && !goes_by_options())
    in.give_up("a follower's options keep it out");
  if (it.claim().min_followers() != in.wanted.min_followers) fail("a follower's options have changed the rule");
  in.restart(it);
  in.await_health();
}

/// One member of a sequencer starts with options that the others do not have. It must neither lead nor be ready.
inline void start_with_other_rule(site& in) {
  if (in.kind == engine::shipping) return follow_with_other_rule(in);
  in.calm();
  in.pass(1s);  // a new member has stored its options by then
  machine& it = *in.members().front();
  it.kill();
  if (in.random.chance(0.5)) {
    it.its_rule.majority_gate = it.its_rule.quorum_acks = false;
  } else {
    it.listed.emplace(machine_count + 1, "n1:4");
  }
  require_refusal(in, it, "was written with", "a directory is used with other guarantees");
  if (in.random.chance(0.5)) it.erase(it.directory + "/order/guarantees");
  if (it.host.storage.exists(it.directory + "/order/guarantees")) in.wipe(it);
  in.start_as_it_is(it);
  if (in.run.in().run_until([&it] { return it.leads(); }, 13s) || is_ready(it))
    in.give_up("a member with other guarantees leads, or is ready");
  it.kill();
  in.start(it);
  in.await_health();
}

/// The leader is deposed with records that only it has. It must save them before it truncates them.
inline void isolate_leader(site& in) {
  in.calm();
  machine& old = in.at(in.leader()->id);
  const auto saved = [&old] {
    const std::vector<std::string> paths = old.host.storage.files();
    return std::count_if(paths.begin(), paths.end(), [](const std::string& it) { return it.ends_with(".records"); });
  };
  const auto before = saved();
  in.users.may_write = true;
  for (machine* each : in.members()) {
    if (each != &old) in.enemy.block(old, *each, 8s);
  }
  in.pass(8s);
  const position last = old.member().log().last();
  in.await_health();
  if (old.member().log().base().index == 0 && !old.durable.has(last) && saved() == before)
    fail("truncated records were not saved");
}

// --- promotions

/// The operator does not wait for the answers.
inline void promote_hastily(site& in) {
  for (std::uint64_t left = in.random.between(1, 3); left != 0; --left) {
    machine& next = *in.members().front();
    (void)in.begin_transfer(next, /*forces=*/in.random.chance(0.15) && next.past.is_used && !in.has_lost_disk);
    in.dawdle(in.random.chance(0.5) ? 50ms : 3s);
  }
  in.dawdle(5s);
}

/// A member is promoted unheard, and fails soon afterwards. It returns when the others have gone on.
inline void lose_successor(site& in) {
  const site::machines all = in.members();
  machine& lost = *all.front();
  const duration unheard = 2s + up_to(in.random, 6s);
  const auto kind = static_cast<blow>(in.random.below(4));
  for (machine* each : all) {
    if (each != &lost) in.enemy.strike(*each, kind, unheard);
  }
  (void)in.begin_transfer(lost, /*forces=*/in.random.chance(0.4), unheard);
  in.pass(unheard - up_to(in.random, 1s));
  const auto fate = static_cast<blow>(in.random.below(4));
  in.enemy.strike(lost, fate, up_to(in.random, 20s));
  in.dawdle(5s);
  if (in.random.chance(0.7)) (void)in.transfer(*all.back(), /*forces=*/in.random.chance(0.3));
}

}  // namespace lockstep::scenarios::lifetime_scenario
