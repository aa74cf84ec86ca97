// The options of a sequencer's client.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/base/member_event.hpp"
#include "lockstep/env/env.hpp"

#include <map>

namespace lockstep::sequencer {

/// The group that a client calls, and the addresses of its members.
struct client_options {
  /// Sets `cluster` and `members`.
  client_options(std::string group, std::map<node_id, address> addresses)
      : cluster(std::move(group)), members(std::move(addresses)) {}

  std::string cluster;
  std::map<node_id, address> members;  ///< those with a gateway
  /// Learns why a member cannot be used. It must not throw or destroy the client.
  std::function<void(const member_event&)> on_event;
};

}  // namespace lockstep::sequencer
