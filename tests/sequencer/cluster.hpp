// A group of sequencer cores for tests, with logs in memory and one queue for all messages. The test appoints the
// leaders and controls the network and the disks. The sequencer's guarantees are checked after every step.
#pragma once

#include "../raft/memory_log.hpp"
#include "../support/core_cluster.hpp"
#include "lockstep/sequencer/core.hpp"

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

namespace lockstep::sequencer::test {

using core_test::crash_kind;
using core_test::require;
using core_test::rule_broken;
using raft::test::memory_log;

using core_type = core<memory_log>;

struct delivered_message {
  position at;
  sender_id sender = 0;
  std::uint64_t n = 0;
  std::string text;

  friend bool operator==(const delivered_message&, const delivered_message&) = default;
};

/// A node's durable state, and its core while it is up.
struct node {
  node_id id = 0;
  core_options options;
  memory_log log;
  hard_state hard;
  index_t kept = 0;  // the application's state is durable up to here
  std::optional<sender_table> kept_senders;
  std::vector<delivered_message> program;  // the delivered messages
  std::unique_ptr<core_type> core;
  std::map<std::pair<sender_id, std::uint64_t>, answer> answers;
};

struct packet {
  message carried;
  std::string payload;
};

class cluster : public core_test::core_cluster<node, message, effects> {
 public:
  std::deque<packet> wire;               // in the order in which they were sent
  std::size_t most_records = 5;          // in one message
  std::vector<delivered_message> order;  // with quorum_acks: the order that all nodes must deliver
  std::map<std::pair<sender_id, std::uint64_t>, std::string> said;
  epoch_t epoch = 0;  // of the last leader that was appointed
  bool catches_up_at_once = true;
  std::map<node_id, node_id> to_catch_up;  // node to source
  std::map<node_id, int> taken_back;

  /// Starts nodes 1 to `count`.
  explicit cluster(node_id count, core_options like = {}) : quorum_(like.quorum_acks) {
    now = std::chrono::seconds(1);
    for (node_id id = 1; id <= count; ++id) like.members.insert(id);
    for (node_id id = 1; id <= count; ++id) {
      node& made = nodes[id];
      made.id = like.id = id;
      like.seed = id * 7919;
      made.options = like;
      start(id);
    }
  }

  void start(node_id id) {
    node& of = nodes.at(id);
    of.program.resize(of.kept);
    of.core = std::make_unique<core_type>(of.options, of.log, stored_state{of.hard, of.kept, of.kept_senders}, now);
    for (index_t i = of.kept + 1; i <= of.log.last().index; ++i) {
      record each;
      each.index = i;
      each.kind = of.log.kind_of(i);
      each.payload = of.log.payload_of(i);
      require(of.core->replay(each), "a record in the log is not a message");
    }
  }
  void restart(node_id id) {
    crash(id);
    start(id);
  }
  /// Saves the application's state, and removes the records that it covers.
  void compact(node_id id) {
    node& of = nodes.at(id);
    of.kept = of.core->delivered();
    of.kept_senders = of.core->senders();
    if (of.kept > of.log.base().index) of.log.compact(of.kept + 1);
  }

  // --- roles, as an election would give them

  error_code appoint(node_id id, epoch_t to) {
    error_code ec;
    epoch = std::max(epoch, to);
    appointed_[id] = to;
    const effects& of = (*this)[id].lead(to, now, wall(), ec);
    perform(id, of);
    return ec;
  }
  /// The epoch for which the node was last appointed, or 0.
  [[nodiscard]] epoch_t appointed(node_id id) const {
    const auto found = appointed_.find(id);
    return found == appointed_.end() ? 0 : found->second;
  }
  error_code appoint(node_id id) { return appoint(id, epoch + 1); }
  /// Makes this node the leader, and lets all reachable nodes catch up.
  void elect(node_id id) {
    require(!appoint(id), "node ", id, " may not lead");
    const bool leads = run_until([&] { return (*this)[id].role() == role::leader; });
    require(leads, "node ", id, " does not lead");
    settle();
  }
  error_code follow(node_id id, node_id leader, epoch_t of) {
    error_code ec;
    perform(id, (*this)[id].follow(leader, of, now, ec));
    return ec;
  }

