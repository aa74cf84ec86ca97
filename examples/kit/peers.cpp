#include "kit/peers.hpp"

#include "kit/values.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <stdexcept>
#include <string_view>

namespace lockstep::examples {

namespace {

void add_peer(std::string_view text, std::map<node_id, std::string>& to) {
  const std::size_t equals = text.find('=');
  node_id id = 0;
  const std::string_view number = text.substr(0, equals);
  const auto [end, error] = std::from_chars(number.data(), number.data() + number.size(), id);
  if (equals == std::string_view::npos || error != std::errc() || end != number.data() + number.size() || id == 0) {
    throw std::invalid_argument(fmt::format("'{}': expected ID=HOST:PORT, with an ID of 1 or greater", text));
  }
  const std::string where = parse_member_address(text.substr(equals + 1)).to_string();
  for (const auto& [other, address] : to) {
    if (other == id) throw std::invalid_argument(fmt::format("node {} is listed twice: {} and {}", id, address, where));
    if (address == where) {
      throw std::invalid_argument(fmt::format("nodes {} and {} have the same address {}", other, id, where));
    }
  }
  to.emplace(id, where);
}

/// Users put spaces after commas, and configuration files add line ends.
std::string_view trimmed(std::string_view text) {
  constexpr std::string_view spaces = " \t\r\n";
  text.remove_prefix(std::min(text.find_first_not_of(spaces), text.size()));
  text.remove_suffix(text.size() - (text.find_last_not_of(spaces) + 1));
  return text;
}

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
  for (std::string_view list : lists) {
    for (bool more = true; more;) {
      const std::size_t comma = list.find(',');
      add_peer(trimmed(list.substr(0, comma)), peers);
      more = comma != std::string_view::npos;
      if (more) list.remove_prefix(comma + 1);
    }
  }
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

std::string members_text(const raft::configuration& members) {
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
