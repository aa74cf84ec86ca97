// The configuration file of a node, such as configs/node1_local.yml.
#pragma once

#include <lockstep/base/address.hpp>
#include <lockstep/base/ids.hpp>

#include <spdlog/common.h>

#include <chrono>
#include <map>
#include <string>

namespace lockstep::chat {

struct config {
  node_id id = 0;    ///< the key node_id
  std::string host;  ///< where it listens, with the port
  std::uint16_t port = 0;
  /// The founders, and where the others and the clients reach them. The same on each of them.
  std::map<node_id, address> seed_nodes;
  std::chrono::milliseconds heartbeat_interval{800};
  std::chrono::milliseconds leader_timeout{2500};
  std::string log_dir = "./data/logs";
  spdlog::level::level_enum log_level = spdlog::level::info;
};

/// Whether seed_nodes must name the node itself. A node that joins later is not a founder.
enum class own_seed : std::uint8_t { required, optional };

/// @param name  for errors. @throws std::invalid_argument: "configs/node1_local.yml:3: unknown key 'prot'; …"
config parse_config(const std::string& yaml, const std::string& name, own_seed self = own_seed::required);

/// @throws std::invalid_argument as parse_config(), or naming a file that cannot be read.
config load_config(const std::string& path, own_seed self = own_seed::required);

}  // namespace lockstep::chat
