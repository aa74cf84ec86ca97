// raft_node's HTTP endpoints for monitoring and browsers.
#pragma once

#include "kit/http/http_server.hpp"
#include "raft_replication/replica.hpp"

namespace lockstep::raft_replication {

using examples::http_server;

/// @param of  outlives the result.
examples::monitored monitor(replica& of);

/// Returns the body of /metrics.
std::string metrics_text(const replica& of);

}  // namespace lockstep::raft_replication
