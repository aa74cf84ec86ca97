// The commands members, add, promote and remove. Their output and exit codes are those of raft_ctl.
#pragma once

#include "kit/cli.hpp"
#include "kit/members/exchange.hpp"

#include <functional>

namespace lockstep::members {

/// How a command reaches the group.
struct contacts {
  std::vector<address> endpoints;  ///< tried in this order; a command learns the other members from them
  service_name service;
  std::string if_unsupported;  ///< follows a node's address in the error when no node has the method
};

enum class placement : std::uint8_t {
  beside_members,  ///< `program add 4 HOST:PORT`
  below_members,   ///< `program members add 4 HOST:PORT`
};

/// @param flags  end each example of the help, such as " --config node1.yml".
/// @param find   is called when a command runs. It may throw usage_error().
void add_commands(examples::program& to, placement changes, const std::string& flags, std::function<contacts()> find);

}  // namespace lockstep::members
