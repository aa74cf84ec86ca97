#include "raft_replication/tables.hpp"

#include "kit/output.hpp"

#include <fmt/format.h>

namespace lockstep::raft_replication {

using examples::cell;
using examples::table;
using json = nlohmann::ordered_json;

namespace {

/// A line for each peer that the node of `status` cannot connect to.
std::string troubles(const json& status, const std::string& before) {
  std::string text;
  for (const json& peer : status.value("peers", json::array())) {
    const json trouble = peer.value("trouble", json());
    if (trouble.is_null() || trouble == status.value("not_ready", json())) continue;  // such as its own full disk
    const bool has_dialled = peer.value("connected", false);
    text += "\n" + before + cannot_connect_to(cell(peer["id"]), cell(trouble)) +
            (has_dialled ? "; it has connected to this one" : "");
  }
  return text;
}

}  // namespace

std::string cannot_connect_to(std::string_view node, std::string_view trouble) {
  constexpr std::string_view said_already = "cannot connect to ";
  if (trouble.starts_with(said_already)) trouble.remove_prefix(said_already.size());
  return fmt::format("cannot connect to node {}: {}", node, trouble);
}

std::string status_table(const json& status) {
  examples::report report;
  const auto text_of = [&](const char* name) { return cell(status.value(name, json())); };
  const std::string leader = status["leader"].is_null() ? text_of("leaderless") : "node " + text_of("leader");
  report.add("Node", status["id"], fmt::format("{} at {}", text_of("id"), text_of("address")))
      .add("Role", status["role"])
      .add("Leader", status["leader"], leader)
      .add("Term", status["term"])
      .add("Commit", status["commit"])
      .add("Applied", status["applied"])
      .add("Log", status["last"],
           fmt::format("{} to {}, durable to {}", text_of("first"), text_of("last"), text_of("durable")))
      .add("Snapshot", status["snapshot"])
      .add("Quorum", status["quorum"], fmt::format("{} of {}", text_of("quorum"), text_of("voters")))
      .add("Last election", status["last_election"])
      .add("Data directory", status["data_dir"]);
  if (status.contains("log_writes")) report.add("Log writes", status["log_writes"]);
  if (const json refused = status.value("refused", json()); !refused.is_null()) report.add("Refused", refused);
  if (const json why_not = status.value("not_ready", json()); !why_not.is_null()) report.add("Not ready", why_not);
  std::string text = report.text();
  const json& peers = status["peers"];
  if (peers.empty()) {
    text.pop_back();
    return text;
  }
  return text + "\n" + table(peers, {"id", "address", "duty", "connected", "state", "match", "lag"}) +
         troubles(status, "");
}

std::string endpoints_table(const json& endpoints) {
  std::string text =
      table(endpoints, {"endpoint", "id", "role", "leader", "term", "commit", "applied", "last", "snapshot", "quorum"});
  for (const json& each : endpoints) {
    const std::string where = cell(each["endpoint"]) + ": ";
    if (each.contains("error")) text += "\n" + where + cell(each["error"]);
    if (const json why_not = each.value("not_ready", json()); !why_not.is_null()) {
      text += "\n" + where + "not ready: " + cell(why_not);
    }
    text += troubles(each, where);
  }
  return text;
}

}  // namespace lockstep::raft_replication
