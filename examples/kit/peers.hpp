// A group's members as text: parses and checks those of the command line. Pure.
#pragma once

#include <lockstep/base/address.hpp>
#include <lockstep/quorum/config.hpp>

#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::examples {

/// Parses the address at which the other members reach a node.
/// @throws std::invalid_argument: malformed; port 0.
address parse_member_address(std::string_view text);

/// Reads `1=127.0.0.1:7101,2=127.0.0.1:7102`; more than one such list is read as one.
/// @throws std::invalid_argument: malformed; port 0; a node or an address twice (both places are named).
std::map<node_id, std::string> parse_peers(const std::vector<std::string>& lists);

/// @param founds  whether the peers found a new group, which needs an odd number of them.
/// @throws std::invalid_argument: `id` is not among the peers, or its address there differs from `listen`; an even
///   number of founders. If the host of `listen` is 0.0.0.0 or ::, only the ports are compared.
void check_peers(const std::map<node_id, std::string>& peers, node_id id, const address& listen, bool founds = true);

/// Describes how `--peer` differs from the stored group: "--peer names the nodes 1, 2, 3, and the group of this data
/// directory has 1". Empty if they agree.
std::string disagreement(const std::map<node_id, std::string>& peers, const std::map<node_id, std::string>& members);

/// "members: voters 1 2 3, learners 4"
std::string members_text(const replicated::configuration& members);

/// Whether all nodes of the group have new addresses, so that none can find another by the old ones.
bool have_all_moved(const std::map<node_id, std::string>& peers, const std::map<node_id, std::string>& members);

}  // namespace lockstep::examples
