// The flags that name a Raft node and its group: --id, --listen, --peer and --join.
#pragma once

#include "kit/cli.hpp"
#include "kit/peers.hpp"

namespace lockstep::examples {

struct member_flags {
  node_id id = 0;
  std::optional<address> listen;
  std::vector<std::string> peers;
  bool join = false;

  /// This must live as long as the program.
  void add_to(CLI::App& app);
  /// @throws usage_error: --id or --listen is missing.
  void require_identity() const;
  /// The nodes of --peer; none with --join. @param log  the node's log, which a founder does not have yet.
  /// @throws usage_error.
  [[nodiscard]] std::map<node_id, std::string> founders(const std::string& log) const;
};

}  // namespace lockstep::examples
