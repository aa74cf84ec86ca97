// cityhall replica: assembles the node and shuts it down in order.
#include "cityhall/catch_up_bar.hpp"
#include "cityhall/node_program.hpp"
#include "cityhall/note_keeper.hpp"
#include "cityhall/replica.hpp"
#include "common/data_directory.hpp"
#include "common/logging.hpp"
#include "common/ready.hpp"

namespace lockstep::cityhall {

namespace {

replica_options to_replica_options(const replica_command& command) {
  replica_options options;
  options.leader = *command.leader;
  options.id = command.id;
  options.on_divergence = command.on_divergence == "stop" ? repair::stop : repair::save_and_truncate;
  options.take_any_history = command.on_divergence == "replace";
  return options;
}

void describe_now(const basic_replica<real::env>& replica, replica_note& note) {
  note.health = replica.health();
  const std::int64_t last_contact = replica.following().last_contact.time_since_epoch().count();
  if (last_contact != 0) note.last_sync_ns = last_contact;
}

awaitable<void> serve_replica(real::env& env, stop_signal& signal, const replica_command& command, node_store& store,
                              note_keeper& note, const examples::data_directory& data) {
  const auto log = examples::component_logger("replica");
  std::optional<real::acceptor> readers;
  if (command.port) readers.emplace(listen(env, command.server.host, *command.port));
  catch_up_bar records("catching up", examples::progress_unit::records, 1000, log);
  catch_up_bar snapshot("taking the snapshot", examples::progress_unit::bytes, std::uint64_t{1} << 20, log);
  replica_events events;
  events.info = log_at(spdlog::level::info, log);
  events.warning = log_at(spdlog::level::warn, log);
  events.health_changed = [&note] { note.write(); };
  events.position_changed = [&note] { note.changed(); };
  events.progress = [&records](std::uint64_t done, std::uint64_t total) { records.update(done, total); };
  events.snapshot_progress = [&snapshot](std::uint64_t done, std::uint64_t total) { snapshot.update(done, total); };
  basic_replica<real::env> replica(env, store, to_replica_options(command), events);
  note.look = [&replica](replica_note& now) { describe_now(replica, now); };
  note.write();
  log->info("replica {} follows {}", command.id, command.leader->to_string());
  const auto http = monitor(env, command.server, store, [&replica] { return replica.health(); });
  std::vector<examples::listening> ports;
  if (readers) ports.push_back({"clients", readers->local_address()});
  examples::print_ready(examples::with_http(ports, http.get()), data);
  awaitable<void> serving = replica.run(std::move(readers));
  const std::function<awaitable<void>()> close = [&replica] { return replica.close(); };
  co_await note.keep_during(signal.run_until(std::move(serving), close));
}

mend_options<real::env> from_leader(real::env& env, std::string directory, const replica_options& replica) {
  mend_options<real::env> made(std::move(directory));
  made.names = {"snapshot", "log"};
  made.sources["the leader"] = [&] {
    return dial_channel(env, replica.leader, hello_of(replica), replica.idle_timeout);
  };
  made.on_damage = examples::warn_of_damage;
  return made;
}

awaitable<void> follow(real::env& env, stop_signal& signal, replica_command command) {
  const auto log = examples::component_logger("replica");
  const examples::data_directory data = examples::open_data_directory(command.server.data_dir);
  const replica_options options = to_replica_options(command);
  const mend_options<real::env> mending = from_leader(env, command.server.data_dir, options);
  const std::unique_ptr<node_store> store = co_await open_store(env, command.server, mending, log);
  replica_note about;
  about.id = command.id;
  about.leader = command.leader->to_string();
  note_keeper note(env, store->directory(), about);
  first_failure failure;
  co_await failure.of(serve_replica(env, signal, command, *store, note, data));
  note.write_end(failure);
  co_await failure.of(store->close());
  failure.rethrow();
  log->info("stopped at index {}", store->state().at().index);
}

}  // namespace

examples::exit_code run_replica(const replica_command& command) {
  if (!command.leader) throw examples::usage_error("--leader is required");
  return run_node(command.server, [&](real::env& env, stop_signal& signal) { return follow(env, signal, command); });
}

}  // namespace lockstep::cityhall
