// program: the calls that a sequencer node makes to the application around it.
#pragma once

#include "lockstep/base/asio_flavor.hpp"
#include "lockstep/rpc/mesh_link.hpp"
#include "lockstep/sequencer/entry.hpp"
#include "lockstep/sequencer/message.hpp"

#include <string>

namespace lockstep::sequencer {

/// A message with its place in the order. Its number is at.index. Two nodes that deliver the same `at` have delivered
/// the same messages up to there.
struct delivered {
  position at;
  entry message;           ///< valid during the call
  bool held_back = false;  ///< it arrived before an earlier message
  record_kind kind = data_record;
};

/// Receives the ordered messages, and carries the node's own messages to other nodes.
/// All calls come on the environment's executor and must not change the node. An exception from deliver(), taken_back()
/// or truncating() stops the node.
class program {
 public:
  virtual ~program() = default;

  /// Takes the next message of the order. It is durable here, and with quorum_acks on a majority.
  virtual void deliver(const delivered& next) = 0;
  /// The delivered messages after `last_kept` are no longer in the order; others will replace them.
  /// With quorum_acks the only such call is taken_back(0) at the start, see node_options::has.
  virtual void taken_back(index_t last_kept) { (void)last_kept; }
  /// The log is about to drop messages first..last, because the order has others in their places. This is the last
  /// chance to read them from basic_node::log(). Without quorum_acks some may have been delivered or acknowledged, here
  /// or on a node that is gone. After a crash the call may be repeated. If it throws, the log keeps the messages.
  virtual void truncating(index_t first, index_t last) { (void)first, (void)last; }

  /// Sends `outgoing` to the node `outgoing.to`. The protocol tolerates losses. sequencer/codec.hpp has the encoding.
  /// @param outgoing  its views are valid during the call.
  /// @return false if there is no connection or no room. The node offers records again within a heartbeat interval,
  ///   and also submissions and their answers while link_to() shows a connection. It drops other messages.
  virtual bool post(const message& outgoing) = 0;
  /// Return basic_mesh::link_to(), or the node takes a slow transfer for silence.
  [[nodiscard]] virtual mesh_link link_to(node_id /*other*/) const { return {}; }

  /// Reports the outcome of a try_submit(). It may come much later, or never.
  virtual void answered(const answer& reply) { (void)reply; }

  // --- events, for logging

  /// The leader has changed (0: none). If it is this node, its takeover is complete and it now numbers messages.
  virtual void led_by(node_id leader, epoch_t epoch) { (void)leader, (void)epoch; }
  /// A lead() or follow() that had to wait is refused now. `reason` is the code that the call would have returned.
  virtual void refused_leader(node_id leader, epoch_t epoch, const error_code& reason) {
    (void)leader, (void)epoch, (void)reason;
  }
  /// The messages that the log is about to drop are saved in the file `path`, which lockstep-log reads.
  virtual void saved_records(index_t first, index_t last, const std::string& path) {
    (void)first, (void)last, (void)path;
  }
  /// Another node has sent damaged records; its disk may be failing. This node drops them and requests them again.
  virtual void lost_records(const std::string& reason) { (void)reason; }
  /// Messages first..last have arrived while message `expected` is still missing.
  virtual void held_back(index_t first, index_t last, index_t expected) { (void)first, (void)last, (void)expected; }
  /// This node requests missing messages, starting at `first`, from node `source`.
  virtual void asked_for(index_t first, node_id source) { (void)first, (void)source; }
  /// This node is far behind and starts to copy the log of node `source`.
  virtual void catching_up(node_id source) { (void)source; }
  /// The copying has ended. `trouble` is the reason if it ended early, and empty otherwise.
  virtual void caught_up(const std::string& trouble) { (void)trouble; }
};

}  // namespace lockstep::sequencer
