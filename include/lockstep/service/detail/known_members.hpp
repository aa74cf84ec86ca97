// The addresses that a client can try: those it was given, and those that members have reported.
#pragma once

#include "lockstep/env/env.hpp"
#include "lockstep/service/group_calls.hpp"

#include <algorithm>
#include <optional>
#include <vector>

namespace lockstep::replicated::detail {

inline std::vector<address> known_members(std::vector<address> given, const group_view& group) {
  for (const auto& [id, where] : group.members) {
    const std::optional<address> parsed = address::parse(where);
    if (parsed && std::find(given.begin(), given.end(), *parsed) == given.end()) given.push_back(*parsed);
  }
  return given;
}

}  // namespace lockstep::replicated::detail
