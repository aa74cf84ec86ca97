#include "chat/node_flags.hpp"

#include "chat/health.hpp"
#include "chat/protocol.hpp"

#include "kit/http/http_server.hpp"
#include "kit/members/commands.hpp"
#include "kit/operators.hpp"

#include <lockstep/storage/detail/directory_parts.hpp>

#include <spdlog/logger.h>

#include <stdexcept>

namespace lockstep::chat {

using namespace examples;

config load(const node_command& command, own_seed self) {
  if (command.config_file.empty()) throw usage_error("--config is required");
  try {
    return load_config(command.config_file, self);
  } catch (const std::invalid_argument& error) {
    throw usage_error(error.what());
  }
}

std::string flags_of(const node_command& command) {
  if (command.election == "raft") return "--election raft";
  if (command.majority_gate && command.quorum_acks) return "--majority-gate --quorum-acks";
  return command.majority_gate ? "--majority-gate" : command.quorum_acks ? "--quorum-acks" : "none";
}

namespace {

address local_address(const config& with) {
  return {address(with.host, with.port).is_wildcard() ? "127.0.0.1" : with.host, with.port};
}

exit_code run_health(const node_command& command) {
  if (command.health_of != address{})
    return ask_health(command.health_of, command.health_timeout, command.health_format);
  return ask_health(local_address(load(command, own_seed::optional)), command.health_timeout, command.health_format);
}

members::contacts find_members(const node_command& command, const CLI::App& root) {
  if (root.count("--election") != 0 && command.election != "raft") {
    throw usage_error("members is for --election raft: with bully, the members are the seed_nodes");
  }
  members::contacts found{command.endpoints,
                          {cluster_name, question_purpose},
                          "has fixed members: it runs without --election raft, or is of an older version"};
  if (!found.endpoints.empty()) return found;
  const config with = load(command, own_seed::optional);
  found.endpoints.push_back(local_address(with));
  for (const auto& [id, where] : with.seed_nodes) found.endpoints.push_back(where);
  return found;
}

}  // namespace

awaitable<void> require_same_election(real::env& env, const node_command& command, const std::string& directory,
                                      spdlog::logger& log) {
  const bool is_raft = command.election == "raft";
  const std::string own = is_raft ? "raft" : "order";
  const std::string other = is_raft ? "order" : "raft";
  const std::string former = is_raft ? "bully" : "raft";
  lockstep::detail::directory_parts<real::env> parts(env, directory);
  const bool was_other = parts.lists(other) || (!parts.lists(own) && !parts.is_present(own) && parts.is_present(other));
  if (!was_other && !parts.lists(own) && parts.is_present(other)) {
    log.warn("{} has the logs of both elections, and no record of which one ran last. This node uses --election {}",
             directory, command.election);
  }
  if (!was_other) co_return;
  if (command.switch_from != former) {
    throw system_error(errc::wrong_cluster,
                       fmt::format("{} has the messages of --election {}. To leave them, and use the separate log of "
                                   "--election {}, add --switch-from {} on all nodes",
                                   directory, former, command.election, former));
  }
  co_await parts.forget(other);
}

void add_node_flags(program& to, node_command& command) {
  CLI::App& root = to.root();
  add_option(root, "--config", command.config_file, "This node's configuration file, as in configs/")
      ->type_name("FILE");
  add_option(root, "--election", command.election, "How the leader is chosen: bully or raft")
      ->check(CLI::IsMember({"bully", "raft"}))
      ->capture_default_str();
  add_option(root, "--switch-from", command.switch_from,
             "Leave this election's messages, and use the log of --election")
      ->check(CLI::IsMember({"bully", "raft"}));
  add_flag(root, "--join", command.join, "Wait to be added to an existing group; for --election raft");
  add_operators(root, command.operators);
  add_flag(root, "--majority-gate", command.majority_gate, "A node leads only while a majority follows it");
  add_flag(root, "--quorum-acks", command.quorum_acks, "A message is delivered when a majority has it on disk");
  add_port(root, "--http", command.http, probes_help);
  add_sync(root, command.sync);
  CLI::App& health =
      to.add_command(root, "health", "Ask a node whether it accepts messages; a container's health check.",
                     {{"of the node with this file", "chat_node health --config configs/node1_local.yml"},
                      {"of any node", "chat_node health --endpoints 127.0.0.1:5001"}},
                     [&] { return run_health(command); });
  add_one_endpoint(health, command.health_of, "The node, if not that of --config");
  add_duration(health, "--timeout", command.health_timeout, "How long it may take to answer");
  add_output(health, command.health_format);
  members::add_commands(to, members::placement::below_members, " --config configs/node1_local.yml",
                        [&] { return find_members(command, root); });
  add_endpoints(*root.get_subcommand("members"), command.endpoints, "Nodes to try, if not those of --config");
}

}  // namespace lockstep::chat
