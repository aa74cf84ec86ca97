// The settings and the status of a host of many Raft groups. See raft/host.hpp.
#pragma once

#include "lockstep/base/address.hpp"
#include "lockstep/log/journal.hpp"
#include "lockstep/raft/node_options.hpp"

#include <cstdint>
#include <functional>
#include <map>
#include <string>

namespace lockstep::raft {

/// Names a group on all hosts of a cluster.
using group_number = std::uint32_t;

/// The default purpose of the connections between hosts.
inline constexpr const char* host_purpose = "raft.groups";

/// What a hosted group stores as the address of each member: every founder must write the same first record.
inline constexpr const char* hosted_address = "host";

/// The cluster name of a hosted group, such as "orders/17".
inline std::string hosted_cluster(const std::string& host_cluster, group_number group) {
  return host_cluster + "/" + std::to_string(group);
}
/// A group's folder in the host's directory, such as "group-17".
inline std::string hosted_folder(group_number group) { return "group-" + std::to_string(group); }

/// This machine's identity, the addresses of the others, and the settings that all of its groups share.
struct host_options {
  /// Makes a group small while it is idle. A few busy groups are faster with the sizes of a plain node_options.
  host_options() {
    group.core.quiesce_after = std::chrono::milliseconds(500);
    group.core.quiesce_without_silent_members = true;
    group.snapshot_after_bytes = group.keep_log_bytes = group.log.segment_bytes = 16 << 20;
    group.log.reserve_bytes = 256 << 10;
    group.log.chunk_bytes = 64 << 10;
    group.log.hot_tail_bytes = 1 << 20;
    group.log.shrinks_when_idle = true;
    group.log.check_interval = std::chrono::seconds(30);
    group.scrub_pause = std::chrono::hours(6);
  }

  node_id id = 0;         ///< this machine's id, which is its node id in every group; not 0
  std::string cluster;    ///< the same on every machine; at most 53 bytes long
  std::string directory;  ///< created if missing; its parent must exist
  /// The addresses of the machines, which may include this one. Unlike a group's members, they are not stored.
  std::map<node_id, address> machines;
  std::string purpose = host_purpose;

  /// For each group's node. The host sets core.id, cluster, directory, members, connect, on_damage and log.journal. It
  /// uses `channel` and the times of reconnecting for its own connections too.
  node_options group;
  journal_options journal;
  /// Gets a warning when a member has lost files, and those of node_options::on_damage, on that group's thread.
  /// A warning about the journal comes with the number 0, while the host opens.
  std::function<void(group_number, const std::string&)> on_damage;
  /// When a member has come or gone, its group's leader hands over to the voter whose turn it is by the group's number.
  /// Only voters with the full core.priority take turns. Turn this off to place the leaders yourself.
  bool spreads_leaders = true;
};

/// The sum of a host's running groups, for monitoring. Plain data.
struct host_status {
  std::size_t groups = 0;
  std::size_t ready = 0;      ///< see node_status::not_ready
  std::size_t led = 0;        ///< by this machine
  std::uint64_t repairs = 0;  ///< see node_status::repairs
  std::string not_ready;      ///< one group that is not and why, then the failed connections; empty: all are
};

}  // namespace lockstep::raft