  // --- submissions

  void submit(node_id at, sender_id sender, std::uint64_t n, std::string text, std::uint64_t since = 0) {
    const auto [known, is_new] = said.try_emplace({sender, n}, std::move(text));
    perform(at, (*this)[at].submit({sender, n, since, as_bytes(known->second)}, now));
  }
  /// The last answer to this message at this node, if any.
  [[nodiscard]] std::optional<answer> answered(node_id at, sender_id sender, std::uint64_t n) const {
    const auto& answers = nodes.at(at).answers;
    const auto found = answers.find({sender, n});
    return found == answers.end() ? std::nullopt : std::optional(found->second);
  }
  [[nodiscard]] std::vector<std::string> texts(node_id id) const {
    std::vector<std::string> result;
    for (const delivered_message& each : nodes.at(id).program) result.push_back(each.text);
    return result;
  }

  // --- the network

  [[nodiscard]] message made(message_type type, node_id from, node_id to) const {
    message of;
    of.type = type;
    of.from = from;
    of.to = to;
    of.epoch = nodes.at(from).hard.epoch;
    return of;
  }
  /// Builds a message with the leader's records in (at, last].
  [[nodiscard]] message records(node_id leader, node_id to, index_t at, index_t last, index_t bound = 0) const {
    message of = made(message_type::records, leader, to);
    const memory_log& log = nodes.at(leader).log;
    of.at = *log.position_at(at);
    of.index = last;
    of.bound = bound;
    if (last > at) of.records = log.batch(at + 1, last - at);
    return of;
  }
  /// Removes and returns the first message of this type between these nodes.
  std::optional<message> take(message_type type, node_id from, node_id to) {
    const auto taken = core_test::take_first(wire, [&](const packet& each) {
      return each.carried.type == type && each.carried.from == from && each.carried.to == to;
    });
    return taken ? std::optional(taken->carried) : std::nullopt;
  }
  bool deliver(std::size_t which = 0) {
    if (which >= wire.size()) return false;
    receive(core_test::take_at(wire, which));
    return true;
  }
  void receive(const packet& of) {
    if (!reaches(of.carried.from, of.carried.to)) return;
    if (observer) observer->on_receive(of.carried);
    message arrived = of.carried;
    arrived.payload = as_bytes(of.payload);
    perform(arrived.to, (*this)[arrived.to].receive(arrived, now));
  }
  void receive(const message& of) { receive(packet{of, std::string(as_text(of.payload))}); }
  [[nodiscard]] std::uint64_t wall() const { return 1'000'000'000'000u + static_cast<std::uint64_t>(now.count()); }

  /// Copies the source's log to a node that has asked for catch-up.
  void catch_up(node_id id) {
    const auto found = to_catch_up.find(id);
    if (found == to_catch_up.end() || !up(found->second)) return;
    node& of = nodes.at(id);
    node& from = nodes.at(found->second);
    to_catch_up.erase(found);
    index_t common = std::min(of.log.last().index, from.log.last().index);
    const index_t lowest = std::max(of.log.base().index, from.log.base().index);
    while (common > lowest && of.log.position_at(common) != from.log.position_at(common)) --common;
    if (common < lowest || of.log.position_at(common) != from.log.position_at(common)) {
      of.log.reset(from.log.base());
      common = from.log.base().index;
      of.kept = from.kept;
      of.kept_senders = from.kept_senders;
      of.program.assign(from.program.begin(), from.program.begin() + static_cast<std::ptrdiff_t>(from.kept));
    } else {
      of.log.truncate(common);
    }
    const index_t durable = from.log.acked().index;
    if (durable > common) require(of.log.append(from.log.batch(common + 1, durable - common)), "catch-up fails");
    of.log.sync(of.log.last().index);
    replace_core(id);
  }

