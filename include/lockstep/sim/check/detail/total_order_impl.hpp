// The bodies of total_order. See sim/check/total_order.hpp.
#pragma once

#include "lockstep/sim/check/total_order.hpp"
#include "lockstep/sim/detail/decl.hpp"

namespace lockstep::sim::check {

LOCKSTEP_SIM_DECL violation total_order::sent(node_id sender, std::uint64_t number, std::uint64_t hash, moment now) {
  std::vector<message>& all = senders_[sender].messages;
  if (!all.empty() && number <= all.back().number) {
    return "misuse: " + name(sender, number) + " was sent at time " + detail::text(now) + " after message " +
           detail::text(all.back().number);
  }
  all.push_back({number, hash, now, 0, false});
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void total_order::given_up(node_id sender, std::uint64_t number) {
  if (message* const found = find(sender, number)) found->may_be_lost = true;
}

LOCKSTEP_SIM_DECL violation total_order::delivered(node_id node, sequence sequence_number, node_id sender,
                                                   std::uint64_t number, std::uint64_t hash, moment now) {
  member& here = nodes_[node];
  const auto what = [&] {
    return detail::node(node) + " delivered " + name(sender, number) + " as sequence " + detail::text(sequence_number) +
           " at time " + detail::text(now);
  };
  if (here.down) return "integrity: " + what() + " while it was down";
  if (sequence_number < here.next) return "integrity: " + what() + ", which it had delivered already";
  if (sequence_number > here.next) return "gap: " + what() + ", but sequence " + detail::text(here.next) + " was next";

  message* const found = find(sender, number);
  if (!found) return "integrity: " + what() + ", but it was never sent";
  if (found->hash != hash) {
    return "integrity: " + what() + " with hash " + detail::hex(hash) + ", but it was sent with hash " +
           detail::hex(found->hash);
  }
  if (const auto taken = order_.find(sequence_number); taken != order_.end()) {
    const place& known = taken->second;
    if (known.sender != sender || known.number != number) {
      return "total order: " + what() + ", but " + detail::node(known.node) + " delivered " +
             name(known.sender, known.number) + " as that at time " + detail::text(known.when);
    }
  } else {
    if (found->at != 0) {
      return "integrity: " + what() + ", but it is sequence " + detail::text(found->at) + " already";
    }
    if (violation passed = take_place(sender, *found, sequence_number)) return "FIFO: " + what() + *passed;
    order_.emplace_hint(order_.end(), sequence_number, place{sender, number, node, now});
  }
  ++here.next;
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void total_order::crashed(node_id node) {
  nodes_[node].down = true;
  sender_state& from = senders_[node];
  for (std::size_t i = from.next; i < from.messages.size(); ++i) from.messages[i].may_be_lost = true;
}

LOCKSTEP_SIM_DECL violation total_order::restarted(node_id node, sequence durable) {
  member& here = nodes_[node];
  if (durable >= here.next) {
    return "gap: " + detail::node(node) + " restarted after sequence " + detail::text(durable) +
           ", but it had delivered only up to " + detail::text(here.next - 1);
  }
  here.down = false;
  here.next = durable + 1;
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation total_order::installed(node_id node, sequence last_sequence) {
  if (!order_.empty() && last_sequence > order_.rbegin()->first) {
    return "integrity: " + detail::node(node) + " installed a state up to sequence " + detail::text(last_sequence) +
           ", but no node delivered more than " + detail::text(order_.rbegin()->first);
  }
  member& here = nodes_[node];
  here.next = std::max(here.next, last_sequence + 1);
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation total_order::finished() const {
  const sequence end = order_.empty() ? 0 : order_.rbegin()->first;
  for (const auto& [node, here] : nodes_) {
    if (here.down || here.next > end) continue;
    const auto missed = order_.lower_bound(here.next);
    const place& known = missed->second;
    return "agreement: " + detail::node(node) + " never delivered " + name(known.sender, known.number) + " (sequence " +
           detail::text(missed->first) + "), which " + detail::node(known.node) + " delivered at time " +
           detail::text(known.when);
  }
  for (const auto& [sender, from] : senders_) {
    for (const message& each : from.messages) {
      if (each.at != 0 || each.may_be_lost) continue;
      return "validity: " + name(sender, each.number) + ", sent at time " + detail::text(each.when) +
             ", was never delivered";
    }
  }
  return std::nullopt;
}

LOCKSTEP_SIM_DECL std::string total_order::name(node_id sender, std::uint64_t number) {
  return "message " + detail::text(number) + " of sender " + detail::text(sender);
}

LOCKSTEP_SIM_DECL total_order::message* total_order::find(node_id sender, std::uint64_t number) {
  const auto from = senders_.find(sender);
  if (from == senders_.end()) return nullptr;
  std::vector<message>& all = from->second.messages;
  const auto found = std::lower_bound(all.begin(), all.end(), number,
                                      [](const message& each, std::uint64_t n) { return each.number < n; });
  return found != all.end() && found->number == number ? &*found : nullptr;
}

LOCKSTEP_SIM_DECL violation total_order::take_place(node_id sender, message& taken, sequence at) {
  sender_state& from = senders_[sender];
  const auto turn = static_cast<std::size_t>(&taken - from.messages.data());
  if (turn < from.next) return ", after its later message " + detail::text(from.messages[from.next - 1].number);
  for (std::size_t i = from.next; i < turn; ++i) {
    if (!from.messages[i].may_be_lost) return ", before its earlier message " + detail::text(from.messages[i].number);
  }
  from.next = turn + 1;
  taken.at = at;
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void total_order::joined(node_id node, sequence first_sequence) {
  nodes_[node].next = first_sequence;
}

}  // namespace lockstep::sim::check
