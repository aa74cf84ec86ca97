// The commands of live_ctl.
#pragma once

#include "kit/exit_codes.hpp"
#include "kit/output.hpp"
#include "live_files/moment.hpp"
#include "live_files/protocol.hpp"

#include <lockstep/raft/client.hpp>

namespace lockstep::live_files {

struct ctl_command {
  std::vector<address> endpoints{address("127.0.0.1:8001"), address("127.0.0.1:8002"), address("127.0.0.1:8003")};
  std::string cluster = default_cluster;
  duration timeout = std::chrono::seconds(30);
  duration restore_timeout = std::chrono::hours(1);
  examples::output_format format = examples::output_format::text;
  std::string path;
  std::uint64_t limit = 50;
  moment at;
  bool is_dry_run = false;
  bool only_deleted = false;
  std::string to;  ///< not empty: restore writes to this directory, and changes no folder

  [[nodiscard]] rpc_client_options connection_to(std::vector<address> nodes) const {
    rpc_client_options made(std::move(nodes), replicated::client_purpose, cluster);
    made.waits_for_server = false;
    return made;
  }
};

using ctl_action = awaitable<void>(real::env& env, const ctl_command& command, examples::exit_code& code);
ctl_action show_status, verify, wait_until_equal, show_history, restore_files, copy_earlier_files;

/// Connects to a node that has a leader. Unless it `needs_leader`, any node will do when there is none.
/// @throws exit_error.
awaitable<std::shared_ptr<rpc_peer>> choose_node(rpc_client& client, time_point deadline, bool needs_leader);
/// Calls a method that changes nothing. @throws exit_error.
awaitable<byte_buffer> ask(rpc_peer& node, method what, bytes_view request, duration limit);

}  // namespace lockstep::live_files
