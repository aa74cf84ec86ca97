// Starts chat_client_tui, and parses its output and that of chat_node.
#pragma once

#include "chat_group.hpp"

#include <sstream>
#include <string>
#include <vector>

namespace lockstep::e2e {

/// The command of a client with this name, at a node.
inline std::vector<std::string> client_at(const chat_group& group, chat_group::id node, unsigned name) {
  const std::string where = group.address(node);
  const std::size_t colon = where.rfind(':');
  return {chat_group::program("chat_client_tui"),
          "--host",
          where.substr(0, colon),
          "--port",
          where.substr(colon + 1),
          "--client-id",
          std::to_string(name)};
}

/// The messages among the lines of a client or a node, in order: "[seq=1] node_101: Hello".
inline std::vector<std::string> messages(const std::string& out) {
  std::vector<std::string> found;
  std::istringstream lines(out);
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with("[seq=")) found.push_back(line);
  }
  return found;
}

}  // namespace lockstep::e2e
