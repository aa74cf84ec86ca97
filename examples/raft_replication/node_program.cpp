// Runs the replica as raft_node, with its shell and its HTTP server, and explains its failures.
#include "kit/data_directory.hpp"
#include "kit/logging.hpp"
#include "kit/readable.hpp"
#include "kit/ready.hpp"
#include "kit/run_member.hpp"
#include "raft_replication/http.hpp"
#include "raft_replication/node_flags.hpp"
#include "raft_replication/shell.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/raft/recover.hpp>

#include <fmt/format.h>

#include <filesystem>

namespace lockstep::raft_replication {

using namespace examples;

namespace {

/// Lowers `max_clients` if the process has too few file descriptors.
void allow_descriptors(std::size_t& max_clients) {
  const std::size_t limit = real::descriptor_limit();
  constexpr std::size_t others = 256;  // members, log, snapshots, HTTP
  if (limit >= max_clients + others) return;
  max_clients = limit > 2 * others ? limit - others : others;
  spdlog::warn("this process may have {} files and connections: at most {} clients are served", limit, max_clients);
}

awaitable<void> run_shell(real::env& env, replica& of, duration timeout) {
  shell typed(env, of, timeout);
  const bool exit_requested = co_await typed.run();
  if (!exit_requested) component_logger("raft")->info("standard input has ended: stopping; --no-shell runs without it");
}

// The program stops when the shell ends by itself. A damaged node cancels it, and starts over.
awaitable<void> run_shell_then_stop(real::env& env, replica& of, duration timeout, stop_signal& signal,
                                    const task_group& typing) {
  first_failure failure;
  co_await failure.of(run_shell(env, of, timeout));
  if (!typing.cancelled()) signal.stop();
  failure.rethrow();
}

awaitable<void> stop(task_group& typing, http_server* http, replica& member) {
  typing.cancel();
  first_failure failure;
  co_await failure.of(member.hand_over());
  if (http) co_await failure.of(http->close());
  co_await failure.of(member.close());
  failure.rethrow();
}

awaitable<void> serve(real::env& env, stop_signal& signal, node_command command) {
  const auto log = component_logger("raft");
  const auto log_event = [log](const std::string& text) { log->info("{}", text); };
  const data_directory data = open_data_directory(command.node.data_dir);
  const std::unique_ptr<replica> member = co_await replica::open(env, command.node, log_event);
  const address& where = command.node.listen;
  const auto http = announce_ready(env, {{"raft", where}}, data, monitor(*member), where.host, command.http);
  task_group typing(env.get_executor());
  if (!command.no_shell && has_standard_input()) {
    typing.spawn(run_shell_then_stop(env, *member, command.timeout, signal, typing));
  } else if (!command.no_shell) {
    log->info("no shell, since standard input cannot be read; SIGTERM stops the node");
  }
  std::function<awaitable<void>()> stop_all = [&] { return stop(typing, http.get(), *member); };
  first_failure failure;
  co_await failure.of(signal.run_until(member->run(), stop_all));
  co_await failure.of(stop(typing, http.get(), *member));
  co_await typing.join();
  failure.rethrow();
  log->info("stopped; applied up to index {}", member->node().applied());
}

/// Turns an error of the data directory into a message with advice.
exit_error explain(const std::system_error& error, const std::string& directory) {
  // The error code's own text is generic or about connections, so it is dropped.
  std::string why = error.what();
  const std::string of_code = ": " + error.code().message();
  const bool is_usage = error.code() == errc::wrong_node || error.code() == errc::wrong_cluster ||
                        error.code() == std::errc::invalid_argument;
  if (is_usage && why.ends_with(of_code)) why.resize(why.size() - of_code.size());
  if (error.code() == std::errc::invalid_argument) why += " (--join, and ADD)";
  if (dynamic_cast<const raft::refill_begun*>(&error) != nullptr) {
    why += "; this node has found damage again and again: replace its disk";
  }
  const bool is_named = why.starts_with(directory) || why.starts_with(std::filesystem::absolute(directory).string());
  const std::string before = is_named ? "data directory " : fmt::format("data directory {}: ", directory);
  return {is_usage ? exit_code::usage : from_error(error.code()), before + why};
}

}  // namespace

exit_code run_node(node_command& command) {
  check(command);
  allow_descriptors(command.node.max_clients);
  try {
    run_member_to_end([&command](real::env& env, stop_signal& signal) { return serve(env, signal, command); });
  } catch (const std::system_error& error) {
    throw explain(error, command.node.data_dir);
  }
  return exit_code::ok;
}

namespace {

awaitable<void> found_again(real::env& env, const replica_options& node) {
  raft::recovery_options with;
  with.cluster = node.cluster;
  with.id = node.id;
  with.directory = node.data_dir;
  with.log.sync = node.sync;
  with.members = {{node.id, node.listen.to_string()}};
  const raft::recovered made = co_await raft::recover_group(env, with);
  std::string text = fmt::format(
      "OK node {} is the only member of a new group, with {}, up to index {}.\n"
      "Start it as usual, with --peer {}={}. Then start others with --join and empty directories, and ADD them.\n",
      node.id, made.lacking == 0 ? "all that it had" : "a part of what it had", made.last, node.id,
      node.listen.to_string());
  if (made.lacking == 0) {
    for (const std::string& old : made.left) text += "No longer needed: " + escape(old) + "\n";
  } else {
    text += fmt::format("Its repair was unfinished: records {} to {} are missing. Keep its older log folders.\n",
                        made.last + 1, made.lacking);
  }
  write_out(text);
}

}  // namespace

exit_code recover(node_command& command) {
  check_identity(command);
  if (command.node.listen.is_wildcard()) {
    throw usage_error(fmt::format(
        "--listen {}: recover stores this address for the other nodes; give one at which they reach this node",
        command.node.listen.to_string()));
  }
  try {
    run_to_end([&command](real::env& env, stop_signal&) { return found_again(env, command.node); });
  } catch (const std::system_error& error) {
    throw explain(error, command.node.data_dir);
  }
  return exit_code::ok;
}

}  // namespace lockstep::raft_replication
