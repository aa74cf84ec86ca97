// Rare sequences of `lifetime` for a leader with two followers. Each needs two or three faults at the right members and
// moments.
#pragma once

#include "rules.hpp"

namespace lockstep::scenarios::lifetime_scenario {

struct trio {
  explicit trio(site& in) : leader(in.at(in.leader()->id)), others(followers_of(in)) {}

  machine& leader;
  const site::machines others;
  machine& holder = *others.front();  ///< it acknowledges the leader's writes
  machine& laggard = *others.back();

 private:
  static site::machines followers_of(site& in) {
    return in.those([&in](const machine& it) { return in.member_ids.contains(it.id) && &it != in.leader(); });
  }
};

inline void part(site& in, machine& one, machine& other) {
  in.enemy.block(one, other, 10min);
  in.enemy.block(other, one, 10min);
}

inline void reunite(site& in) {
  in.start_the_stopped();
  in.secure();
}

// --- min_followers = 0

/// A member is promoted unheard, and fails before it takes a write. Its return must not cost the old leader's writes.
inline void return_of_idle_successor(site& in) {
  const trio group(in);
  const epoch_t epoch = group.leader.claim().epoch;
  for (machine* each : {&group.leader, &group.laggard}) part(in, group.holder, *each);
  (void)in.begin_transfer(group.holder, /*forces=*/true, 1s);
  const auto has_claim = [&] { return group.holder.durable.last_epoch() > epoch; };
  if (!in.run.in().run_until(has_claim, 30s)) return in.calm();  // the call was forwarded, and has not arrived
  group.holder.kill();
  in.calm();
  in.await_writes(3);
  const applied_write* const newest = in.check.now().newest;
  reunite(in);
  if (!includes(read_last_write(in), newest)) fail("a successor without writes has replaced " + in_words(newest->is));
}

// --- min_followers = 1

/// The only follower that has the claim of a higher number is promoted alone. The old number still holds.
inline void promote_during_rise(site& in) {
  const trio group(in);
  in.stop(group.laggard);
  set_rule(in, {2});
  in.restart(group.leader);
  const auto has_claim = [&group] { return group.holder.claim().min_followers() == 2; };
  if (!in.run.in().run_until(has_claim, 60s)) in.give_up("min_followers does not rise");
  in.dawdle(1s);
  in.stop(group.leader);
  (void)in.transfer(group.holder);
  reunite(in);
}

/// A candidate that does not reach the leader fails once it has the promise of a member that does.
inline void lose_candidate_beside_leader(site& in) {
  const trio group(in);
  const epoch_t epoch = group.leader.claim().epoch;
  part(in, group.leader, group.holder);
  (void)in.begin_transfer(group.holder);
  (void)in.run.in().run_until([&] { return group.laggard.durable.promised().term > epoch; }, 15s);
  in.dawdle(20ms);
  group.holder.kill();
  in.pass(5s);
  in.calm();
  reunite(in);
}

/// A member forgets its promise with its disk, and then reaches only the deposed leader.
inline void empty_disk_beside_deposed(site& in) {
  const trio group(in);
  part(in, group.leader, group.holder);
  group.leader.host.pause();
  in.insist("no follower takes over", [&] { return in.transfer(group.holder); });
  in.await_writes(3);
  in.stop(group.holder);
  in.stop(group.laggard);
  in.wipe(group.laggard);
  group.leader.host.resume();
  in.start(group.laggard);
  in.pass(5s + up_to(in.random, 10s));
  in.calm();
  reunite(in);
}

/// The leader returns on an older copy. The only member that has the rest fails before the leader has fetched it.
inline void lose_holder_after_older_leader(site& in) {
  const trio group(in);
  in.await_writes(3);
  in.await_health();
  const image old = image_of(group.leader);
  in.stop(group.laggard);
  in.await_writes(3);
  in.await_writes(3);
  in.stop(group.leader);
  in.start(group.laggard);
  reach_others(in, group.leader);
  set_back(in, group.leader, old, /*cannot_know=*/false);
  const epoch_t epoch = group.holder.claim().epoch;
  in.start(group.leader);
  const auto has_promised = [&] { return group.holder.durable.promised().term > epoch; };
  if (!in.run.in().run_until(has_promised, 60s)) in.give_up("a leader on an older copy asks for no promise");
  group.holder.kill();
  in.pass(10s + up_to(in.random, 10s));
  reunite(in);
}

/// Both disks that have the last writes are lost. All members answer, and the promotion must report the loss.
inline void lose_both_copies(site& in) {
  const trio group(in);
  in.await_writes(3);
  in.await_health();
  in.stop(group.laggard);
  in.await_writes(3);
  for (machine* each : {&group.leader, &group.holder}) in.stop(*each);
  for (machine* each : {&group.leader, &group.holder}) in.wipe(*each);
  in.made.note_orphans();
  in.start(group.laggard);
  reach_others(in, group.leader);  // two empty members would otherwise found a second group
  for (machine* each : {&group.leader, &group.holder}) in.start(*each);
  in.insist("the last member with a disk is not promoted", [&] { return in.transfer(group.laggard); });
  in.secure();
}

}  // namespace lockstep::scenarios::lifetime_scenario
