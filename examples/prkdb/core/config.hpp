// Where a node keeps its data, and how it replicates.
#pragma once

#include "prkdb/core/access.hpp"
#include "prkdb/core/token.hpp"

#include <lockstep/log/options.hpp>

#include <optional>

namespace lockstep::prkdb {

struct storage {
  std::string directory;  ///< made when missing; empty: a temporary one, removed with the database
  bool uses_rocksdb = false;
  sync_policy sync = sync_policy::always;
  /// How much log is kept for followers and watches that lag. A snapshot is taken when a longer log has grown by
  /// half of this, and by the size of the last snapshot.
  std::uint64_t retain_bytes = std::uint64_t{256} << 20;
  /// sync_on::caller saves two thread switches a sync, and stops the executor for as long as the disk takes.
  sync_on sync_where = sync_on::disk_thread;

  [[nodiscard]] log_options for_log() const;
};

/// Nothing outlives the database.
inline storage in_memory() { return {{}, false, sync_policy::never}; }
/// The records in memory; log and snapshots on disk.
inline storage on_disk(std::string directory) { return {std::move(directory)}; }
/// Like on_disk(), but keeps the records in RocksDB, for data that does not fit into memory.
inline storage rocksdb(std::string directory) { return {std::move(directory), true}; }

struct replica_node {
  std::string id;
  std::string address;  ///< HOST:PORT
};

struct replication_timing {
  duration follower_poll_interval = std::chrono::seconds(1);
  /// The wait after the n-th failure in a row is backoff_base * 2^n, and at most backoff_max.
  duration backoff_base = std::chrono::seconds(1);
  duration backoff_max = std::chrono::seconds(60);
  /// Limits connecting, a leader's silence, and the wait for a write's acknowledgements.
  duration request_timeout = std::chrono::seconds(5);
  duration election_timeout = std::chrono::seconds(1);  ///< in a cluster

  [[nodiscard]] duration backoff(std::uint64_t failures) const;
};

/// How changes reach a follower.
enum class delivery : std::uint8_t { pull, long_poll, push };

inline constexpr std::size_t changes_per_request = 100;

struct replication_config {
  replica_node self_node;
  /// Empty for a leader or a cluster member. Given several comma-separated addresses, the follower uses the one that
  /// leads.
  std::optional<std::string> leader_address{};
  std::vector<replica_node> followers{};  ///< those that a leader expects; others may follow too
  replication_timing timing{};

  delivery mode = delivery::pull;
  std::size_t min_followers = 0;  ///< a leader acknowledges a write when so many followers have it
  /// Not empty: the founders of a Raft cluster, this one among them. Ids end with different numbers: node-1, node-2.
  std::vector<replica_node> members{};
  /// The other regions, whose changes this node merges while it leads. An address may list several of a region's nodes.
  /// The database keeps them: see settings.hpp.
  std::vector<replica_node> regions{};
  prkdb::partition partition{};
  access_rules access{};
  /// A member that founds no cluster, whatever `members` says. With an empty directory it waits until it is added.
  bool joins = false;
  bool lowers_min_followers = false;  ///< otherwise a higher number holds that the database has had

  [[nodiscard]] bool is_in_cluster() const { return joins || !members.empty(); }
  /// @throws error: invalid, with the field's name.
  void check(const storage& in, bool is_encrypted) const;
};

/// @throws error: invalid, which begins with `field`.
std::vector<address> addresses_in(std::string_view field, std::string_view list);
/// The number at the end of a member's id; 0: it has none.
node_id member_number(std::string_view id);

}  // namespace lockstep::prkdb
