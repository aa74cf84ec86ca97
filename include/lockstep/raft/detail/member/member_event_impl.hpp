// The function bodies of lockstep/raft/member_event.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/raft/member_event.hpp"

#include <string_view>

namespace lockstep::raft {

LOCKSTEP_DECL std::string metrics_text(const node_status& status, std::size_t sessions, const vitals& machine) {
  std::string labels = "{cluster=\"";
  for (const char each : status.cluster) {
    if (each == '"' || each == '\\' || each == '\n') labels += '\\';
    labels += each == '\n' ? 'n' : each;
  }
  labels.append("\",node=\"").append(std::to_string(status.core.id)).append("\"");

  std::string text;
  std::string name;
  const auto declare = [&](std::string_view its_name, std::string_view help) {
    name.assign("lockstep_").append(its_name);
    text.append("# HELP ").append(name).append(" ").append(help).append("\n# TYPE ").append(name);
    text.append(name.ends_with("_total") ? " counter\n" : " gauge\n");
  };
  const auto sample = [&](std::uint64_t value, node_id peer = 0) {
    text.append(name).append(labels);
    if (peer != 0) text.append(",peer=\"").append(std::to_string(peer)).append("\"");
    text.append("} ").append(std::to_string(value)).append("\n");
  };
  const auto gauge = [&](std::string_view its_name, std::string_view help, std::uint64_t value) {
    declare(its_name, help);
    sample(value);
  };
  gauge("is_leader", "1 if this node leads.", status.core.role == role::leader ? 1 : 0);
  gauge("has_leader", "1 if this node knows a leader.", status.core.leader != 0 ? 1 : 0);
  gauge("term", "The current term.", status.core.term);
  gauge("commit_index", "The last record known to be committed.", status.core.commit);
  gauge("applied_index", "The last record applied.", status.applied);
  gauge("snapshot_index", "The last record that the newest snapshot covers.", status.snapshot);
  gauge("equal_index", "The newest record after which all members had the same state.", status.equal_at);
  gauge("diverged", "1 if this node and another one differ.", status.divergence.empty() ? 0 : 1);
  gauge("trouble", "1 if this node cannot work, for example with a full disk.", status.trouble.empty() ? 0 : 1);
  gauge("ready", "1 if clients may use this node.", status.not_ready.empty() ? 1 : 0);
  gauge("sessions", "The open client sessions.", sessions);
  declare("repairs_total", "The repairs of this node's damaged files.");
  sample(status.repairs);
  declare("peer_connected", "1 if this node is connected to that member.");
  for (const member_status& each : status.members) sample(each.connected ? 1 : 0, each.id);
  declare("peer_lag_records", "On the leader: the records that are not yet durable on that member.");
  for (const member_status& each : status.members) sample(each.lag, each.id);
  return text + lockstep::metrics_text(machine, labels + "}");
}

}  // namespace lockstep::raft
