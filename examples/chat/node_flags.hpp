// The command line of chat_node.
#pragma once

#include "chat/config.hpp"

#include "kit/cli.hpp"

#include <lockstep/env/real.hpp>
#include <lockstep/service/operator_rule.hpp>
#include <lockstep/stop_signal.hpp>

#include <spdlog/fwd.h>

#include <chrono>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::chat {

struct node_command {
  std::string config_file;
  std::string election = "bully";
  std::string switch_from;  ///< the election that the directory may have been used with
  bool join = false;
  bool majority_gate = false;
  bool quorum_acks = false;
  sync_policy sync = sync_policy::always;
  std::optional<std::uint16_t> http;
  replicated::operator_rule operators;
  std::vector<address> endpoints;  ///< for `members`; empty: those of the configuration file
  address health_of;               ///< empty: the node of the configuration file
  duration health_timeout = std::chrono::seconds(3);
  examples::output_format health_format = examples::output_format::text;
};

/// Adds the flags, which are parsed into `command`. It must live as long as the program.
void add_node_flags(examples::program& to, node_command& command);

/// Loads the file of --config. @throws usage_error.
config load(const node_command& command, own_seed self);

/// The flags that must be equal on all nodes, as text.
std::string flags_of(const node_command& command);

/// Each election has its own log, so a forgotten flag would begin a second chat. @throws system_error: wrong_cluster.
awaitable<void> require_same_election(real::env& env, const node_command& command, const std::string& directory,
                                      spdlog::logger& log);

/// Serves until the signal comes.
awaitable<void> serve_node(real::env& env, stop_signal& signal, const node_command& command, const config& with);
/// Runs the node to its end. @throws exit_error.
examples::exit_code run_node(const node_command& command, examples::program& p);

}  // namespace lockstep::chat
