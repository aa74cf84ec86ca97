// The steps of a group's life that need nothing of its service. Each may begin and end with members that are down or
// that lag.
#pragma once

#include "lockstep/sim/detail/life/site.hpp"

namespace lockstep::sim::detail::life {

/// @param targets  other machines than the members.
inline void suffer_faults(site& in, std::vector<node*> targets) {
  for (machine* each : in.members()) targets.push_back(&each->host);
  fault_plan_options faults;
  faults.lasts = 15s;
  in.disturb(targets, faults);
  in.pass(faults.lasts);
}

/// A session may expire in the midst of a call, and its client finds out afterwards.
inline void cut_client_off(site& in) {
  const node& client = *shuffled(in.random, in.client_hosts()).front();
  in.dawdle(1s);
  in.run.in().net().isolate(client);
  in.pass(22s);
  in.run.in().net().rejoin(client);
}

inline void skip_time(site& in) {
  in.calm();
  const site::machines struck = in.those([&in](const machine& it) { return it.troubled_until > in.now(); });
  for (const auto& each : in.run.in().nodes()) each->pause();
  in.pass(25h);
  for (machine* each : struck) each->troubled_until = in.now();  // what the blow has delayed arrives only now
  for (const auto& each : in.run.in().nodes()) each->resume();
}

// --- changes of leader

/// The other voters, the worst successor first: it lags most, or its clock differs most from that of `old`.
inline site::machines by_unfitness(site& in, const machine& old) {
  site::machines all = in.voters();
  std::erase(all, &old);
  const std::uint64_t aim = in.random.below(5);
  const auto fitness = [&](const machine* it) -> std::int64_t {
    if (aim == 0) return 0;
    if (aim == 1) return -std::abs((it->host.clock.wall_offset - old.host.clock.wall_offset).count());
    return it->is_up() ? static_cast<std::int64_t>(it->view().applied) : 0;
  };
  std::vector<std::pair<std::int64_t, std::size_t>> order;
  for (std::size_t at = 0; at != all.size(); ++at) order.emplace_back(fitness(all[at]), at);
  std::sort(order.begin(), order.end());
  site::machines sorted;
  for (const auto& each : order) sorted.push_back(all[each.second]);
  return sorted;
}

inline machine& leader_or_any(site& in) { return in.leader() ? *in.leader() : *in.voters().front(); }

/// Lets as many voters fall behind as writes can do without, or fewer, or one more.
inline void hold_back(site& in, duration lasts) {
  const site::machines others = by_unfitness(in, leader_or_any(in));
  const std::size_t most = in.voter_ids.size() - in.copies();
  const std::size_t count =
      std::min<std::size_t>(others.size(), in.random.chance(0.6) ? most : in.random.below(most + 2));
  for (std::size_t at = 0; at != count; ++at)
    in.enemy.strike(*others[at], static_cast<blow>(in.random.below(6)), lasts);
}

/// The leader fails together with the fittest voters. As few remain as may choose a leader, or one fewer, or more.
inline void fail_over(site& in) {
  if (in.acknowledges_alone()) in.warn_of_loss();
  if (in.random.chance(0.7)) {
    const duration lag = 200ms + up_to(in.random, 4s);
    hold_back(in, lag);
    in.pass(in.random.chance(0.7) ? lag : up_to(in.random, lag));
  }
  machine& old = leader_or_any(in);
  const site::machines others = by_unfitness(in, old);
  const duration lasts = 3s + up_to(in.random, 12s);
  if (in.random.chance(0.1)) {
    in.enemy.block(old, *others.front(), lasts);
  } else {
    const auto kind = static_cast<blow>(in.random.below(4));
    in.enemy.strike(old, kind, lasts);
    if (kind == blow::isolation && in.random.chance(0.5)) {  // it restarts with writes that no other member has
      in.dawdle(1s);
      in.enemy.strike(old, blow::crash, 10ms);
    }
  }
  const std::size_t spared = in.random.chance(0.3) ? others.size() : in.deciders() - (in.random.chance(0.25) ? 1 : 0);
  for (std::size_t at = std::max<std::size_t>(spared, 1); at < others.size(); ++at) {
    in.enemy.strike(*others[at], static_cast<blow>(in.random.below(4)), lasts);
  }
  in.dawdle(2s);
  if (in.kind == engine::shipping) (void)in.transfer(*others.front());
  in.dawdle(6s);
}

inline void move_lead(site& in) {
  if (in.acknowledges_alone()) in.warn_of_loss();
  const site::machines others = by_unfitness(in, leader_or_any(in));
  if (in.random.chance(0.3)) {
    machine& slow = *in.voters().front();
    in.enemy.strike(slow, blow::stalled_disk, up_to(in.random, 1s));
  }
  (void)in.transfer(*others.front());
}

// --- restarts

inline void restart_in_turn(site& in) {
  const bool is_careful = in.random.chance(0.6);
  for (machine* each : in.members()) {
    in.restart(*each);
    if (is_careful) in.await_health();
    in.dawdle(2s);
  }
}

/// The outages of two racks overlap.
inline void lose_racks_in_turn(site& in) {
  site::machines first = in.members();
  const auto leading = std::find(first.begin(), first.end(), in.leader());
  if (leading != first.end() && in.random.chance(0.5)) std::swap(*leading, first.back());
  const auto split = first.end() - static_cast<std::ptrdiff_t>(in.random.between(1, first.size() / 2));
  const site::machines second(split, first.end());
  first.erase(split, first.end());
  for (machine* each : first) in.stop(*each);
  in.dawdle(2s);
  for (machine* each : second) in.stop(*each);
  for (machine* each : first) in.start(*each);
  in.dawdle(8s);
  for (machine* each : second) in.start(*each);
  in.dawdle(2s);
  if (in.kind == engine::raft && in.random.chance(0.5)) (void)in.transfer(*second.back());
}

inline void stop_everything(site& in) {
  const site::machines running = in.those([](const machine& it) { return it.is_on(); });
  for (machine* each : running) {
    in.dawdle(1s);
    in.stop(*each);
  }
  in.pass_long_time(up_to(in.random, in.random.chance(0.5) ? 5s : 5h));
  for (machine* each : shuffled(in.random, running)) {
    in.start(*each);
    in.dawdle(4s);
  }
}

}  // namespace lockstep::sim::detail::life
