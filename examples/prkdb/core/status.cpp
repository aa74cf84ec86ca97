#include "prkdb/core/status.hpp"

#include "kit/log_writes.hpp"

namespace lockstep::prkdb {
namespace {
nlohmann::ordered_json text_or_null(const std::optional<std::string>& text) {
  return text ? nlohmann::ordered_json(*text) : nlohmann::ordered_json();
}
}  // namespace

const char* node_status::role() const {
  if (leads) return "leader";
  if (in_cluster == member_role::joining) return "joining";
  if (in_cluster == member_role::learner) return "learner";
  if (in_cluster == member_role::removed) return "removed";
  return fenced ? "fenced" : "follower";
}

nlohmann::ordered_json node_status::state_json() const {
  nlohmann::ordered_json made{{"node_id", id},
                              {"address", address},
                              {"role", role()},
                              {"leader_address", leader_address},
                              {"epoch", epoch},
                              {"partition", partition},
                              {"last_change_id", text_or_null(state.last_change_id)},
                              {"changes_applied", state.changes_applied},
                              {"last_sync_ts", state.last_sync_ts},
                              {"connected", state.connected},
                              {"error_count", state.error_count},
                              {"last_error", text_or_null(state.last_error)},
                              {"split_brains", counted.split_brains},
                              {"conflicts", counted.conflicts},
                              {"lost_writes", counted.lost_writes},
                              {"unapplied", unapplied},
                              {"min_followers", min_followers},
                              {"members", members},
                              {"log_writes", examples::way_of_writing(writes_directly)},
                              {"followers", nlohmann::ordered_json::object()},
                              {"regions", nlohmann::ordered_json::object()}};
  for (const auto& [name, each] : followers)
    made["followers"][name] = {{"connected", each.connected}, {"pending", each.pending}};
  for (const auto& [name, each] : regions)
    made["regions"][name] = {{"lag_seconds", each.lag_seconds}, {"error", each.error}};
  return made;
}

nlohmann::ordered_json node_status::health_json() const {
  return {{"node_id", id},
          {"healthy", health.healthy},
          {"lag_seconds", health.lag_seconds},
          {"last_sync", health.last_sync},
          {"outbox_drift", health.outbox_drift},
          {"error", text_or_null(health.error)},
          {"warning", text_or_null(health.warning)}};
}

nlohmann::ordered_json node_status::whole_json() const {
  nlohmann::ordered_json made = state_json();
  made.update(health_json());
  return made;
}

}  // namespace lockstep::prkdb
