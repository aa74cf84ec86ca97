// cityhall leader: assembles the node and shuts it down in order.
#include "cityhall/leader.hpp"
#include "cityhall/node_program.hpp"
#include "cityhall/note_keeper.hpp"
#include "common/data_directory.hpp"
#include "common/logging.hpp"
#include "common/ready.hpp"

namespace lockstep::cityhall {

namespace {

awaitable<void> serve_leader(real::env& env, stop_signal& signal, const leader_command& command, node_store& store,
                             const examples::data_directory& data) {
  const auto log = examples::component_logger("leader");
  real::acceptor clients = listen(env, command.server.host, command.port);
  real::acceptor replicas = listen(env, command.server.host, command.replication_port);
  const address clients_at = clients.local_address();
  const address replicas_at = replicas.local_address();
  leader_events events;
  events.info = log_at(spdlog::level::info, log);
  events.warning = log_at(spdlog::level::warn, log);
  basic_leader<real::env> leader(env, store, events);
  co_await leader.begin_epoch(clients_at.to_string());
  log->info("leading with epoch {}; clients at {}, replicas at {}", leader.epoch(), clients_at.to_string(),
            replicas_at.to_string());
  const auto http = monitor(env, command.server, store, [&leader] { return leader.health(); });
  examples::print_ready(examples::with_http({{"clients", clients_at}, {"replication", replicas_at}}, http.get()), data);
  awaitable<void> serving = leader.run(std::move(clients), std::move(replicas));
  const std::function<awaitable<void>()> close = [&leader] { return leader.close(); };
  co_await signal.run_until(std::move(serving), close);
}

// The hello announces no lineage, which replicas accept as that of an older version.
mend_options<real::env> from_replicas(const leader_command& command) {
  mend_options<real::env> made(command.server.data_dir);
  made.asks_followers = true;
  made.serves_at = address(command.server.host, command.replication_port);
  made.hello.cluster = cluster_name;
  made.hello.node = basic_leader<real::env>::leader_node;
  made.hello.purpose = replication_purpose;
  made.on_damage = examples::warn_of_damage;
  return made;
}

awaitable<void> lead(real::env& env, stop_signal& signal, leader_command command) {
  const auto log = examples::component_logger("leader");
  const examples::data_directory data = examples::open_data_directory(command.server.data_dir);
  const mend_options<real::env> mending = from_replicas(command);
  const std::unique_ptr<node_store> store = co_await open_store(env, command.server, mending, log);
  replica_note about;
  about.role = leader_role;  // replaces the note of an earlier replica
  about.health = "leading";
  note_keeper note(env, store->directory(), about);
  note.write();
  first_failure failure;
  co_await failure.of(serve_leader(env, signal, command, *store, data));
  note.write_end(failure);
  co_await failure.of(store->close());
  failure.rethrow();
  log->info("stopped at index {}", store->state().at().index);
}

}  // namespace

examples::exit_code run_leader(const leader_command& command) {
  return run_node(command.server, [&](real::env& env, stop_signal& signal) { return lead(env, signal, command); });
}

}  // namespace lockstep::cityhall
