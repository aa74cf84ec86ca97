// Followers that need the leader's snapshot again and again, with faults aimed at the transfer. The random faults of
// the `raft` scenario seldom hit one.
#include "raft_members.hpp"

namespace lockstep::scenarios {
namespace raft_scenario {

// Crashes the node once, just after it has stored a received snapshot.
void crash_at_installation(sim::world& world, sim::node& follower, duration delay) {
  follower.storage.on_operation([&world, &follower, delay, armed = true](const sim::op& asked) mutable {
    if (asked.kind != sim::op_kind::rename || !asked.path.ends_with(".part") || !std::exchange(armed, false)) return;
    world.at(world.elapsed() + delay, [&follower] {
      follower.crash();
      follower.start();
    });
  });
}

void fail_sync_of_received_snapshot(sim::node& follower) {
  sim::fault failing;
  failing.kinds = {sim::op_kind::datasync};
  failing.path_contains = ".part";
  follower.storage.inject(failing);
}

// Keeps a node down until all others have compacted the records that it needs next.
void leave_behind(model& in, sim::node& follower) {
  const index_t applied = in.applied.size();
  follower.crash();
  const auto has_compacted = [&](const member* each) { return !each || each->node->log().base().index > applied + 5; };
  sim::simulation::require(in.run.in().run_until([&] { return std::ranges::all_of(in.live, has_compacted); }, 60s),
                           "a node has not compacted its log within 60 s");
  follower.start();
}

void run_transfers(sim::simulation& of) {
  const auto in_owner = std::make_shared<model>(of);
  model& in = *in_owner;
  of.keep(in_owner);
  sim::random_stream random = of.random("transfers");
  in.filler = 10'000;
  in.slow = 2ms;  // the leader compacts further during a transfer, so that a second one follows at once
  in.eager_snapshots = true;
  in.options.log = drawn_log_options(of.random("log options"));
  in.options.log.segment_bytes = 8 << 10;
  in.options.snapshot_after_bytes = 500;
  in.options.keep_log_bytes = 0;
  in.options.snapshots.block_bytes = std::uint32_t{256} << random.below(6);
  add_nodes(in, 4);
  of.calm();
  served_again(in, "at the start");

  sim::node& follower = *of.in().nodes()[in.observed.leaders.rbegin()->second % in.nodes];
  if (random.chance(0.4)) crash_at_installation(of.in(), follower, std::chrono::microseconds(random.below(3000)));
  if (random.chance(0.4)) fail_sync_of_received_snapshot(follower);
  leave_behind(in, follower);
  all_catch_up(in);
  in.slow = 1s;
  served_again(in, "after the transfer");
  all_catch_up(in);
  sim::simulation::require(sim::check::check_linearizable(in.history).broken());
}

}  // namespace raft_scenario

sim::scenario raft_snapshots() {
  return {"raft_snapshots", "a follower installs snapshots, through crashes and failed syncs",
          &raft_scenario::run_transfers};
}

}  // namespace lockstep::scenarios
