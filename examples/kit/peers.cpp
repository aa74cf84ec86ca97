#include "kit/peers.hpp"

#include "kit/values.hpp"

#include <fmt/format.h>
#include <lockstep/service/detail/member_list.hpp>

#include <algorithm>
#include <stdexcept>
#include <string_view>

namespace lockstep::examples {

namespace {

std::string names_of(const std::map<node_id, std::string>& peers) {
  std::string names;
  for (const auto& [id, address] : peers) names += (names.empty() ? "" : ", ") + std::to_string(id);
  return names;
}

/// Whether a server on `listen` accepts the connections to `peer`.
bool covers(const address& listen, const std::string& peer) {
  return listen.is_wildcard() ? address(peer).port == listen.port : peer == listen.to_string();
}

}  // namespace

address parse_member_address(std::string_view text) {
  address found = parse_address(text);
  if (found.port == 0 && !found.is_unix()) {
    throw std::invalid_argument(fmt::format("'{}': the others cannot find a node at port 0", text));
  }
  return found;
}

std::map<node_id, std::string> parse_peers(const std::vector<std::string>& lists) {
  std::map<node_id, std::string> peers;
  for (const std::string& list : lists) replicated::detail::add_members(list, &parse_member_address, peers);
  return peers;
}

void check_peers(const std::map<node_id, std::string>& peers, node_id id, const address& listen, bool founds) {
  const auto self = peers.find(id);
  if (self == peers.end()) {
    throw std::invalid_argument(fmt::format("--id {} is not among the nodes of --peer: {}", id, names_of(peers)));
  }
  if (!covers(listen, self->second)) {
    throw std::invalid_argument(
        fmt::format("--listen {} differs from --peer {}={}", listen.to_string(), id, self->second));
  }
  if (founds && peers.size() % 2 == 0) {
    throw std::invalid_argument(
        fmt::format("--peer names {} nodes ({}): an even number survives no more failures than {}, name an odd number",
                    peers.size(), names_of(peers), peers.size() - 1));
  }
}

std::string disagreement(const std::map<node_id, std::string>& peers, const std::map<node_id, std::string>& members) {
  if (!std::ranges::equal(peers, members, {}, &std::pair<const node_id, std::string>::first,
                          &std::pair<const node_id, std::string>::first)) {
    return fmt::format("--peer names the nodes {}, and the group of this data directory has {}", names_of(peers),
                       names_of(members));
  }
  for (const auto& [id, where] : peers) {
    const std::string& known = members.at(id);
    if (where == known) continue;
    return fmt::format("--peer says {}={}, and the group of this data directory {}={}", id, where, id, known);
  }
  return {};
}

std::string members_text(const replicated::configuration& members) {
  std::string voters;
  for (const node_id id : members.voters.incoming) voters += " " + std::to_string(id);
  std::string learners;
  for (const node_id id : members.learners) learners += " " + std::to_string(id);
  return "members: voters" + voters + (learners.empty() ? "" : ", learners" + learners);
}

bool have_all_moved(const std::map<node_id, std::string>& peers, const std::map<node_id, std::string>& members) {
  return members.size() > 1 && std::ranges::all_of(members, [&](const auto& member) {
           const auto named = peers.find(member.first);
           return named != peers.end() && named->second != member.second;
         });
}

}  // namespace lockstep::examples
