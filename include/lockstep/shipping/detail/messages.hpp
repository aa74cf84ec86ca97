// The frames that a leader and a follower exchange beside catch-up, if both know rules. Grammar: docs/formats.md.
#pragma once

#include "lockstep/base/address.hpp"
#include "lockstep/base/ids.hpp"

#include <string>

namespace lockstep::shipping::detail {

/// The address at which a node that has called from `seen_at` can be called back.
inline std::string reachable_address(const std::string& announced, const std::string& seen_at) {
  const std::optional<address> own = address::parse(announced), seen = address::parse(seen_at);
  if (!own || !seen || !own->is_wildcard() || seen->is_unix()) return announced;
  return address(seen->host, own->port).to_string();
}

/// From the follower, before it subscribes.
inline constexpr std::uint8_t identity_frame = 65;
struct identity {
  std::uint64_t directory = 0;
  std::string address;
};

/// From the leader, if its log has a rule.
inline constexpr std::uint8_t progress_frame = 66;
struct progress {
  index_t acknowledged = 0;
  bool holds = false;  ///< later records wait for followers
};

}  // namespace lockstep::shipping::detail
