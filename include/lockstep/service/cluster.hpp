// [building material] cluster: names a service's group and its members. See raft/service.hpp.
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
  cluster(std::string of, std::map<node_id, std::string> nodes) : name(std::move(of)), members(std::move(nodes)) {}

  std::string name;
  std::map<node_id, std::string> members;

  [[nodiscard]] std::vector<address> addresses() const {
    std::vector<address> found;
    found.reserve(members.size());
    for (const auto& [id, where] : members) found.emplace_back(where);
    return found;
  }
};

}  // namespace lockstep::replicated