 private:
  bool settle_once() override {
    int arrived = 0;
    while (deliver()) require(++arrived < 1'000'000, "the messages never stop");
    bool any = arrived != 0;
    for (const auto& [id, unused] : nodes) any = sync_if_needed(id) || any;
    return any;
  }

  void on_crash(node_id id, crash_kind) override {
    to_catch_up.erase(id);
    std::erase_if(wire, [id](const packet& each) { return each.carried.from == id || each.carried.to == id; });
  }

  void drive(node_id id, const effects& of) override {
    node& at = nodes.at(id);
    // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): the next input overwrites the core's effects
    const effects doing = of;
    std::vector<packet> sent;
    for (const message& each : doing.send) sent.push_back({each, std::string(as_text(each.payload))});
    require(doing.broken.empty(), "node ", id, ": ", doing.broken);
    if (doing.truncate) {
      require(!quorum_ || *doing.truncate >= at.program.size(), "node ", id, " truncates delivered messages");
      at.log.truncate(*doing.truncate);
    }
    for (const record_batch& each : doing.append) {
      require(at.log.append(each), "node ", id, " appends records that do not continue its log");
    }
    if (doing.append_own) append_own(at, *doing.append_own);
    if (doing.persist) {
      require(doing.persist->epoch >= at.hard.epoch && doing.persist->accepted >= at.hard.accepted, "node ", id,
              " goes back to an older epoch");
      at.hard = *doing.persist;
    }
    for (packet& each : sent) post(at, each);
    if (doing.deliver) deliver_to_program(at, *doing.deliver);
    for (const answer& each : doing.answers) {
      at.answers[{each.sender, each.n}] = each;
      if (each.status == submit_status::ordered) check_answer(at, each);
    }
    if (doing.catch_up != 0) {
      to_catch_up[id] = doing.catch_up;
      require(at.core->role() == role::retired, "node ", id, " asks for catch-up without retiring");
      if (catches_up_at_once) return catch_up(id);
    }
    if (doing.taken_back) {
      ++taken_back[id];
      at.kept = 0;
      at.kept_senders.reset();
      return replace_core(id);
    }
    check(at);
  }

  void append_own(node& at, const entry& of) {
    std::vector<std::byte> bytes(entry_head_bytes + of.payload.size());
    const auto head = encode_head(of);
    std::copy(head.begin(), head.end(), bytes.begin());
    std::copy(of.payload.begin(), of.payload.end(), bytes.begin() + entry_head_bytes);
    at.log.append(at.core->epoch(), data_record, bytes);
  }

  void post(node& at, packet& of) {
    message& made = of.carried;
    require(made.from == at.id && made.epoch == at.hard.epoch, "node ", at.id, " sends an epoch that is not durable");
    if (made.type == message_type::records) {
      require(at.log.position_at(made.at.index) == made.at, "node ", at.id, " sends a position that it does not have");
      if (made.index > made.at.index) {
        const std::size_t most = std::min<std::size_t>(most_records, made.index - made.at.index);
        made.records = at.log.batch(made.at.index + 1, most);
      }
    }
    if (made.type == message_type::ack && at.hard.leader != at.id) {  // a leader only repeats them
      require(made.index <= at.log.acked().index, "node ", at.id, " acknowledges what is not durable");
      require(at.hard.accepted == made.epoch, "node ", at.id, " acknowledges in an epoch that it has not accepted");
    }
    if (made.type == message_type::takeover_answer) {
      require(made.at == at.log.acked(), "node ", at.id, " answers with what is not durable");
    }
    if (observer) observer->on_send(made);
    if (reaches(made.from, made.to)) wire.push_back(std::move(of));
  }

