// The function bodies of lockstep/raft/member_event.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/detail/member_metrics.hpp"
#include "lockstep/raft/member_event.hpp"

namespace lockstep::raft {

LOCKSTEP_DECL std::string metrics_text(const node_status& status, std::size_t sessions, const vitals& machine) {
  lockstep::detail::member_metrics all(status.cluster, status.core.id);
  all.add_role(status.core.role == role::leader, status.core.leader != 0, status.core.term, status.not_ready);
  all.add_log(status.applied, !status.trouble.empty(), status.repairs);
  all.add_state(status.snapshot, status.equal_at, !status.divergence.empty());
  all.add("commit_index", "The last record known to be committed.", status.core.commit);
  all.add_sessions(sessions);
  all.declare("peer_connected", "1 if this node is connected to that member.");
  for (const member_status& each : status.members) all.sample(each.connected ? 1 : 0, each.id);
  all.declare("peer_lag_records", "On the leader: the records that are not yet durable on that member.");
  for (const member_status& each : status.members) all.sample(each.lag, each.id);
  return all.text_with(machine);
}

}  // namespace lockstep::raft
