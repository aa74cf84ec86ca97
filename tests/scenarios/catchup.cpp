// A source and its followers through every fault, while an operator restores the source's disk from a backup.
#include "catchup_model.hpp"
#include "catchup_nodes.hpp"

namespace lockstep::scenarios {
namespace catchup_scenario {

// --- the scenario

void look(model& in) {
  sim::simulation::require(in.broken);
  for (replica& each : in.replicas) {
    if (!each.follows) continue;
    const follower_state state = each.follows->state();
    sim::simulation::require(state.lag_records <= in.most && state.lag_time.count() >= 0,
                             each.on.name + " lags by " + text(state.lag_records) + " records");
    sim::simulation::require(!state.caught_up || each.keeps->acked().index >= state.source_last,
                             each.on.name + " wrongly reports that it has caught up");
  }
  if (!in.source) return;
  for (const follower_status& each : in.source->followers()) {
    replica& is = in.replicas.at(each.node - 1);
    if (each.acked == is.checked || each.acked.index == 0 || is.given_up.contains(each.acked.chain)) continue;
    sim::simulation::require(is.oracle.must_hold(each.acked));
    is.checked = each.acked;
  }
}

void look_now_and_then(sim::world& world, model& in) {
  world.at(world.elapsed() + 3ms, [&world, &in] {
    look(in);
    look_now_and_then(world, in);
  });
}

// Gives the source an older or an empty disk, and restarts it with an epoch below, at or above that of the followers.
void plan_restore(sim::world& world, model& in) {
  sim::random_stream random = world.random("operator");
  if (random.chance(0.4)) return;
  const auto backup = std::make_shared<sim::disk>();
  const duration saved = std::chrono::milliseconds(random.below(6000));
  const duration restored = saved + std::chrono::milliseconds(random.below(4000));
  if (random.chance(0.7)) world.at(saved, [&in, backup] { *backup = in.source_node->storage.process_crash(); });
  world.at(restored, [&in, backup, incarnation = random.below(3)] {
    in.source_node->crash();
    in.source_node->storage = std::move(*backup);
    in.source_node->storage.set_capacity(std::numeric_limits<std::uint64_t>::max());  // it may have been full then
    if (incarnation != 0) in.least_epoch = in.highest_epoch() + incarnation - 1;
    in.source_node->start();
  });
}

void draw(model& in, sim::simulation& of) {
  sim::random_stream random = of.random("catchup");
  in.log = drawn_log_options(of.random("log options"));
  if (random.chance(0.5)) in.options.ship = visibility::staged;
  in.options.max_batch_bytes = std::size_t{256} << random.below(8);
  in.options.heartbeat_interval = std::chrono::milliseconds(10 << random.below(7));
  in.channel.cluster = "test";
  in.channel.max_frame_bytes = std::size_t{4} << (10 + random.below(6));
  in.channel.send_queue_bytes = std::size_t{4} << (10 + random.below(6));
  in.compacts_every = random.chance(0.3) ? duration(0) : std::chrono::milliseconds(50 + random.below(2000));
  in.slow = random.unit();
  in.longest = std::uint64_t{1} << (4 + random.below(8));
  in.source_node = &of.in().add_node("source");
  const std::uint64_t followers = 1 + random.below(3);
  for (node_id id = 1; id <= followers; ++id) {
    sim::node& on = of.in().add_node("follower" + std::to_string(id));
    if (random.chance(0.5)) on.disk_time.least = std::chrono::milliseconds(random.below(30));
    replica& is = in.replicas.emplace_back(on, id);
    is.stranger = random.chance(0.05);
    is.log = drawn_log_options(of.random("log options of " + on.name));
    if (random.chance(0.5)) is.options.mode = catchup::mode::pull;
    is.options.poll_interval = std::chrono::milliseconds(4 << random.below(7));
    const std::uint64_t polls = random.below(2);
    is.options.long_poll = std::chrono::milliseconds(polls << random.below(9));
    is.options.max_batch_bytes = std::size_t{256} << random.below(10);
    if (random.chance(0.8)) is.options.on_divergence = repair::save_and_truncate;
    if (random.chance(0.6)) is.compacts_every = std::chrono::milliseconds(50 + random.below(2000));
    is.keeps_all = of.random("sources of " + on.name).chance(0.5);
  }
}

// Within a minute every follower has what the source has, durably, and the source knows it.
void require_all_caught_up(sim::simulation& of, model& in) {
  const auto all = [&in] {
    if (!in.source || in.one_more || in.broken) return in.broken.has_value();
    const position last = in.log_of_source->last();
    std::set<node_id> known;
    for (const follower_status& each : in.source->followers()) {
      if (each.acked == last) known.insert(each.node);
    }
    for (const replica& each : in.replicas) {
      if (each.stranger) continue;
      if (!each.follows || each.keeps->acked() != last || !each.follows->state().caught_up) return false;
      if (!known.contains(each.id)) return false;
    }
    return true;
  };
  const bool caught_up = of.in().run_until(all, 60s);
  look(in);
  sim::simulation::require(caught_up, "a follower did not catch up in 60 s after the faults");
}

void require_heartbeats(sim::simulation& of, model& in) {
  of.in().run_for(3 * in.options.heartbeat_interval + 100ms);
  for (const replica& each : in.replicas) {
    if (each.stranger || each.options.mode == catchup::mode::pull) continue;
    sim::simulation::require(each.follows && each.env->wall_now() - each.follows->state().last_contact <=
                                                 in.options.heartbeat_interval * 6 / 5 + 50ms,
                             each.on.name + " did not hear a heartbeat in time");
  }
}

void run(sim::simulation& of) {
  const auto in_owner = std::make_shared<model>();
  model& in = *in_owner;
  of.keep(in_owner);
  draw(in, of);
  of.run(*in.source_node, [&in](sim::env& on) { return lead(on, in); });
  for (replica& each : in.replicas) of.run(each.on, [&in, &each](sim::env& on) { return follow(on, in, each); });
  look_now_and_then(of.in(), in);
  plan_restore(of.in(), in);

  sim::fault_plan_options faults;
  faults.lasts = 10s;
  faults.often = 3;
  faults.longest = 2s;
  of.chaos(faults);
  in.quiet = true;
  of.calm();
  in.least_epoch = in.highest_epoch() + 1;
  if (in.incarnations.back().epoch + 1 < in.least_epoch) {  // followers reject the current epoch
    in.source_node->crash();
    in.source_node->start();
  }
  require_all_caught_up(of, in);
  in.one_more = true;
  require_all_caught_up(of, in);
  require_heartbeats(of, in);
  sim::check::convergence ends;
  ends.ends(model::first_source_id, in.log_of_source->last());
  for (replica& each : in.replicas) {
    if (!each.stranger) ends.ends(each.id, each.oracle.last_durable().value_or(position{}));
    in.must(!each.stranger || each.keeps->last() == position{}, each.on.name + " holds another cluster's records");
  }
  sim::simulation::require(in.broken);
  sim::simulation::require(ends.converged(model::first_source_id));
}

}  // namespace catchup_scenario

sim::scenario catch_up() {
  return {"catchup", "a source ships its log to followers; its disk is replaced by older ones", &catchup_scenario::run};
}

}  // namespace lockstep::scenarios
