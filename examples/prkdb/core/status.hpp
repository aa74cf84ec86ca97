// A node's replication status. METRICS.md defines lag, drift and health.
#pragma once

#include <nlohmann/json.hpp>

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::prkdb {

struct replication_state {
  std::optional<std::string> last_change_id;  ///< a write_token's text
  std::uint64_t changes_applied = 0;          ///< in registered collections, since the database was founded
  std::int64_t last_sync_ts = 0;              ///< seconds since 1970; 0: never
  bool connected = false;
  std::uint64_t error_count = 0;          ///< since the start
  std::optional<std::string> last_error;  ///< until the next successful sync
};

struct replication_health {
  bool healthy = false;
  double lag_seconds = 0;
  std::int64_t last_sync = 0;  ///< as last_sync_ts
  std::uint64_t outbox_drift = 0;
  std::optional<std::string> error;    ///< why it is not healthy
  std::optional<std::string> warning;  ///< its clock differs from a leader's, or its disk is down to the reserve
};

enum class error_type : std::uint8_t { sync_failed, apply_failed, connection_error };
inline constexpr std::array<const char*, 3> error_type_names = {"sync_failed", "apply_failed", "connection_error"};

struct histogram {
  std::vector<double> bounds;
  std::vector<std::uint64_t> at_most = std::vector<std::uint64_t>(bounds.size());
  std::uint64_t count = 0;
  double sum = 0;

  void observe(double value) {
    ++count;
    sum += value;
    for (std::size_t i = 0; i < bounds.size(); ++i) at_most[i] += value <= bounds[i] ? 1 : 0;
  }
};

/// Counters since the start. They never decrease.
struct counters {
  std::array<std::uint64_t, 3> errors{};  ///< by error_type
  std::uint64_t split_brains = 0;
  std::uint64_t conflicts = 0;
  std::uint64_t lost_writes = 0;
  std::uint64_t snapshots_received = 0;
  histogram sync_seconds{{0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5}};
  histogram batch_size{{1, 5, 10, 50, 100, 500, 1000}};
};

struct follower_progress {
  bool connected = false;
  std::uint64_t pending = 0;
};

struct region_progress {
  double lag_seconds = 0;
  std::string error;
};

/// A node's part in its cluster. `none`: it is a leader or follower outside a cluster, or does not run.
enum class member_role : std::uint8_t { none, joining, learner, voter, removed };

/// A consistent snapshot of the node's status.
struct node_status {
  std::string id;
  std::string address;
  std::string partition;
  bool leads = false;
  bool fenced = false;  ///< it was the leader, and refuses writes since another node may lead
  std::string leader_address;
  std::uint64_t epoch = 0;
  replication_state state;
  replication_health health;
  counters counted;
  std::uint64_t retained_bytes = 0;
  std::map<std::string, std::uint64_t> applied;    ///< by collection, since the start
  std::map<std::string, std::uint64_t> unapplied;  ///< by collection that is not registered
  std::map<std::string, follower_progress> followers;
  std::size_t min_followers = 0;     ///< outside a cluster
  std::vector<std::string> members;  ///< outside a cluster: those that count for min_followers and for a promotion
  std::map<std::string, region_progress> regions;
  member_role in_cluster = member_role::none;
  std::size_t voters = 0;  ///< of its cluster, as far as it knows
  std::size_t learners = 0;
  std::uint64_t repairs = 0;                 ///< of its damaged files
  std::optional<double> clock_skew_seconds;  ///< between its clock and its leader's, once it is known
  bool writes_directly = false;              ///< see basic_append_log::writes_directly()

  [[nodiscard]] const char* role() const;
  [[nodiscard]] nlohmann::ordered_json state_json() const;
  [[nodiscard]] nlohmann::ordered_json health_json() const;
  /// The keys of both.
  [[nodiscard]] nlohmann::ordered_json whole_json() const;
};

}  // namespace lockstep::prkdb
