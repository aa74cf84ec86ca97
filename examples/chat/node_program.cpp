// Assembles a chat node from the order, the room and the server.
#include "chat/doorkeeper.hpp"
#include "chat/narrator.hpp"
#include "chat/neighbours.hpp"
#include "chat/node_flags.hpp"
#include "chat/order.hpp"
#include "chat/room.hpp"
#include "chat/transcript.hpp"

#include "common/data_directory.hpp"
#include "common/logging.hpp"
#include "common/output.hpp"
#include "common/ready.hpp"
#include "common/run_member.hpp"
#include "monitoring/http_server.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/raft/hard_state_file.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

namespace lockstep::chat {

using namespace examples;

namespace {

std::string directory_of(const config& with) { return fmt::format("{}/node_{}", with.log_dir, with.id); }

order_options to_order_options(const node_command& command, const config& with, const transcript& written) {
  order_options made;
  made.id = with.id;
  if (!command.join) made.members = with.seed_nodes;
  made.heartbeat_interval = with.heartbeat_interval;
  made.leader_timeout = with.leader_timeout;
  made.directory = directory_of(with);
  made.sync = command.sync;
  made.majority_gate = command.majority_gate;
  made.quorum_acks = command.quorum_acks;
  made.has = written.last();
  return made;
}

std::string flags_of(const node_command& command) {
  if (command.election == "raft") return "--election raft";
  if (command.majority_gate && command.quorum_acks) return "--majority-gate --quorum-acks";
  return command.majority_gate ? "--majority-gate" : command.quorum_acks ? "--quorum-acks" : "none";
}

// A host may differ for good reasons, as in a container; a port seldom does.
void compare_with_seed_nodes(const config& with, const loggers& log) {
  if (!with.seed_nodes.contains(with.id)) return;
  const address& known = with.seed_nodes.at(with.id);
  const address own(with.host, with.port);
  if (known.port == with.port && (own.is_wildcard() || is_same_place(known, own))) return;
  log.node->warn("This node listens on {}, but seed_nodes has node {} at {}: that is where the others look for it",
                 own.to_string(), with.id, known.to_string());
}

// A node whose directory was removed leaves the chat. Its process stays to report that: a restart would begin with an
// empty directory, which is the operator's decision.
awaitable<void> take_part(order& messages, room& here, std::string directory, loggers log) {
  std::string why;
  try {
    co_await messages.run();
    co_return;
  } catch (const std::system_error& error) {
    if (is_cancelled(error.code()) || std::filesystem::exists(directory + "/LOCK")) throw;
    why = error.what();
  }
  log.storage->error("{} was removed or replaced while this node used it ({})", directory, escape(why));
  log.node->error("This node no longer accepts messages. Restore its directory and restart it, or restart it empty");
  here.fail(directory + " was removed or replaced while this node used it; start it again");
  first_failure as_expected;
  co_await as_expected.of(messages.close());
}

struct participants {
  server& clients;
  order& messages;
  room& here;
  neighbours& others;
};

awaitable<void> run_all(real::env& env, participants all, std::string directory, loggers log) {
  task_group running(env.get_executor());
  running.spawn(all.clients.run());
  running.spawn(take_part(all.messages, all.here, std::move(directory), std::move(log)));
  running.spawn(all.here.run());
  running.spawn(all.others.run());
  co_await running.join_passing_cancellation();
}

awaitable<void> stop_all(participants all) {
  first_failure failure;
  all.others.close();
  co_await failure.of(all.messages.close());
  co_await failure.of(all.clients.close());
  all.here.close();
  failure.rethrow();
}

real::acceptor listen_on(real::env& env, const address& where) {
  std::error_code refused;
  real::acceptor acceptor = env.listen(where, refused);
  if (refused) throw cannot_listen(where.to_string(), refused);
  return acceptor;
}

server_options to_server_options(const order& messages, std::size_t max_connections, const loggers& log) {
  server_options serving;
  serving.max_connections = max_connections;
  serving.channel = messages.hello();
  serving.channel.idle_timeout = std::chrono::seconds(30);  // clients and nodes send keepalives more often
  serving.drain_timeout = std::chrono::seconds(1);
  serving.on_event = refusal_logger(log.membership);
  return serving;
}

void serve_room(server& clients, room& here) {
  rpc_options asking;
  asking.drain_timeout = std::chrono::seconds(1);
  clients.on(client_purpose, here.service(), asking);
  clients.on(question_purpose, here.service(), asking);
}

monitored monitor(const room& here, const order& messages, const std::string& directory) {
  monitored made;
  made.not_ready = [&here] { return here.trouble(); };
  made.metrics = [&here, &messages] {
    return metric_text("chat_leader", "The id of the leader; 0: none is known.", messages.leader()) +
           metric_text("chat_term", "The current term.", messages.term()) +
           metric_text("chat_last_seq", "The number of the last message.", here.last().index);
  };
  made.directory = [directory] { return directory; };
  made.repairs = [&messages] { return messages.repairs(); };
  return made;
}

awaitable<void> serve(real::env& env, stop_signal& signal, const node_command& command, const config& with) {
  const loggers log(with.id);
  log.node->info("Starting node...");
  const address where(with.host, with.port);
  compare_with_seed_nodes(with, log);
  std::optional<real::acceptor> acceptor = listen_on(env, where);

  const std::string directory = directory_of(with);
  const data_directory data = open_data_directory(directory);
  log.storage->info("This node's data is in {} ({})", data.path, data.is_new ? "new" : "used before");
  // The lock also protects the transcript beside the directory, so it is taken first.
  const real::file_lock only_process = raft::lock_node_directory(env, directory);
  transcript written(fmt::format("{}/node_{}_messages.jsonl", with.log_dir, with.id));
  if (written.dropped() != 0) {
    log.storage->warn("{}: {}; it is rewritten from there", written.path(), written.flaw());
  }
  room here(env, written);
  order_options ordering = to_order_options(command, with, written);
  neighbours others(env, with.id, {flags_of(command), ordering.members}, where, log);
  ordering.others = &others;
  ordering.free_port = [&acceptor] { acceptor.reset(); };
  const auto open = command.election == "raft" ? open_raft_order : open_bully_order;
  const std::unique_ptr<order> messages = co_await open(env, ordering, here, log);
  here.open(*messages);
  others.open(here.service(), [&messages](node_id which) { return messages->why_unreached(which); });

  // Connections that are still in their handshake count too.
  constexpr std::size_t most_connections = 2048;
  const std::size_t descriptors = std::min(most_descriptors(), 2 * most_connections);
  doorkeeper door(descriptors / 4);
  server_options serving = to_server_options(*messages, descriptors / 2, log);
  door.watch(serving);
  server clients(env, acceptor ? std::move(*acceptor) : listen_on(env, where), std::move(serving));
  messages->serve_on(clients);
  serve_room(clients, here);
  std::unique_ptr<http_server> http;
  if (command.http) {
    http = std::make_unique<http_server>(env, monitor(here, *messages, directory), address(with.host, *command.http));
  }
  print_ready(with_http({{"chat", clients.local_address()}}, http.get()), data);

  const participants all{clients, *messages, here, others};
  std::function<awaitable<void>()> stop = [&all] { return stop_all(all); };
  first_failure failure;
  co_await failure.of(signal.run_until(run_all(env, all, directory, log), stop));
  co_await failure.of(stop_all(all));
  failure.rethrow();
  if (!here.failure().empty()) throw exit_error(exit_code::failure, here.failure());
  log.node->info("Stopped; last_seq={}", here.last().index);
}

}  // namespace

exit_code run_node(const node_command& command, program& p) {
  if (command.join && command.election != "raft") {
    throw usage_error("--join is for --election raft: with bully, the members are the seed_nodes");
  }
  const config with = load(command, command.join ? own_seed::optional : own_seed::required);
  if (command.election == "raft" && (command.majority_gate || command.quorum_acks)) {
    throw usage_error("--majority-gate and --quorum-acks are for --election bully: raft always has both");
  }
  if (p.root().count("--log-level") == 0) init_logging("chat_node", with.log_level);
  use_chat_log_format();
  spdlog::set_default_logger(loggers(with.id).node);
  try {
    run_member_to_end([&](real::env& env, stop_signal& signal) { return serve(env, signal, command, with); });
  } catch (const std::system_error& error) {
    const bool is_misconfigured = error.code() == errc::wrong_node || error.code() == errc::wrong_cluster;
    throw exit_error(is_misconfigured ? exit_code::usage : from_error(error.code()),
                     fmt::format("node {}: {}", with.id, escape(error.what())));
  }
  return exit_code::ok;
}

}  // namespace lockstep::chat
