// A group of election cores with failure detectors for tests, on a network that delays each message separately. The
// test controls the network, the clocks and the processes. The election's rules are checked after every step.
#pragma once

#include "../support/core_cluster.hpp"
#include "lockstep/election/core.hpp"
#include "lockstep/election/failure_detector.hpp"

#include <algorithm>
#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::election::test {

using namespace std::chrono_literals;

using core_test::crash_kind;
using core_test::require;
using core_test::rule_broken;

/// A node's durable state, and its core while it is up.
struct node {
  node_id id = 0;
  core_options options;
  quorums::majority members;
  hard_state hard;
  std::unique_ptr<election::core> core;
  std::unique_ptr<failure_detector> detector;
  std::uint64_t incarnation = 0;
  epoch_t heard_epoch = 0;               // the latest epoch that this incarnation has received
  std::vector<event> events;             // of this incarnation
  std::map<node_id, instant> confirmed;  // leader: when each member last confirmed its epoch, or when it was elected
  std::map<epoch_t, std::set<node_id>> agreed;  // the consents that it has received
};

class cluster : public core_test::core_cluster<node, message, effects> {
 public:
  detector_options detects{100ms, timeout_policy{500ms}, 200ms};
  /// Returns one delay for each copy of a message that arrives. An empty result loses the message.
  std::function<std::vector<instant>()> fate = [] { return std::vector<instant>{1ms}; };
  /// Whether the node crashes at this point of performing its effects.
  std::function<bool()> crashes = [] { return false; };
  std::map<epoch_t, std::set<node_id>> leaders;  // of every epoch so far

  explicit cluster(node_id count, const core_options& like = {}) {
    quorums::majority all;
    for (node_id id = 1; id <= count; ++id) all.insert(id);
    for (const node_id id : all) add(id, all, like);
  }

  node& add(node_id id, const quorums::majority& members, core_options options) {
    node& made = nodes[id];
    made.id = id;
    options.id = id;
    made.options = options;
    made.members = members;
    start(id);
    return made;
  }

  void start(node_id id) {
    node& of = nodes.at(id);
    of.options.seed = id * 7919 + ++of.incarnation;
    of.core = std::make_unique<core>(of.options, of.members, of.hard, now);
    of.detector = std::make_unique<failure_detector>(detects, now);
    resume(id);
    of.heard_epoch = 0;
    of.events.clear();
  }
  void change_members(const quorums::majority& members) {
    for (auto& [id, of] : nodes) {
      of.members = members;
      if (of.core) perform(id, of.core->change_members(members, now));
    }
  }

  void receive(const message& of) {
    if (observer) observer->on_receive(of);
    node& to = nodes.at(of.to);
    to.detector->contact(of.from, now);
    if (of.type == message_type::heartbeat) to.detector->beat(of.from, now);
    const node_id heard = to.core->leader();
    if (to.members.contains(of.from)) to.heard_epoch = std::max(to.heard_epoch, of.epoch);
    const effects& answer = to.core->receive(of, now);
    for (const message& each : answer.send) {
      if (each.type != message_type::consent || !each.granted) continue;
      require(heard == 0 || heard == each.to, "node ", to.id, " helps to displace a leader");
      require(to.members.contains(each.to), "node ", to.id, " consents to a non-member");
    }
    if (of.type == message_type::heartbeat_reply && of.epoch == to.hard.epoch) to.confirmed[of.from] = now;
    if (of.type == message_type::consent && of.granted) to.agreed[of.epoch].insert(of.from);
    perform(of.to, answer);
  }

  void step() override {
    now += 5ms;
    settle_once();
    tick_all(0ms);
  }

  /// The leader that all running nodes of `group` follow in its epoch, or 0.
  [[nodiscard]] node_id leader_of(const std::set<node_id>& group) const {
    node_id found = 0;
    for (const node_id id : group) {
      const node& of = nodes.at(id);
      if (!is_running(id)) continue;
      if (found == 0) found = of.core->leader();
      if (found == 0 || of.core->leader() != found || !group.contains(found)) return 0;
      const node& leader = nodes.at(found);
      if (!leader.core || leader.core->role() != role::leader || leader.hard.epoch != of.hard.epoch) return 0;
    }
    return found;
  }
  [[nodiscard]] node_id leader() const { return leader_of(all()); }
  /// Runs until all nodes follow one leader, and returns it.
  node_id elect(instant limit = 60s) {
    require(run_until([&] { return leader() != 0; }, limit), "no leader");
    return leader();
  }

  /// Builds a message in the current epoch of `from`.
  [[nodiscard]] message made(message_type type, node_id from, node_id to) const {
    message made;
    made.type = type;
    made.from = from;
    made.to = to;
    made.epoch = nodes.at(from).hard.epoch;
    made.priority = nodes.at(from).options.priority.value_or(from);
    return made;
  }
  /// Delivers a message now, and returns the receiver's reply of this type, if any.
  std::optional<message> reply(const message& of, message_type type) {
    last_sent_.clear();
    receive(of);
    const auto found = std::find_if(last_sent_.begin(), last_sent_.end(), [&](const message& each) {
      return each.type == type && each.from == of.to && each.to == of.from;
    });
    return found != last_sent_.end() ? std::optional(*found) : std::nullopt;
  }

