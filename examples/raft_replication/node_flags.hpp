// The command line of raft_node.
#pragma once

#include "kit/member_flags.hpp"
#include "raft_replication/replica.hpp"

#include <optional>

namespace lockstep::raft_replication {

struct node_command {
  replica_options node;
  examples::member_flags member;
  bool no_shell = false;
  std::optional<std::uint16_t> http;
  duration timeout = std::chrono::seconds(10);
};

/// Declares the flags, which are parsed into `command`. It must live as long as the program.
void add_node_flags(examples::program& to, node_command& command);

/// Validates the flags for running a node, and fills in derived options. @throws usage_error naming the flag.
void check(node_command& command);
/// Like check(), but only for the node's id, address and directory.
void check_identity(node_command& command);

// Each runs to its end. @throws exit_error.
examples::exit_code run_node(node_command& command);
examples::exit_code recover(node_command& command);

}  // namespace lockstep::raft_replication
