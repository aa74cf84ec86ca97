// Assembles a chat node: an order (the sequencer, or Raft) delivers to the room, which serves the clients.
#include "chat/narrator.hpp"
#include "chat/node_flags.hpp"
#include "chat/room.hpp"
#include "kit/doorkeeper.hpp"
#include "kit/http/http_server.hpp"
#include "kit/output.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/raft/hard_state_file.hpp>

#include <filesystem>

namespace lockstep::chat {
namespace {

using namespace examples;
using namespace std::chrono_literals;

order_options to_order_options(const node_command& command, const config& with) {
  order_options made;
  made.id = with.id;
  if (!command.join) made.members = with.seed_nodes;
  made.heartbeat_interval = with.heartbeat_interval;
  made.leader_timeout = with.leader_timeout;
  made.directory = fmt::format("{}/node_{}", with.log_dir, with.id);
  made.sync = command.sync;
  made.majority_gate = command.majority_gate;
  made.quorum_acks = command.quorum_acks;
  made.operators = command.operators;
  return made;
}

// A node whose directory was removed leaves the chat. Its process stays to report that: a restart would begin with an
// empty directory, which is the operator's decision.
awaitable<void> take_part(order& messages, room& here, const std::string& directory, const loggers& log) {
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

}  // namespace

awaitable<void> serve_node(real::env& env, stop_signal& signal, const node_command& command, const config& with) {
  const loggers log(with.id);
  const address where(with.host, with.port);
  std::optional<real::acceptor> acceptor = listen_on(env, where);
  order_options ordering = to_order_options(command, with);
  const std::string& directory = ordering.directory;
  const data_directory data = open_data_directory(directory);
  log.storage->info("This node's data is in {} ({})", data.path, data.is_new ? "new" : "used before");
  // The lock also protects the transcript beside the directory, so it is taken first.
  const real::file_lock only_process = raft::lock_node_directory(env, directory);
  co_await require_same_election(env, command, directory, *log.storage);
  transcript written(directory + "_messages.jsonl");
  if (written.dropped() != 0) log.storage->warn("{}: {}; it is rewritten from there", written.path(), written.flaw());

  room here(env, written);
  neighbours others(env, with.id, {flags_of(command), ordering.members}, where, log);
  ordering.has = written.last();
  ordering.others = &others;
  ordering.free_port = [&acceptor] { acceptor.reset(); };
  const auto open = command.election == "raft" ? open_raft_order : open_bully_order;
  const std::unique_ptr<order> messages = co_await open(env, ordering, here, log);
  here.open(*messages);
  others.open(here.service(), [&messages](node_id which) { return messages->why_unreached(which); });

  server_options serving;
  serving.max_connections = std::min<std::size_t>(real::descriptor_limit() / 2, 2048);
  serving.channel = messages->hello();
  serving.channel.idle_timeout = 30s;  // clients and nodes send keepalives more often
  serving.drain_timeout = 1s;
  serving.on_event = examples::refusal_logger(log.membership);
  doorkeeper door;
  door.watch(serving, serving.max_connections / 2, [](const peer_info& of) { return of.purpose == client_purpose; });
  server clients(env, acceptor ? std::move(*acceptor) : listen_on(env, where), std::move(serving));
  messages->serve_on(clients);
  rpc_options asking;
  asking.drain_timeout = 1s;
  clients.on(client_purpose, here.service(), asking).on(question_purpose, here.service(), asking);
  const monitored probes = monitor(here, *messages, directory);
  const auto http = announce_ready(env, {{"chat", clients.local_address()}}, data, probes, with.host, command.http);

  const auto run_all = [&]() -> awaitable<void> {
    task_group running(env.get_executor());
    running.spawn(clients.run());
    running.spawn(take_part(*messages, here, directory, log));
    running.spawn(here.run());
    running.spawn(others.run());
    co_await running.join_passing_cancellation();
  };
  const std::function<awaitable<void>()> close_all = [&]() -> awaitable<void> {
    first_failure closing;
    others.close();
    co_await closing.of(messages->close());
    co_await closing.of(clients.close());
    here.close();
    closing.rethrow();
  };
  first_failure failure;
  co_await failure.of(signal.run_until(run_all(), close_all));
  co_await failure.of(close_all());
  failure.rethrow();
  if (!here.failure().empty()) throw exit_error(exit_code::failure, here.failure());
  log.node->info("Stopped; last_seq={}", here.last().index);
}

}  // namespace lockstep::chat
