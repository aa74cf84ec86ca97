// A replica's status and readiness.
#include "raft_replication/replica.hpp"

#include "kit/log_writes.hpp"

#include <fmt/format.h>

namespace lockstep::raft_replication {

using json = nlohmann::ordered_json;

namespace {

double seconds(duration of) { return std::chrono::duration<double>(of).count(); }

std::string_view name_of(raft::progress::state_t state) noexcept {
  switch (state) {
    case raft::progress::state_t::probe: return "probe";
    case raft::progress::state_t::replicate: return "replicate";
    case raft::progress::state_t::snapshot: return "snapshot";
  }
  return "";
}

std::string_view duty_of(const replicated::configuration& config, node_id id) {
  if (config.witnesses.contains(id)) return "witness";
  if (config.voters.incoming.contains(id)) return "voter";
  if (config.voters.outgoing.contains(id)) return "outgoing voter";
  return config.learners.contains(id) ? "learner" : "none";
}

json peers_of(const raft::node_status& all) {
  json peers = json::array();
  for (const raft::member_status& each : all.members) {
    json peer;
    peer["id"] = each.id;
    peer["address"] = each.address.empty() ? json() : json(each.address);
    peer["duty"] = duty_of(all.core.members, each.id);
    peer["connected"] = each.connected;
    peer["silent_s"] = each.silent_for ? json(seconds(*each.silent_for)) : json();
    peer["trouble"] = each.trouble.empty() ? json() : json(each.trouble);
    if (all.core.role == raft::role::leader) {
      peer["state"] = name_of(each.state);
      peer["match"] = each.match;
      peer["lag"] = each.lag;
    }
    peers.push_back(std::move(peer));
  }
  return peers;
}

}  // namespace

std::string_view name_of(raft::role role) noexcept {
  switch (role) {
    case raft::role::follower: return "follower";
    case raft::role::pre_candidate: return "pre-candidate";
    case raft::role::candidate: return "candidate";
    case raft::role::leader: return "leader";
  }
  return "";
}

std::string replica::leaderless() const {
  const auto& core = node_->core();
  if (core.leader() != 0) return {};
  std::optional<duration> silent = node_->status().leader_silent_for;
  if (const duration since = env_.now() - led_at_; led_at_ != time_point() && (!silent || since < *silent))
    silent = since;
  const std::string contact =
      silent ? fmt::format("last contact {:.1f} s", seconds(*silent)) : std::string("no contact yet");
  return fmt::format("no leader (term {}, {})", core.term(), contact);
}

std::string replica::too_few() const {
  const raft::node_status now = node_->status();
  std::size_t here = now.core.members.voters.incoming.contains(options_.id) ? 1 : 0;
  for (const raft::member_status& each : now.members) here += each.votes && each.connected ? 1 : 0;
  if (here >= now.core.quorum) return {};
  return fmt::format("{} of {} nodes are needed, {} {} here", now.core.quorum, now.core.members.voters.incoming.size(),
                     here, here == 1 ? "is" : "are");
}

std::string replica::unable() const {
  const raft::node_status now = node_->status();
  if (now.removed) return "this node was removed from its group; ADD it again, or end it";
  return now.refill != 0 || now.trouble == now.not_ready ? now.not_ready : "";
}

std::string replica::without_data() const {
  if (node_->core().must_refill() != 0) {
    const raft::node_status now = node_->status();
    if (!now.removed)
      return now.refill != 0 ? "this node has lost its data, and has not been repaired yet" : now.not_ready;
  }
  return node_->core().members().voters.incoming.empty() ? "this node belongs to no group yet" : "";
}

std::string replica::not_ready() const {
  const auto& core = node_->core();
  if (std::string why = unable(); !why.empty()) return why;
  if (std::string why = without_data(); !why.empty()) return why;
  if (core.leader() == 0) return node_->status().not_ready;
  if (const std::string why = member_->trouble_with(core.leader()); !why.empty() && core.leader() != options_.id) {
    return fmt::format("node {} leads, and this node cannot reach it: {}", core.leader(), why);
  }
  return node_->status().not_ready;
}

// A client that has waited for a leader learns how long there has been none.
std::string replica::why_unanswered() const {
  const std::string none = leaderless();
  if (none.empty() || !unable().empty() || !without_data().empty()) return not_ready();
  const std::string missing = too_few();
  return missing.empty() ? none : none + "; " + missing;
}

json replica::status() const {
  const raft::node_status all = node_->status();
  const raft::core_status& now = all.core;
  json report;
  report["id"] = options_.id;
  report["address"] = options_.peers.empty() ? options_.listen.to_string() : options_.peers.at(options_.id);
  report["cluster"] = options_.cluster;
  report["role"] = name_of(now.role);
  report["duty"] = duty_of(now.members, options_.id);
  report["leader"] = now.leader == 0 ? json() : json(now.leader);
  report["term"] = now.term;
  report["commit"] = now.commit;
  report["applied"] = all.applied;
  report["durable"] = all.durable;
  report["last"] = now.last;
  report["first"] = all.first;
  report["snapshot"] = all.snapshot;
  report["refilling"] = all.refill != 0;
  report["quorum"] = now.quorum;
  report["voters"] = now.members.voters.incoming.size();
  report["members_committed"] = now.members_index <= now.commit;
  report["sessions"] = member_->sessions();
  const std::string& why = now.last_change;
  const std::string election = elected_ + (elected_.empty() || why.empty() ? "" : "; ") + why;
  report["last_election"] = election.empty() ? json() : json(election);
  const std::string none = leaderless();
  report["leaderless"] = none.empty() ? json() : json(none);
  const std::string why_not = not_ready();
  report["ready"] = why_not.empty();
  report["not_ready"] = why_not.empty() ? json() : json(why_not);
  report["data_dir"] = options_.data_dir;
  report["log_writes"] = examples::way_of_writing(all.writes_directly);
  report["group"] = all.group == 0 ? json() : json(raft::name_of(all.group));
  report["refused"] = all.refused.empty() ? json() : json(all.refused);
  report["uptime_s"] = seconds(env_.now() - began_);
  report["peers"] = peers_of(all);
  return report;
}

json replica::members() const {
  const replicated::configuration& now = node_->core().members();
  json rows = json::array();
  now.for_each_member([&](node_id id) {
    const auto where = now.addresses.find(id);
    json row;
    row["id"] = id;
    row["address"] = where == now.addresses.end() ? json() : json(where->second);
    row["duty"] = duty_of(now, id);
    row["leader"] = id == node_->core().leader();
    row["connected"] = id == options_.id || node_->connected(id);
    rows.push_back(std::move(row));
  });
  return rows;
}

}  // namespace lockstep::raft_replication
