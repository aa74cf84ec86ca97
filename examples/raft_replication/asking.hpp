// Sends requests to a node by rpc, for raft_ctl and for other nodes.
#pragma once

#include "raft_replication/command.hpp"

#include <lockstep/rpc/client.hpp>

#include <nlohmann/json.hpp>

#include <string>

namespace lockstep::raft_replication {

/// Sends the request to one of `nodes`; any node can answer it.
/// @param limit   how long the node may try.
/// @param repeat  applies to changes; reads are always retried.
/// @throws exit_error: unreachable if no node got the request; outcome_unknown.
awaitable<reply> ask(rpc_client& nodes, const request& asked, duration limit,
                     rpc_repeat repeat = rpc_repeat::if_not_begun);

/// Returns the status of the first node that answers.
awaitable<nlohmann::ordered_json> status_of(rpc_client& nodes, duration limit);

/// Parses the JSON in a reply to status or members.
nlohmann::ordered_json parse_words(const reply& answer);

/// Describes a failed call: "127.0.0.1:7101: timed out", or the addresses that were tried if none connected.
std::string why_not(const rpc_client& nodes, const rpc_status& status);

}  // namespace lockstep::raft_replication
