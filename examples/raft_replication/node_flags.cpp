#include "raft_replication/node_flags.hpp"

#include "common/readable.hpp"
#include "raft_replication/topology.hpp"

#include <fmt/format.h>

#include <filesystem>

namespace lockstep::raft_replication {

using namespace examples;

namespace {

std::map<node_id, std::string> read_peers(const std::vector<std::string>& lists) {
  try {
    return parse_peers(lists);
  } catch (const std::invalid_argument& error) {
    throw usage_error(fmt::format("--peer: {}", error.what()));
  }
}

}  // namespace

void check_identity(node_command& command) {
  replica_options& node = command.node;
  if (node.id == 0) throw usage_error("--id is required");
  if (!command.listen) throw usage_error("--listen is required");
  node.listen = *command.listen;
  if (node.data_dir.empty()) node.data_dir = fmt::format("raft_node-{}", node.id);
}

void check(node_command& command) {
  check_identity(command);
  replica_options& node = command.node;
  if (command.join == !command.peers.empty()) {
    throw usage_error(command.join ? "--join is for a node that another one ADDs: it takes no --peer"
                                   : "--peer is required: all nodes of the group, this one too; or --join");
  }
  const duration heartbeat = node.heartbeat_interval;
  if (heartbeat < std::chrono::milliseconds(1)) {
    throw usage_error(fmt::format("--heartbeat {}: expected at least 1ms", format_duration(heartbeat)));
  }
  if (heartbeat > node.election_timeout / 2) {
    throw usage_error(fmt::format("--heartbeat {} must be at most half of --election-timeout {}",
                                  format_duration(heartbeat), format_duration(node.election_timeout)));
  }
  if (command.join) return;
  node.peers = read_peers(command.peers);
  try {
    const bool founds = !std::filesystem::exists(std::filesystem::path(node.data_dir) / "log");
    check_peers(node.peers, node.id, node.listen, founds);
  } catch (const std::invalid_argument& error) {
    throw usage_error(error.what());
  }
}

void add_node_flags(program& to, node_command& command) {
  CLI::App& root = to.root();
  replica_options& node = command.node;
  add_option(root, "--id", node.id, "This node's id")->check(CLI::Range(std::uint64_t{1}, UINT64_MAX));
  add_parsed(root, "--listen", command.listen, parse_member_address, "HOST:PORT",
             "Address for the other nodes and raft_ctl; must match --peer, unless the host is 0.0.0.0");
  add_option(root, "--peer", command.peers, "All nodes of a new group, including this one; may be given more than once")
      ->type_name("ID=HOST:PORT[,...]")
      ->expected(1)
      ->multi_option_policy(CLI::MultiOptionPolicy::TakeAll);
  add_flag(root, "--join", command.join, "Wait to be added to an existing group");
  add_path(root, "--data-dir", node.data_dir, "Directory of log and snapshots; created when missing")
      ->default_str("raft_node-ID");
  add_option(root, "--cluster", node.cluster, "Name of the group; other names are refused")->capture_default_str();
  add_port(root, "--http", command.http, "Serve /metrics, /healthz, /readyz, /status and a page on this port");
  add_option(root, "--max-clients", node.max_clients, "Maximum number of client connections; members are not counted")
      ->capture_default_str()
      ->check(CLI::Range(std::size_t{1}, std::size_t{1'000'000}));
  add_duration(root, "--timeout", command.timeout, "How long a command of the shell may take");
  add_flag(root, "--no-shell", command.no_shell, "Read no commands; run until a signal comes");
  add_choice(root, "--sync", node.sync,
             {{"always", sync_policy::always}, {"interval", sync_policy::interval}, {"never", sync_policy::never}},
             "When an entry counts as durable: always (synced), interval (within 100 ms), never");
  add_duration(root, "--election-timeout", node.election_timeout,
               "Elect a new leader after this much silence; the same on every node");
  add_duration(root, "--heartbeat", node.heartbeat_interval, "Interval between the leader's heartbeats");
  add_size(root, "--snapshot-bytes", node.snapshot_after_bytes,
           "Take a snapshot after this many bytes of commands; 0: never");
  add_size(root, "--keep-log-bytes", node.keep_log_bytes, "Log to keep after a snapshot, for nodes that lag");
  add_size(root, "--log-segment-bytes", node.segment_bytes, "Size of a log file");
}

}  // namespace lockstep::raft_replication