  void deliver_to_program(node& at, index_t end) {
    require(end <= at.log.acked().index, "node ", at.id, " delivers what is not durable");
    require(end > at.program.size(), "node ", at.id, " delivers again");
    if (quorum_) {
      std::size_t have = 0;
      for (const auto& [id, of] : nodes) {
        have += end <= of.log.base().index ||
                (of.log.acked().index >= end && of.log.position_at(end) == at.log.position_at(end));
      }
      require(have >= at.options.members.quorum(), "node ", at.id, " delivers what no majority has durable");
    }
    while (at.program.size() < end) {
      const index_t index = at.program.size() + 1;
      const entry of = *decode_entry(at.log.payload_of(index));
      delivered_message next{*at.log.position_at(index), of.sender, of.n, std::string(as_text(of.payload))};
      require(said.contains({of.sender, of.n}) && said.at({of.sender, of.n}) == next.text, "node ", at.id,
              " delivers a message that was never submitted");
      std::uint64_t before = 0;
      for (const delivered_message& each : at.program) {
        if (each.sender != of.sender) continue;
        require(each.n != of.n, "node ", at.id, " delivers a message twice");
        before = std::max(before, each.n);
      }
      require(of.n == before + 1, "node ", at.id, " delivers a sender's messages out of order");
      if (quorum_) {
        if (order.size() < index) {
          order.push_back(next);
          delivered_in_.push_back(at.hard.epoch);
        }
        require(order[index - 1] == next, "two nodes have delivered different messages as number ", index);
      }
      at.program.push_back(std::move(next));
    }
  }

  void check_answer(const node& at, const answer& of) const {
    if (!quorum_) return;
    require(of.index != 0 && of.index <= order.size(), "an answer to node ", at.id, " comes before delivery");
    const delivered_message& there = order[of.index - 1];
    require(there.sender == of.sender && there.n == of.n, "node ", at.id, " is answered with another's number");
  }

  void check(node& at) {
    check_invariants(at.id);
    if (at.core->role() == role::retired) return;
    require(at.core->hard() == at.hard, "node ", at.id, " has changed its hard state without persisting it");
    require(at.core->delivered() == at.program.size(), "node ", at.id, " reports a wrong delivered index");
    if (at.core->role() == role::leader) {
      const auto [known, is_new] = leaders_.try_emplace(at.core->epoch(), at.id);
      require(known->second == at.id, "two leaders of epoch ", at.core->epoch());
      if (!is_new || !quorum_) return;
      // It may lack messages that a later leader delivered, because it can no longer deliver anything.
      std::size_t before = order.size();
      while (before != 0 && delivered_in_[before - 1] >= at.core->epoch()) --before;
      require(at.log.last().index >= before, "the leader of epoch ", at.core->epoch(), " lacks messages");
    }
  }

  // Creates a new core and gives it the same role.
  void replace_core(node_id id) {
    start(id);
    const auto found = appointed_.find(id);
    if (found == appointed_.end() || nodes.at(id).hard.leader != id || nodes.at(id).hard.epoch != found->second) return;
    error_code ec;
    perform(id, (*this)[id].lead(found->second, now, wall(), ec));
  }

  const bool quorum_;
  std::vector<epoch_t> delivered_in_;  // for each message of `order`: the epoch of its first delivery
  std::map<node_id, epoch_t> appointed_;
  std::map<epoch_t, node_id> leaders_;
};

inline core_options without_quorum() {
  core_options of;
  of.quorum_acks = false;
  return of;
}

/// Submits the sender's messages `from` to `to`, and settles after each.
inline void say(cluster& c, node_id at, sender_id sender, std::uint64_t from, std::uint64_t to) {
  for (std::uint64_t n = from; n <= to; ++n) {
    c.submit(at, sender, n, std::to_string(sender) + "/" + std::to_string(n));
    c.settle();
  }
}

}  // namespace lockstep::sequencer::test
