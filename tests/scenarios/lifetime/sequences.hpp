// Sequences of procedures with which some seeds of `lifetime` begin. Single draws meet each once in thousands of seeds.
#pragma once

#include "members.hpp"
#include "mishaps.hpp"
#include "releases.hpp"
#include "rule_sequences.hpp"

namespace lockstep::scenarios::lifetime_scenario {

inline void lose_tails_after_growth(site& in) {
  in.users.may_write = false;
  grow(in);
  lose_tails(in);
}

inline void lose_tails_after_snapshots(site& in) {
  in.users.may_write = false;
  in.pass(1s);
  take_snapshots(in);
  lose_tails(in);
}

/// The only node that could send a snapshot was removed before an upgrade, and does not know that.
inline void lose_snapshots_beside_outsider(site& in) {
  take_snapshots(in);
  machine& unaware = *in.members().front();
  in.stop(unaware);
  in.remove(unaware);
  if (in.voter_ids.size() < 3) (void)bring_in(in, in.at(machine_count), false);
  in.secure();
  remove_old_code(in);
  in.secure();
  machine& victim = draw_victim(in, in.members());
  victim.kill();
  lose_snapshots(in, victim);
  start_alone(in, victim, nullptr);
}

/// A removed node is added again with a build that cannot apply the writes that it has missed.
inline void return_after_upgrade(site& in) {
  in.pass(2s);
  in.users.may_write = false;
  in.pass(1s);
  take_snapshots(in);
  machine& it = *in.members().front();
  in.remove(it);
  in.users.may_write = true;
  in.pass(2s);
  remove_old_code(in);
  if (can_rejoin(in, it)) (void)admit(in, it, false);
}

/// A member is killed between an upgrade and its snapshot. Then another loses that snapshot with the power.
inline void interrupt_upgrade(site& in) {
  in.pass(2s);
  in.users.may_write = false;
  ++in.current.version;
  site::machines all = in.members();
  machine& last = *all.back();
  all.pop_back();
  install(in, all, in.current);
  last.code = in.current;
  in.restart(last);
  const auto has_upgraded = [&] {
    if (in.with.is_on_disk) return last.stored.committed.all.version == in.current.version;
    return last.is_up() && last.state().read(look{0}).version == in.current.version;
  };
  if (!in.run.in().run_until(has_upgraded, 60s)) in.give_up("the upgrade does not take effect");
  last.kill();
  in.start(last);
  finish_upgrade(in);
  await_upgrade_snapshots(in);
  in.pass(1s);
  machine& victim = draw_victim(in, all);
  in.tell(victim, "loses power");
  victim.cut_power(in.random());
  lose_snapshots(in, victim);
  in.start(victim);
  in.users.may_write = true;
}

/// A sequencer's former leader has missed an epoch. The emptied leader of that epoch elects it for the same one.
inline void elect_twice_in_one_epoch(site& in) {
  machine& former = in.at(in.leader()->id);
  in.stop(former);
  if (!in.run.in().run_until([&in] { return in.leader() != nullptr; }, 30s)) in.give_up("no member takes over");
  machine& emptied = in.at(in.leader()->id);
  in.pass(2s);
  for (machine* each : in.members()) in.stop(*each);
  in.wipe(emptied);
  in.start(former);
  in.start(emptied);
  in.pass(2s + up_to(in.random, 10s));
  in.start_the_stopped();
  in.await_health();
}

inline void begin_with_rare_sequence(site& in) {
  sim::random_stream random = in.run.random("sequence");
  const bool is_small = in.voter_ids.size() < 3;
  std::vector<void (*)(site&)> possible;
  if (in.kind == engine::raft && is_small) possible = {lose_tails_after_growth};
  if (in.kind == engine::raft && !is_small)
    possible = {lose_tails_after_snapshots, lose_snapshots_beside_outsider, return_after_upgrade, interrupt_upgrade};
  if (in.kind == engine::sequencer && in.voter_ids.size() == 3 && in.wanted.majority_gate && in.wanted.quorum_acks)
    possible = {elect_twice_in_one_epoch};
  const bool is_trio = in.kind == engine::shipping && in.voter_ids.size() == 3;
  if (is_trio && in.wanted.min_followers == 0) possible = {return_of_idle_successor};
  if (is_trio && in.wanted.min_followers == 1)
    possible = {promote_during_rise, lose_candidate_beside_leader, empty_disk_beside_deposed,
                lose_holder_after_older_leader, lose_both_copies};
  if (possible.empty() || !random.chance(is_small ? 0.3 : 0.05 * static_cast<double>(possible.size()))) return;
  in.run.tell("a rare sequence");
  possible[random.below(possible.size())](in);
}

}  // namespace lockstep::scenarios::lifetime_scenario
