// order: puts the messages of all clients into one order and delivers them to an order_listener.
#pragma once

#include "chat/log_lines.hpp"
#include "chat/neighbours.hpp"
#include "chat/record.hpp"

#include <lockstep/log/options.hpp>
#include <lockstep/rpc/mesh.hpp>
#include <lockstep/rpc/server.hpp>
#include <lockstep/sequencer/message.hpp>
#include <lockstep/service/operator_rule.hpp>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::chat {

struct order_options {
  order_options() {}

  node_id id = 0;
  std::map<node_id, address> members;  ///< the founders, this node too; empty: it waits to be added (Raft only)
  duration heartbeat_interval{};
  duration leader_timeout{};
  std::string directory;  ///< used by this node only; its parent exists
  sync_policy sync = sync_policy::always;
  bool majority_gate = false;  ///< for the Bully election only
  bool quorum_acks = false;    ///< for the Bully election only
  position has;                ///< the last message that the listener has from an earlier run
  /// Outlives the order. This node does not lead alone while a running node cannot reach it.
  neighbours* others = nullptr;
  /// Frees the node's port, on which an order with damaged files listens while it opens.
  std::function<void()> free_port = [] {};
  replicated::operator_rule operators;  ///< for Raft only
};

/// Is called on the environment's executor and must not call the order. An exception from it stops the order.
class order_listener {
 public:
  /// Delivers the next message, or repeats an earlier one. If the listener has a different message at that number, that
  /// one and all after it are no longer in the order.
  virtual void deliver(const ordered_message& next) = 0;
  /// The messages after `keep` are no longer in the order; {} removes all.
  virtual void truncate(const position& keep) = 0;
  /// The order's files lack the messages that the listener has from an earlier run. Delivery restarts at the first.
  /// @param elsewhere  those messages belong to the other election mode, whose files still exist.
  virtual void begin_again(bool elsewhere) = 0;
  /// The leader, the members or the order's trouble() have changed. Without this call, clients learn within a second
  /// that a trouble has begun or ended.
  virtual void status_changed() = 0;

 protected:
  ~order_listener() = default;
};

/// Thread safety: none.
class order {
 public:
  virtual ~order() = default;

  /// The server's handshake options: this node's identity and its admission check.
  [[nodiscard]] virtual channel_options hello() const = 0;
  /// Registers the handlers. Call it before the server runs.
  virtual void serve_on(server& by) = 0;
  /// Adds the method of kit/members/exchange.hpp, if the members of this order can change.
  virtual void serve_members(rpc_service& /*on*/) {}
  /// The current members, and where nodes and clients reach them.
  [[nodiscard]] virtual const std::map<node_id, address>& members() const = 0;
  /// True once this node has learned of its removal from the group. trouble() then returns the reason.
  [[nodiscard]] virtual bool is_removed() const { return false; }
  /// The connections to the other nodes, which other components may use too.
  [[nodiscard]] virtual mesh& nodes() = 0;
  /// The last failure to connect to a node; empty: there is a connection, or none was tried yet.
  [[nodiscard]] virtual std::string why_unreached(node_id which) = 0;

  /// Runs until close(). Call it once. @throws the error that stopped it.
  virtual awaitable<void> run() = 0;
  /// Call it before the server is closed. Idempotent. Cancellation: not honoured.
  virtual awaitable<void> close() = 0;

  /// Submits a message to the leader.
  /// @param of     its payload must stay valid until this completes.
  /// @param limit  how long to wait for the answer.
  /// @return nothing if the outcome is unknown; then submit it again.
  virtual awaitable<std::optional<sequencer::answer>> submit(sequencer::submission of, duration limit) = 0;

  /// Reads about `max_bytes` of delivered messages from number `first` on, and at least one if there is any.
  /// @throws system_error: corrupt.
  [[nodiscard]] virtual std::vector<ordered_message> read(index_t first, std::size_t max_bytes) = 0;

  /// The number of the last message that was on disk at the start.
  [[nodiscard]] virtual index_t loaded() const = 0;
  [[nodiscard]] virtual node_id leader() const = 0;  ///< 0: none is known
  [[nodiscard]] virtual epoch_t term() const = 0;
  [[nodiscard]] virtual std::uint64_t log_time_ns() const = 0;  ///< see submission::since_ns
  /// Why messages are not ordered now; empty: they are.
  [[nodiscard]] virtual std::string trouble() const = 0;
  /// The repairs of this node's damaged files.
  [[nodiscard]] virtual std::uint64_t repairs() const = 0;
};

/// Implements why_unreached().
inline std::string trouble_with(const mesh& over, node_id which) {
  for (const mesh_peer& each : over.status()) {
    if (each.id == which && !each.connected) return each.trouble.empty() ? "it is not connected yet" : each.trouble;
  }
  return "";
}

/// Builds a text for trouble(). @param waits_for  "waits for node_3, 20 s at most", or empty.
inline std::string no_leader(const neighbours& others, const std::string& waits_for) {
  const std::string found = others.trouble();
  const std::string& why = found.empty() ? waits_for : found;
  return "no leader is known" + (why.empty() ? "" : "; " + why);
}

/// Opens an order whose leader is elected by priority and numbers the messages.
/// @param env, to  outlive it. @throws system_error as sequencer::node::open().
awaitable<std::unique_ptr<order>> open_bully_order(real::env& env, order_options options, order_listener& to,
                                                   loggers log);

/// Opens an order on Raft, which numbers the messages as they are committed. Raft always needs a majority, so it
/// ignores majority_gate and quorum_acks. @throws as raft::node::open().
awaitable<std::unique_ptr<order>> open_raft_order(real::env& env, order_options options, order_listener& to,
                                                  loggers log);

}  // namespace lockstep::chat