 private:
  void drive(node_id id, const effects& of) override {
    node& at = nodes.at(id);
    require(of.broken.empty(), "node ", id, ": ", of.broken);
    if (crashes()) return crash(id);
    if (of.persist) {
      require(of.persist->epoch >= at.hard.epoch, "node ", id, "'s epoch decreases");
      require(of.persist->epoch > at.hard.epoch || at.hard.agreed == 0 || of.persist->agreed == at.hard.agreed, "node ",
              id, " agrees to two leaders of epoch ", at.hard.epoch);
      at.hard = *of.persist;
    }
    if (crashes()) return crash(id);
    for (const message& each : of.send) {
      require(each.from == id && each.to != id && each.to != 0, "a message has a wrong sender or receiver");
      require(each.epoch <= at.hard.epoch, "node ", id, " sends an epoch that is not durable");
      sent(each);
      post(each);
    }
    for (const event& each : of.events) happened(at, each);
    check_invariants(id);
  }

  void tick_node(node_id id) override {
    node& of = nodes.at(id);
    of.detector->tick(now);
    const bool is_due = now >= of.core->deadline();
    perform(id, of.core->tick(now));
    if (!of.core) return;
    require(!is_due || of.core->deadline() > now, "node ", id, " does not advance its deadline");
    leads_with_majority(of);
    const node_id leader = of.core->leader();
    if (leader == 0 || leader == id) return;
    if (!of.detector->watches(leader)) return of.detector->watch(leader, now);
    if (const auto why = of.detector->suspects(leader)) perform(id, of.core->suspect(leader, describe(*why), now));
  }

  bool settle_once() override {
    bool any = false;
    for (auto at = in_flight_.begin(); at != in_flight_.end() && at->first <= now;) {
      auto& [of, incarnation] = at->second;
      const auto to = nodes.find(of.to);
      const bool is_alive = to != nodes.end() && to->second.core && to->second.incarnation == incarnation;
      if (is_alive && paused.contains(of.to)) {
        ++at;
        continue;
      }
      const bool arrives = is_alive && reaches(of.from, of.to);
      const message arrived = of;
      at = in_flight_.erase(at);
      if (arrives) receive(arrived);
      any = true;
    }
    return any;
  }

  // After a power loss the other nodes must rely on their failure detectors.
  void on_crash(node_id id, crash_kind kind) override {
    if (kind == crash_kind::power_loss) return;
    for (auto& [other, of] : nodes) {
      if (of.core) perform(other, of.core->disconnected(id, now));
    }
  }

  void post(const message& of) {
    if (observer) observer->on_send(of);
    last_sent_.push_back(of);
    if (!nodes.contains(of.to) || !up(of.to)) return;
    for (const instant after : fate()) in_flight_.insert({now + after, {of, nodes.at(of.to).incarnation}});
  }

  // A consent is durable, so it counts as soon as it is sent.
  void sent(const message& of) {
    if (of.type != message_type::consent || !of.granted) return;
    node_id& to = consents_[{of.from, of.epoch}];
    require(to == 0 || to == of.to, "node ", of.from, " agrees to nodes ", to, " and ", of.to, " in epoch ", of.epoch);
    to = of.to;
  }

  void happened(node& at, const event& of) {
    at.events.push_back(of);
    if (of.is != event::what::became_leader) return;
    require(of.node == at.id && at.members.contains(at.id), "a non-member leads");
    std::set<node_id>& led_by = leaders[of.epoch];
    require(!led_by.contains(at.id), "node ", at.id, " leads epoch ", of.epoch, " twice");
    led_by.insert(at.id);
    for (const node_id id : at.members) at.confirmed[id] = now;
    if (!at.options.majority_gate) {
      return require(of.epoch > at.heard_epoch, "node ", at.id, " leads epoch ", of.epoch, ", which others know");
    }
    require(led_by.size() == 1, "two nodes lead epoch ", of.epoch);
    const auto agrees = [&](node_id id) { return id == at.id || at.agreed[of.epoch].contains(id); };
    const auto count = static_cast<std::size_t>(std::count_if(at.members.begin(), at.members.end(), agrees));
    require(count >= at.members.quorum(), "node ", at.id, " leads without a majority");
  }

  void leads_with_majority(const node& of) {
    if (!of.options.majority_gate || of.core->role() != role::leader) return;
    const auto hears = [&](node_id id) {
      const auto found = of.confirmed.find(id);
      return id == of.id || found == of.confirmed.end() || now - found->second < of.options.election_timeout;
    };
    const auto count = static_cast<std::size_t>(std::count_if(of.members.begin(), of.members.end(), hears));
    require(count >= of.members.quorum(), "node ", of.id, " leads and hears no majority");
  }

  std::multimap<instant, std::pair<message, std::uint64_t>>
      in_flight_;                                            // by arrival time, with the receiver's incarnation
  std::map<std::pair<node_id, epoch_t>, node_id> consents_;  // (voter, epoch) to candidate
  std::vector<message> last_sent_;
};

}  // namespace lockstep::election::test
