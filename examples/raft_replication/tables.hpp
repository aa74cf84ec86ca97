// Formats the JSON of replica::status() and replica::members() as human-readable tables, without a final newline.
#pragma once

#include "kit/output.hpp"

#include <nlohmann/json.hpp>

#include <string>
#include <string_view>

namespace lockstep::raft_replication {

using examples::json_text;
using examples::members_table;

std::string status_table(const nlohmann::ordered_json& status);
/// Describes a failed attempt: "cannot connect to node 2: 127.0.0.1:7102: Connection refused".
std::string cannot_connect_to(std::string_view node, std::string_view trouble);

/// One row for each endpoint: its "endpoint" and its status, or "error".
std::string endpoints_table(const nlohmann::ordered_json& endpoints);

}  // namespace lockstep::raft_replication
