#include "prkdb/http/metrics_server.hpp"

#include "kit/http/metric_families.hpp"
#include "prkdb/node/node.hpp"
#include "prkdb/page.hpp"

namespace lockstep::prkdb {
namespace {

class node_metrics {
 public:
  node_metrics(const node_status& of, examples::metric_families& into) : of_(of), into_(into) {}

  void add_all() {
    if (of_.leads) {
      add_leader();
    } else {
      add_follower();
    }
    if (of_.in_cluster != member_role::none) add_member();
    for (const auto& [name, count] : of_.applied)
      counter("changes_applied_total", "Total changes applied", count, {"collection", name});
    for (std::size_t i = 0; i < error_type_names.size(); ++i) {
      counter("sync_errors_total", "Total sync errors", of_.counted.errors[i], {"error_type", error_type_names[i]});
    }
    gauge("outbox_drift", "Changes saved and not yet drained", of_.health.outbox_drift);
    gauge("healthy", "Health (1=healthy)", of_.health.healthy);
    gauge("fenced", "A deposed leader refuses writes (1=fenced)", of_.fenced);
    gauge("retained_bytes", "Size of the log", of_.retained_bytes);
    for (const auto& [name, count] : of_.unapplied)
      gauge("unapplied_changes", "Changes of a collection that is not registered", count, {"collection", name});
    counter("split_brain_total", "Times that this node met a second leader, or lost its quorum as the leader",
            of_.counted.split_brains);
    counter("conflicts_total", "Merges that met a concurrent write", of_.counted.conflicts);
    counter("lost_writes_total", "Changes that a new leader lacked, saved to a file", of_.counted.lost_writes);
    counter("snapshots_received_total", "Snapshots received from a leader", of_.counted.snapshots_received);
  }

 private:
  using label = prometheus::ClientMetric::Label;
  static inline const std::string prefix = "prkdb_replication_";

  void add_leader() {
    std::size_t active = 0;
    for (const auto& [id, each] : of_.followers) {
      gauge("changes_pending", "Changes pending replication", each.pending, {"follower_id", id});
      active += each.connected ? 1 : 0;
    }
    gauge("active_followers", "Number of active followers", active);
    for (const auto& [name, each] : of_.regions)
      gauge("region_lag_seconds", "Lag behind another region in seconds", each.lag_seconds, {"region", name});
  }

  void add_member() {
    gauge("voter", "This node votes in its cluster (1=voter)", of_.in_cluster == member_role::voter);
    gauge("members", "Members of the cluster", of_.voters, {"role", "voter"});
    gauge("members", "Members of the cluster", of_.learners, {"role", "learner"});
  }

  void add_follower() {
    const label leader{"leader_address", of_.leader_address};
    gauge("lag_seconds", "Replication lag in seconds", of_.health.lag_seconds, leader);
    gauge("follower_connected", "Connection status (1=connected)", of_.state.connected, leader);
    gauge("last_sync_timestamp_seconds", "Last successful sync", of_.state.last_sync_ts);
    if (of_.clock_skew_seconds)
      gauge("clock_skew_seconds", "Difference between this node's clock and its leader's", *of_.clock_skew_seconds);
    add_histogram("sync_duration_seconds", "Sync operation duration", of_.counted.sync_seconds);
    add_histogram("batch_size", "Changes per sync batch", of_.counted.batch_size);
  }

  [[nodiscard]] std::vector<label> labels(const label& more) const {
    std::vector<label> all{{"node_id", of_.id}};
    if (!more.name.empty()) all.push_back(more);
    return all;
  }
  template <class Number>
  void gauge(const char* name, const char* help, Number value, const label& more = {}) {
    into_.gauge(prefix + name, help, static_cast<double>(value), labels(more));
  }
  void counter(const char* name, const char* help, std::uint64_t value, const label& more = {}) {
    into_.counter(prefix + name, help, value, labels(more));
  }
  void add_histogram(const char* name, const char* help, const histogram& from) {
    prometheus::ClientMetric::Histogram made{from.count, from.sum, {}};
    for (std::size_t i = 0; i < from.bounds.size(); ++i) made.bucket.push_back({from.at_most[i], from.bounds[i]});
    into_.histogram(prefix + name, help, std::move(made), labels({}));
  }

  const node_status& of_;
  examples::metric_families& into_;
};

}  // namespace

metrics_server::metrics_server(env& in, const address& where) : http_(in, monitor(), where) {}

nlohmann::ordered_json metrics_server::of_all(nlohmann::ordered_json (node_status::*part)() const) const {
  nlohmann::ordered_json all = nlohmann::ordered_json::array();
  for (const auto& each : nodes_) all.push_back((each->status().*part)());
  return {{"nodes", all}};
}

awaitable<nlohmann::ordered_json> metrics_server::group() const { co_return of_all(&node_status::whole_json); }

examples::monitored metrics_server::monitor() const {
  examples::monitored made;
  made.page = page_html;
  made.group = [this] { return group(); };
  made.status = [this] { return of_all(&node_status::whole_json); };
  made.health = [this] { return of_all(&node_status::health_json); };
  made.metrics = [this] {
    examples::metric_families all;
    for (const auto& each : nodes_) node_metrics(each->status(), all).add_all();
    return all.text();
  };
  made.directory = [this] { return nodes_.empty() ? std::string() : nodes_.front()->directory / "."; };
  made.repairs = [this] {
    std::uint64_t sum = 0;
    for (const auto& each : nodes_) sum += each->status().repairs;
    return sum;
  };
  made.not_ready = [this] {
    std::string reasons;
    for (const auto& each : nodes_) {
      const node_status now = each->status();
      if (now.health.error) reasons += (reasons.empty() ? "" : "\n") + now.id + ": " + *now.health.error;
    }
    return reasons;
  };
  return made;
}

}  // namespace lockstep::prkdb
