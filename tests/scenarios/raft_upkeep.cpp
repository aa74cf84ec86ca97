// A Raft group looks after itself. The seed chooses one case.
#include "slip_group.hpp"

namespace lockstep::scenarios {
namespace raft_upkeep {

using namespace raft_slips;

bool is_ready(const place& at) { return at.node && at.node->status().not_ready.empty(); }

void all_are_ready(slip& in) {
  in.until("every node is ready", [&] { return std::ranges::all_of(in.places, is_ready); });
}

// --- members

void the_wrong_machine_is_added(slip& in) {
  in.places.reserve(4);  // running nodes refer to theirs
  start(in, true);
  in.places.emplace_back();
  in.run.add("n4", [&in](sim::env& on) { return live(on, in, 3); });
  in.works(10);
  in.changes = {{change_type::add_learner, 5, address_of(4)}};
  in.until("the leader has decided", [&] { return in.changes.empty() || !in.last_refusal.empty(); });
  sim::simulation::require(!in.changes.empty(), "node 5 was added at the address of node 4");
}

void list_at(slip& in, std::size_t i, std::uint16_t port) {
  for (place& each : in.places) each.founders[i + 1] = address("n" + std::to_string(i + 1), port).to_string();
}

bool is_known_at(const slip& in, std::size_t i, const std::string& where) {
  return std::ranges::all_of(in.places, [&](const place& each) {
    return each.node && each.node->core().members().addresses.at(i + 1) == where;
  });
}

void restart_all(slip& in) {
  in.works(10);
  for (std::size_t i = 0; i < 3; ++i) in.machine(i).crash();
  for (std::size_t i = 0; i < 3; ++i) in.machine(i).start();
}

void members_move(slip& in) {
  start(in, true);
  in.works(10);
  const std::uint64_t moved = in.run.random("moved").between(1, 7);
  for (std::size_t i = 0; i < 3; ++i) {
    if ((moved >> i & 1) != 0) list_at(in, i, in.places[i].port = 7001);
  }
  restart_all(in);
  for (std::size_t i = 0; i < 3; ++i) {
    in.until("the group has the new address", [&] { return is_known_at(in, i, in.places[0].founders[i + 1]); });
  }
}

void the_lists_are_wrong(slip& in) {
  start(in, true);
  in.works(10);
  list_at(in, 2, 7001);
  restart_all(in);
  in.until("every node runs", [&] { return is_known_at(in, 2, address_of(3)); });
  in.machine(2).crash();
  in.run.in().run_for(15s);
  sim::simulation::require(in.places[in.leader()].node->core().members().addresses.at(3) == address_of(3),
                           "the group has an address at which its member has never answered");
}

void a_member_is_removed_while_it_is_down(slip& in) {
  start(in, true);
  const std::size_t down = (in.stop_a_follower() + 2) % 3;
  in.changes = {{change_type::remove, down + 1, ""}};
  in.until("the member is removed", [&] { return in.changes.empty(); });
  in.machine(down).start();
  in.until("it knows that", [&] { return in.places[down].node && in.places[down].node->status().removed; });
}

// --- readiness

void a_disk_stalls(slip& in) {
  start(in, true);
  in.works(10);
  all_are_ready(in);
  const std::size_t slow = (in.leader() + 1) % 3;
  in.machine(slow).disk_time.stalled_until = in.run.in().elapsed() + 5s;
  in.run.in().run_for(4s);
  sim::simulation::require(in.places[slow].node->status().not_ready.find("disk") != std::string::npos,
                           "a node does not report that its disk has stalled");
  all_are_ready(in);
}

// The follower is ready only when it has what was committed before its start.
void a_follower_returns(slip& in, bool has_lost_its_log) {
  in.adjust = [](node_options& options) { options.max_batch_bytes = 1024; };
  in.command_bytes = 500;
  start(in, true);
  const std::size_t leader = in.stop_a_follower(), late = (leader + 2) % 3;
  in.works(100);
  sim::node& target = in.machine(late);
  if (has_lost_its_log) {
    target.storage.replace("/rest/hard_state", *target.storage.bytes("/data/hard_state"));
    in.places[late].directory = "/rest";
  }
  const index_t committed = in.places[leader].node->core().commit();
  target.start();
  in.until("the follower is ready", [&] {
    if (!target.running()) target.start();
    return is_ready(in.places[late]);
  });
  const node_status now = in.places[late].node->status();
  sim::simulation::require(now.refill == 0, "a node is ready while it is refilled");
  sim::simulation::require(now.durable > committed / 2, "a node is ready far behind its leader");
}

// --- failures

void the_leader_is_killed(slip& in) {
  start(in, true);
  in.works(100);
  const std::size_t old = in.leader();
  in.machine(old).crash();
  const duration killed = in.run.in().elapsed();
  in.works(1);
  sim::simulation::require(in.run.in().elapsed() - killed < 700ms, "the members wait for a leader that is dead");
}

void damage_snapshots(sim::disk& of) {
  for (const std::string& path : of.files()) {
    if (path.ends_with(".snap")) of.flip_bit(path, 300);
  }
}

void snapshots_are_damaged(slip& in, bool while_running) {
  if (while_running) in.scrub_pause = 1s;
  in.adjust = [](node_options& options) {
    options.snapshot_after_bytes = 200 << 10;
    options.keep_log_bytes = 0;
  };
  in.command_bytes = 2000;
  start(in, true);
  in.until("every log is compacted", [&] {
    return std::ranges::all_of(in.places, [](const place& at) { return at.node && at.node->log().base().index != 0; });
  });
  in.command_bytes = 10;  // no further snapshot is due
  in.works(10);
  const std::string last = in.last_acknowledged;
  // The newest snapshot stays intact, since the other logs reach it.
  std::size_t intact = 0;
  for (std::size_t i = 1; i < 3; ++i) {
    if (in.places[i].node->snapshot_index() > in.places[intact].node->snapshot_index()) intact = i;
  }
  for (std::size_t i = 0; i < 3; ++i) {
    if (!while_running) in.machine(i).crash();
    if (i != intact) damage_snapshots(in.machine(i).storage);
  }
  for (std::size_t i = 0; i < 3; ++i) {
    in.until("a snapshot is repaired", [&] {
      for (std::size_t each = 0; each < 3; ++each) {
        if (!in.machine(each).running()) in.machine(each).start();
      }
      return in.places[i].node && in.has(i, last) && (i == intact || in.places[i].node->status().repairs != 0);
    });
  }
  in.works(10);
}

void run(sim::simulation& of) {
  const std::uint64_t which = of.random("case").below(10);
  const auto in = std::make_shared<slip>(of, 3);
  of.keep(in);
  if (which == 0) the_wrong_machine_is_added(*in);
  if (which == 1) members_move(*in);
  if (which == 2) the_lists_are_wrong(*in);
  if (which == 3) a_member_is_removed_while_it_is_down(*in);
  if (which == 4) a_disk_stalls(*in);
  if (which == 5 || which == 6) a_follower_returns(*in, which == 6);
  if (which == 7) the_leader_is_killed(*in);
  if (which == 8 || which == 9) snapshots_are_damaged(*in, which == 9);
}

}  // namespace raft_upkeep

sim::scenario raft_upkeeps() {
  return {"raft_upkeep", "a Raft group follows moved members, reports readiness, fails over and repairs snapshots",
          &raft_upkeep::run};
}

}  // namespace lockstep::scenarios
