// site: a simulated machine with its folder, and the program that runs a replica on it.
#pragma once

#include "live_files/replica.hpp"
#include "live_files/simulation/memory_disk.hpp"
#include "live_files/simulation/memory_watcher.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/sim.hpp>

namespace lockstep::live_files {

inline constexpr node_id founders = 3;
inline constexpr const char* ignored_folder = "modules";
inline std::string address_of(node_id id) { return "n" + std::to_string(id) + ":8001"; }

struct site {
  node_id id = 0;
  memory_disk disk;
  sim::node* computer = nullptr;
  duration longest_event_delay = std::chrono::milliseconds(500);
  std::uint64_t log_bytes = 8192;  ///< between two snapshots
  bool is_upgraded = true;         ///< from its next start on
  /// Called when the replica has opened, and before it runs.
  std::function<void(replica&)> on_open = [](replica&) {};
  std::function<void()> on_closed = [] {};

  // Set while the program runs.
  replica* running = nullptr;
  memory_watcher* watching = nullptr;
  task_group* tasks = nullptr;  ///< cancel them for a clean stop
};

inline awaitable<void> take_part(sim::env& env, site& at) {
  at.disk.wait_for_disk = [&env] { return sleep_for(env, std::chrono::microseconds(100 + env.random() % 20'000)); };
  replica_options options;
  options.id = at.id;
  options.ignored.add(ignored_folder);
  options.knows_new_records = at.is_upgraded;
  options.unsynced_bytes = 8 * store::room_for(0);
  replica self(env, options, at.disk.users(), at.disk.state());
  memory_watcher watcher(self.space(), at.longest_event_delay);
  raft::node_options joining;
  joining.cluster = default_cluster;
  joining.directory = "/node/raft";
  for (node_id each = 1; each <= founders && at.id <= founders; ++each) joining.members[each] = address_of(each);
  joining.snapshot_after_bytes = joining.keep_log_bytes = joining.log.segment_bytes = at.log_bytes;
  at.computer->storage.make_directory("/node");
  co_await self.open(joining, "/node/seen");
  at.on_open(self);
  server_options serving;
  serving.channel = self.member().hello();
  basic_server<sim::env> server(env, address(address_of(at.id)), serving);
  self.member().serve_on(server);
  task_group running(env.get_executor());
  at.running = &self;
  at.watching = &watcher;
  at.tasks = &running;
  const std::shared_ptr<void> at_end(nullptr, [&at](void*) { at.running = nullptr; });
  running.spawn(server.run());
  running.spawn(self.run());
  running.spawn(watcher.run());
  first_failure failure;
  co_await failure.of(running.join_passing_cancellation());
  at.running = nullptr;
  co_await failure.of(self.close());  // a log that is still open must not be destroyed
  at.on_closed();
  co_await failure.of(server.close());
  failure.rethrow();
}

}  // namespace lockstep::live_files
