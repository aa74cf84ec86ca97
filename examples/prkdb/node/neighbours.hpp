// What a node learns by asking a leader, its own or another region's: its clock, its HTTP address and its settings.
#pragma once

#include "prkdb/node/node.hpp"

namespace lockstep::prkdb {

/// Asks a leader, and notes its clock under `name`. @return nothing for an earlier version. @throws error.
awaitable<std::optional<introduction>> introduction_of(node& self, client& leader, std::string name);

/// "http://HOST:PORT" of the leader whose node port is at `where`. Empty: it has none, or does not answer.
awaitable<std::string> http_url_of_leader(node& self, std::string where);

/// Compares this node's clock with its leader's, and its configuration with the database's settings, until cancelled.
awaitable<void> keep_comparing(node& self);

}  // namespace lockstep::prkdb
