// The scenarios of sim_run. docs/simulation.md explains how to write one.
#pragma once

#include "lockstep/log/options.hpp"
#include "lockstep/sim.hpp"

#include <vector>

namespace lockstep::scenarios {

using namespace std::chrono_literals;

sim::scenario appending_log();       // log.cpp
sim::scenario damaged_log();         // log.cpp
sim::scenario lost_directory();      // log_directory.cpp
sim::scenario atomic_groups();       // log_groups.cpp
sim::scenario framed_messages();     // frames.cpp
sim::scenario remote_calls();        // rpc.cpp
sim::scenario crowded_server();      // crowd.cpp
sim::scenario catch_up();            // catchup.cpp
sim::scenario city_hall();           // cityhall.cpp
sim::scenario raft_cores();          // raft_core.cpp
sim::scenario raft_sessions();       // raft_sessions.cpp
sim::scenario raft_files();          // raft_files.cpp
sim::scenario raft_group();          // raft.cpp
sim::scenario raft_snapshots();      // raft_snapshots.cpp
sim::scenario raft_upkeeps();        // raft_upkeep.cpp
sim::scenario service_clients();     // service_clients.cpp
sim::scenario service_changes();     // service_changes.cpp
sim::scenario service_on_disk();     // service_on_disk.cpp
sim::scenario lifetime();            // lifetime.cpp
sim::scenario chain_lifetime();      // lifetime_chain.cpp
sim::scenario shipping_lifetime();   // lifetime.cpp
sim::scenario sequencer_lifetime();  // lifetime.cpp
sim::scenario sharded_store();       // sharded_kv.cpp
sim::scenario election_cores();      // election_core.cpp
sim::scenario elections();           // election.cpp
sim::scenario sequencer_cores();     // sequencer_core.cpp
sim::scenario one_order();           // sequencer.cpp
sim::scenario shipped_state();       // untyped_members.cpp
sim::scenario ordered_state();       // untyped_members.cpp
sim::scenario elected_work();        // elected_work.cpp
sim::scenario shared_port();         // shared_port.cpp
sim::scenario sequencer_clients();   // sequencer_clients.cpp
sim::scenario raft_visits();         // visited_service.cpp
sim::scenario sequencer_visits();    // visited_service.cpp
sim::scenario shipping_visits();     // visited_service.cpp
sim::scenario repairs();             // repair.cpp
sim::scenario partitions();          // partition.cpp
sim::scenario canary();              // canary.cpp: has a bug on purpose

inline std::vector<sim::scenario> all() {
  return {appending_log(),     damaged_log(),
          lost_directory(),    framed_messages(),
          remote_calls(),      crowded_server(),
          catch_up(),          city_hall(),
          raft_cores(),        raft_sessions(),
          raft_files(),        raft_group(),
          raft_snapshots(),    service_clients(),
          sequencer_cores(),   one_order(),
          repairs(),           election_cores(),
          elections(),         partitions(),
          sharded_store(),     service_changes(),
          service_on_disk(),   raft_upkeeps(),
          shipped_state(),     ordered_state(),
          lifetime(),          chain_lifetime(),
          shipping_lifetime(), sequencer_lifetime(),
          elected_work(),      shared_port(),
          sequencer_clients(), raft_visits(),
          sequencer_visits(),  shipping_visits(),
          atomic_groups(),     canary()};
}

/// A scenario covers the first with each safety rule that it checks, and the second when that rule has decided.
inline constexpr const char* rule_prefix = "rule: ";
inline constexpr const char* decided_prefix = "decided: ";

/// For machines that are named n1, n2…
inline std::map<node_id, address> numbered_members(node_id count) {
  std::map<node_id, address> members;
  for (node_id id = 1; id <= count; ++id) members[id] = address("n" + std::to_string(id), 1);
  return members;
}

/// In some runs, all links are slow and long.
inline void draw_slow_links(sim::simulation& run) {
  sim::random_stream random = run.random("slow links");
  if (!random.chance(0.3)) return;
  run.in().net().options.bytes_per_second = 125'000;
  run.in().net().options.latency = std::chrono::milliseconds(random.below(100));
}

/// Small segments, so that short runs roll, recycle and compact them.
inline log_options drawn_log_options(sim::random_stream random) {
  log_options options;
  options.segment_bytes = std::uint64_t{4} << (10 + random.below(5));
  options.reserve_bytes = std::uint64_t{4} << (10 + random.below(3));
  options.prewrite_bytes = random.chance(0.3) ? 0 : std::uint64_t{4} << (10 + random.below(2));
  options.chunk_bytes = std::size_t{256} << random.below(6);
  options.hot_tail_bytes = random.chance(0.5) ? 0 : std::size_t{4} << (10 + random.below(4));
  options.max_unsynced_bytes = std::uint64_t{16} << (10 + random.below(4));
  options.recycled_segments = random.below(3);
  options.sync_where = random.chance(0.8) ? sync_on::disk_thread : sync_on::caller;
  return options;
}

}  // namespace lockstep::scenarios
