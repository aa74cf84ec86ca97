// total_order: the rules of total order broadcast. Pure.
#pragma once

#include "lockstep/sim/check/violation.hpp"

#include <algorithm>
#include <cstddef>
#include <map>
#include <string>
#include <vector>

namespace lockstep::sim::check {

/// Checks the rules of total order broadcast.
///
/// @code
/// check::total_order order;
/// order.sent(sender, number, hash, now);                              // numbers rise per sender
/// order.delivered(node, sequence, sender, number, hash, now);         // sequences begin at 1
/// order.crashed(node); order.restarted(node, durable_sequence);
/// auto broken = order.finished();                                     // when everything is quiet
/// @endcode
///
/// - Validity: a message from a correct sender is eventually delivered.
/// - Uniform agreement: if any node delivers a message, even just before a crash, all correct nodes deliver it.
/// - Integrity: a delivered message was sent, is unchanged, and is delivered once.
/// - Total order: a sequence number names the same message at every node, and nodes deliver without gaps.
/// - FIFO: a sender's messages keep their order, and none is skipped unless the sender gave up on it.
///
/// The rules and their names are from Défago, Schiper, Urbán, "Total order broadcast and multicast algorithms", 2004,
/// section 2.
///
/// Each violation begins with the name of the broken rule.
class total_order {
 public:
  using sequence = std::uint64_t;

  /// Adds a node that must deliver every message starting at `first_sequence`, unless it is down at the end of the run.
  /// Call it before the node's first delivery. Without the call a node starts at 1.
  void joined(node_id node, sequence first_sequence = 1);

  /// Reports that `sender` submitted its message `number`. Numbers increase, not necessarily by 1. Call it before any
  /// node delivers the message.
  violation sent(node_id sender, std::uint64_t number, std::uint64_t hash, moment now);

  /// Reports that the sender got an unknown outcome or stopped waiting. The message may be delivered later or never.
  void given_up(node_id sender, std::uint64_t number);

  /// `node` handed message `number` of `sender` to its application as the one with this sequence number.
  violation delivered(node_id node, sequence sequence_number, node_id sender, std::uint64_t number, std::uint64_t hash,
                      moment now);

  /// Reports that `node` stopped. Its messages that no node has delivered yet may be lost.
  void crashed(node_id node);

  /// Reports that `node` restarted. It delivers the messages after `durable` again.
  violation restarted(node_id node, sequence durable);

  /// Reports that `node` installed a state that covers everything up to `last_sequence`, and continues after it.
  violation installed(node_id node, sequence last_sequence);

  /// Checks agreement and validity. Call it when the run has had time to settle.
  [[nodiscard]] violation finished() const;

 private:
  struct message {
    std::uint64_t number;
    std::uint64_t hash;
    moment when;
    sequence at;       // 0 until the first delivery
    bool may_be_lost;  // its sender crashed or gave up before the first delivery
  };
  struct sender_state {
    std::vector<message> messages;  // numbers rise
    std::size_t next = 0;           // one past the last message that has a place in the order
  };
  struct place {
    node_id sender;
    std::uint64_t number;
    node_id node;  // the first node that delivered it
    moment when;
  };
  struct member {
    sequence next = 1;
    bool down = false;
  };

  static std::string name(node_id sender, std::uint64_t number);
  message* find(node_id sender, std::uint64_t number);

  // Gives a message its place in the order, or returns why that would break its sender's FIFO order.
  violation take_place(node_id sender, message& taken, sequence at);

  std::map<node_id, sender_state> senders_;
  std::map<node_id, member> nodes_;
  std::map<sequence, place> order_;  // by sequence number, as delivered first
};

}  // namespace lockstep::sim::check

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/check/detail/total_order_impl.hpp"
#endif
