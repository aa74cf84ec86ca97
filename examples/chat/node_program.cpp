// Checks chat_node's flags against its configuration, runs the node, and explains its failures.
#include "chat/log_lines.hpp"
#include "chat/neighbours.hpp"
#include "chat/node_flags.hpp"

#include "kit/output.hpp"
#include "kit/run_member.hpp"

#include <fmt/format.h>

namespace lockstep::chat {

using namespace examples;

namespace {

// A host may differ for good reasons, as in a container; a port seldom does.
void compare_with_seed_nodes(const config& with, const loggers& log) {
  if (!with.seed_nodes.contains(with.id)) return;
  const address& known = with.seed_nodes.at(with.id);
  const address own(with.host, with.port);
  if (known.port == with.port && (own.is_wildcard() || is_same_place(known, own))) return;
  log.node->warn("This node listens on {}, but seed_nodes has node {} at {}: that is where the others look for it",
                 own.to_string(), with.id, known.to_string());
}

}  // namespace

exit_code run_node(const node_command& command, program& p) {
  if (command.join && command.election != "raft") {
    throw usage_error("--join is for --election raft: with bully, the members are the seed_nodes");
  }
  if (!command.operators.names.empty() && command.election != "raft") {
    throw usage_error("--operators is for --election raft: with bully, no client can operate the group");
  }
  const config with = load(command, command.join ? own_seed::optional : own_seed::required);
  if (command.election == "raft" && (command.majority_gate || command.quorum_acks)) {
    throw usage_error("--majority-gate and --quorum-acks are for --election bully: raft always has both");
  }
  if (p.root().count("--log-level") == 0) init_logging("chat_node", with.log_level);
  use_chat_log_format();
  spdlog::set_default_logger(loggers(with.id).node);
  try {
    run_member_to_end([&](real::env& env, stop_signal& signal) {
      const loggers log(with.id);
      log.node->info("Starting node...");
      compare_with_seed_nodes(with, log);
      return serve_node(env, signal, command, with);
    });
  } catch (const std::system_error& error) {
    const bool is_misconfigured = error.code() == errc::wrong_node || error.code() == errc::wrong_cluster;
    throw exit_error(is_misconfigured ? exit_code::usage : from_error(error.code()),
                     fmt::format("node {}: {}", with.id, escape(error.what())));
  }
  return exit_code::ok;
}

}  // namespace lockstep::chat
