// node_options: the settings of a Raft node. See raft/node.hpp.
#pragma once

#include "lockstep/frame/any_channel.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/log/options.hpp"
#include "lockstep/raft/core.hpp"
#include "lockstep/raft/snapshot_store.hpp"
#include "lockstep/state/reports.hpp"

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

namespace lockstep::raft {

/// The default purpose of the connections between members.
inline constexpr const char* raft_purpose = "raft";

/// The settings of a Raft node. Set `core.id`, `cluster`, `directory` and, on a founder, `members`. The rest has
/// defaults.
struct node_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  node_options() {}

  core_options core;      ///< the node's id and its timeouts
  std::string cluster;    ///< at most max_cluster_bytes long; the same on every member
  std::string directory;  ///< created if missing; its parent must exist

  /// The founding members and their addresses, the same on each of them. The node uses them once, when its directory
  /// is new. Leave this empty for a node that will be added to an existing group. A later start fails if most of these
  /// nodes are not members of this node's group, because they would found a second group. A member that
  /// answers only at the address in this list has moved, and the leader commits that address.
  std::map<node_id, std::string> members;

  /// The purpose of the connections between members, the same on each. Groups that share a port use different purposes,
  /// and the server has a session for each. At most max_purpose_bytes long.
  std::string purpose = raft_purpose;

  /// Decides how log time (entry::time_ns) passes while there is no leader. Use the same value on every node.
  /// - false: log time stops, so that no lease ends early.
  /// - true: if the next leader was restarted meanwhile and its wall clock is ahead, log time jumps to that wall clock.
  ///   Choose this if users see the times.
  bool log_time_follows_calendar = false;

  /// This node is, or will be, a witness. It votes, stores only the data that voting needs, and applies nothing.
  bool witness = false;

  /// The node takes a snapshot when the commands applied since the last one reach both this size and the size of that
  /// snapshot. The cost per command therefore does not grow with the state. 0: never. After a start, each member waits
  /// for a different further share, below one half, so that they do not all take their snapshots at once.
  std::uint64_t snapshot_after_bytes = 64u << 20;
  /// How much of the log is kept when a snapshot covers it, for followers that are only a little behind. A leader keeps
  /// more for a follower that catches up, and a nearly full disk keeps none, unless this is UINT64_MAX.
  std::uint64_t keep_log_bytes = 64u << 20;

  /// The node rereads its log and its snapshot at 1.3 MB/s, repairs what is damaged, and then rests this long. 0:
  /// never.
  duration scrub_pause = std::chrono::seconds(30);
  /// Gets a warning for the operator when damage is repaired, or cannot be. It must not throw or use the node.
  std::function<void(const std::string&)> on_damage;

  check_options checks;
  log_options log;
  snapshot_options snapshots;
  /// Sizes and timeouts. The node fills in the identities and `features`. It derives a missing keepalive from the
  /// election timeout, and also a missing idle_timeout for the connections that it opens.
  channel_options channel;
  std::size_t max_batch_bytes = 256 << 10;  ///< limits the records in one message; a larger record is sent alone
  /// If set, the node gets its channel to a member from here, and ignores the member's address and `channel`.
  /// Both ends of such a channel must fail soon after its peer does. raft/host.hpp uses this to share connections.
  std::function<awaitable<std::unique_ptr<any_channel>>(node_id member)> connect;
  duration connect_timeout = std::chrono::seconds(1);
  duration reconnect_least = std::chrono::milliseconds(20);
  duration reconnect_most = std::chrono::seconds(1);
};

}  // namespace lockstep::raft
