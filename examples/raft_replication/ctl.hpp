// The options and the connection code that the commands of raft_ctl share.
#pragma once

#include "kit/exit_codes.hpp"
#include "kit/load/options.hpp"
#include "raft_replication/asking.hpp"

#include <nlohmann/json.hpp>

#include <string>
#include <vector>

namespace lockstep::raft_replication {

struct ctl_command {
  std::vector<address> endpoints;
  std::string cluster = "raft_replication";
  duration timeout = std::chrono::seconds(10);
  bool keeps_trying = false;  ///< retry until the timeout even if no endpoint accepts a connection
  bool json = false;
  bool raw = false;
  bool absent = false;
  request asked;
  std::string file;  ///< get, export, import: "-" is standard input or output; empty: none was named
  load::options bench;
};

/// Options for a connection to the first of `endpoints` that answers.
rpc_client_options connection_to(const ctl_command& command, std::vector<address> endpoints);

/// The time until `deadline`, but at least 1 ms.
duration left_until(real::env& env, time_point deadline);

/// Connects to the first endpoint that can be reached. @throws exit_error{unreachable}.
/// @param needs_ready  prefers the first ready node. If none is ready, the first that answers is used, and the request
///   waits there.
awaitable<void> reach(real::env& env, rpc_client& nodes, const ctl_command& command, bool needs_ready);

/// Sends `command.asked` to the endpoint that reach() chooses.
awaitable<reply> ask_any(real::env& env, const ctl_command& command);

examples::exit_code exit_code_of(const reply& answer);
nlohmann::ordered_json as_json(const ctl_command& command, const reply& answer);

// --- commands that need more than one request

/// Prints a key's changes until the program is stopped, failing over between the endpoints.
awaitable<void> watch(real::env& env, const ctl_command& command, examples::exit_code& code);

awaitable<void> list_keys(real::env& env, const ctl_command& command, examples::exit_code& code);
/// Writes one line of JSON per pair: `{"key": "city", "value": "Nairobi"}`.
/// Bytes that are not UTF-8 become `{"hex": "00ff"}`. Of several lines, the first also has `"first": true` and the last
/// their `"count"`, so that a file that was cut short can be recognized.
awaitable<void> export_pairs(real::env& env, const ctl_command& command, examples::exit_code& code);
/// Puts the pairs that export_pairs() wrote.
awaitable<void> import_pairs(real::env& env, const ctl_command& command, examples::exit_code& code);

/// Measures the group; see load::bench().
void bench(const ctl_command& command);

}  // namespace lockstep::raft_replication
