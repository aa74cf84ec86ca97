#include "raft_replication/node_flags.hpp"

#include "kit/operators.hpp"
#include "kit/readable.hpp"

#include <fmt/format.h>

namespace lockstep::raft_replication {

using namespace examples;

void check_identity(node_command& command) {
  command.member.require_identity();
  replica_options& node = command.node;
  node.id = command.member.id;
  node.listen = command.member.listen.value();
  if (node.data_dir.empty()) node.data_dir = fmt::format("raft_node-{}", node.id);
}

void check(node_command& command) {
  check_identity(command);
  replica_options& node = command.node;
  if (command.member.join && !command.member.peers.empty())
    throw usage_error("--join is for a node that another one ADDs: it takes no --peer");
  const duration heartbeat = node.heartbeat_interval;
  if (heartbeat < std::chrono::milliseconds(1)) {
    throw usage_error(fmt::format("--heartbeat {}: expected at least 1ms", format_duration(heartbeat)));
  }
  if (heartbeat > node.election_timeout / 2) {
    throw usage_error(fmt::format("--heartbeat {} must be at most half of --election-timeout {}",
                                  format_duration(heartbeat), format_duration(node.election_timeout)));
  }
  node.peers = command.member.founders(node.data_dir + "/log");
}

void add_node_flags(program& to, node_command& command) {
  CLI::App& root = to.root();
  replica_options& node = command.node;
  command.member.add_to(root);
  add_path(root, "--data-dir", node.data_dir, "Directory of log and snapshots; created when missing")
      ->default_str("raft_node-ID");
  add_option(root, "--cluster", node.cluster, "Name of the group; other names are refused")->capture_default_str();
  add_port(root, "--http", command.http, "Serve /metrics, /healthz, /readyz, /status and a page on this port");
  add_option(root, "--max-clients", node.max_clients, "Maximum number of client connections; members are not counted")
      ->capture_default_str()
      ->check(CLI::Range(std::size_t{1}, std::size_t{1'000'000}));
  add_operators(root, node.operators);
  add_duration(root, "--timeout", command.timeout, "How long a command of the shell may take");
  add_flag(root, "--no-shell", command.no_shell, "Read no commands; run until a signal comes");
  add_sync(root, node.sync);
  add_duration(root, "--election-timeout", node.election_timeout,
               "Elect a new leader after this much silence; the same on every node");
  add_duration(root, "--heartbeat", node.heartbeat_interval, "Interval between the leader's heartbeats");
  add_size(root, "--snapshot-bytes", node.snapshot_after_bytes,
           "Take a snapshot after this many bytes of commands; 0: never");
  add_size(root, "--retain-bytes,--keep-log-bytes", node.keep_log_bytes,
           "Log to keep after a snapshot, for nodes that lag");
  add_size(root, "--log-segment-bytes", node.segment_bytes, "Size of a log file");
}

}  // namespace lockstep::raft_replication
