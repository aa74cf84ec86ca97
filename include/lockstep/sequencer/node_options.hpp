// The options and the status of a sequencer node.
#pragma once

#include "lockstep/frame/channel_options.hpp"
#include "lockstep/log/options.hpp"
#include "lockstep/sequencer/core.hpp"

#include <functional>
#include <map>
#include <string>

namespace lockstep::sequencer {

/// The purpose of the connections over which a node catches up.
inline constexpr const char* catch_up_purpose = "sequencer";

/// The settings of a sequencer node. Set `core.id`, `cluster`, `directory` and `members`. The rest has defaults.
struct node_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  node_options() {
    core.max_undelivered_bytes = 48u << 20;  // more than one admission window
    log.max_unsynced_bytes = 64u << 20;
  }

  core_options core;      ///< the id, times and limits; `members` and `seed` are filled in
  std::string cluster;    ///< at most max_cluster_bytes long; the same on every member
  std::string directory;  ///< created if missing; its parent must exist

  /// The server addresses of all nodes, including this one. The same on every node.
  std::map<node_id, std::string> members;

  /// The delivered::at of the last message that the program has kept from an earlier run. The node delivers the
  /// messages after it as soon as they are certain again. Empty: it delivers all messages again. If that message is no
  /// longer in the order, the node calls program::taken_back(0).
  position has;

  /// `max_payload_bytes` must be the same on every node, and must fit a frame of the program's connections. A node that
  /// meets a message above its limit stops. A message too large for a frame blocks every message after it.
  log_options log;
  std::size_t max_batch_bytes = 256 << 10;   ///< of records in one message, except for a larger record or gap
  std::uint64_t checkpoint_after = 100'000;  ///< a starting node replays at most this many messages
  /// Sizes and times of catch-up connections. The identity is filled in, except `features`. A mesh recognizes its
  /// members' processes by that field, so set this to mesh.hello() if a mesh admits the connections.
  channel_options channel;
  duration connect_timeout = std::chrono::seconds(1);

  duration scrub_pause = std::chrono::seconds(30);  ///< between two rereadings of the log; 0: it is not reread
  /// Gets a warning for each damage, loss and repair, also during open(). It must not throw or call the node.
  std::function<void(const std::string& text)> on_damage;
  /// The program's other files show that the node has run before. It has lost records if `directory` is new.
  bool has_run = false;
  /// The log's last messages were ordered without core.quorum_acks. They may then still leave the order, until the
  /// core's keeps_delivered() is true.
  bool ran_without_quorum_acks = false;
};

/// A node's state, for monitoring. Plain data.
struct node_status {
  sequencer::role role = role::follower;
  node_id leader = 0;  ///< 0: none is known
  epoch_t epoch = 0;
  epoch_t accepted = 0;              ///< see hard_state
  position delivered;                ///< two nodes that agree on this one have delivered the same
  index_t last = 0;                  ///< the last record of the log
  index_t durable = 0;               ///< the last one that is durable here
  std::uint64_t held_back = 0;       ///< bytes
  node_id catching_up = 0;           ///< the node whose log is being copied; 0: none
  std::map<node_id, index_t> acked;  ///< on a leader: each follower's acknowledged index in this epoch
  /// A disk error that does not stop the node, such as no room for a checkpoint. Empty if there is none.
  std::string trouble;
  /// Why clients should use another node: this one has a stalled disk, is being repaired, lags, takes over, or
  /// has no leader. Empty: it is ready.
  std::string not_ready;
  bool refills = false;       ///< see hard_state::lost
  index_t damaged = 0;        ///< the first damaged record that no other member has supplied; 0: none
  std::uint64_t repairs = 0;  ///< in and since open(): repaired ranges, replaced logs and full node repairs
};

}  // namespace lockstep::sequencer
