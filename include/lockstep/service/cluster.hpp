// cluster: names a service's group and its members. See raft/service.hpp.
#pragma once

#include "lockstep/base/address.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/ids.hpp"

#include <map>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::replicated {

/// A group's name, and its founding members with their addresses.
struct cluster {
  /// Takes each address as "host:port". The addresses are not parsed yet.
  cluster(std::string group_name, std::map<node_id, std::string> nodes)
      : name(std::move(group_name)), members(std::move(nodes)) {}

  std::string name;
  std::map<node_id, std::string> members;

  /// Parses the members' addresses, and returns them in the order of the ids.
  [[nodiscard]] std::vector<address> addresses() const {
    std::vector<address> found;
    found.reserve(members.size());
    for (const auto& [id, where] : members) found.emplace_back(where);
    return found;
  }
};

}  // namespace lockstep::replicated
