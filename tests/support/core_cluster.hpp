// core_cluster: the world around a group of pure cores in a test: nodes, cut links, crashes, pauses and virtual time.
//
// The clusters of Raft, the election, membership and the sequencer derive from it. Each one adds a driver that performs
// its core's effects, the rules to check, and the order in which its network delivers messages. The chaos tests also
// run inside the simulator, so nothing here depends on GoogleTest or draws random numbers.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/base/time.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::core_test {

struct rule_broken : std::logic_error {
  using std::logic_error::logic_error;
};

/// Throws rule_broken with the concatenated `text` unless the condition holds.
template <class... Text>
void require(bool holds, const Text&... text) {
  if (holds) return;
  std::ostringstream words;
  (words << ... << text);
  throw rule_broken(words.str());
}

/// Removes a message from a queue of messages in flight, and returns it.
template <class T>
T take_at(std::deque<T>& queue, std::size_t index) {
  T taken = std::move(queue.at(index));
  queue.erase(queue.begin() + static_cast<std::ptrdiff_t>(index));
  return taken;
}

/// Removes and returns the first message that matches, if any.
template <class T, class Matches>
std::optional<T> take_first(std::deque<T>& queue, Matches matches) {
  const auto found = std::find_if(queue.begin(), queue.end(), matches);
  if (found == queue.end()) return std::nullopt;
  return take_at(queue, static_cast<std::size_t>(found - queue.begin()));
}

enum class crash_kind {
  power_loss,  ///< the log loses its unsynced records
  process,     ///< the operating system keeps them, and closes the connections
};

/// Sees every step of a cluster. tests/traces/ prints them.
template <class Message, class Effects>
class cluster_observer {
 public:
  virtual ~cluster_observer() = default;
  virtual void on_tick(node_id id) = 0;
  virtual void on_sync(node_id id) = 0;
  virtual void on_receive(const Message& in) = 0;
  virtual void on_effects(node_id id, const Effects& work) = 0;
  virtual void on_send(const Message& out) = 0;
};

/// `Node` holds the state that survives a crash, and a `std::unique_ptr` named `core`, which is null while it is down.
template <class Node, class Message, class Effects>
class core_cluster {
 public:
  using message_t = Message;
  using effects_t = Effects;

  instant now{};
  std::map<node_id, Node> nodes;
  std::set<std::pair<node_id, node_id>> cut;  ///< the directed links that drop messages
  std::set<node_id> paused;      ///< these nodes get no ticks; Raft and the election also hold their messages
  std::set<node_id> slow_disks;  ///< settle() does not sync these nodes
  cluster_observer<Message, Effects>* observer = nullptr;

  core_cluster() = default;
  core_cluster(const core_cluster&) = delete;
  core_cluster& operator=(const core_cluster&) = delete;
  virtual ~core_cluster() = default;

  // --- nodes

  auto& operator[](node_id id) { return *nodes.at(id).core; }
  [[nodiscard]] bool up(node_id id) const { return nodes.at(id).core != nullptr; }
  [[nodiscard]] bool is_running(node_id id) const { return up(id) && !paused.contains(id); }
  [[nodiscard]] std::set<node_id> all() const {
    std::set<node_id> ids;
    for (const auto& each : nodes) ids.insert(each.first);
    return ids;
  }

  /// Does a driver's work for one input, and checks the rules.
  void perform(node_id id, const Effects& work) {
    if (observer) observer->on_effects(id, work);
    drive(id, work);
  }

  void crash(node_id id, crash_kind kind = crash_kind::power_loss) {
    Node& victim = nodes.at(id);
    victim.core.reset();
    if constexpr (has_log) {
      if (kind == crash_kind::power_loss) victim.log.lose_power();
    }
    on_crash(id, kind);
  }
  void pause(node_id id) { paused.insert(id); }
  void resume(node_id id) { paused.erase(id); }

  // --- disks, for nodes that have a `log`

  [[nodiscard]] index_t last(node_id id) const { return nodes.at(id).log.last().index; }

  /// Makes the node's whole log durable.
  void sync(node_id id) {
    if (observer) observer->on_sync(id);
    nodes.at(id).log.sync(last(id));
    if (up(id)) perform(id, (*this)[id].persisted(clock(id)));
  }

  // --- links

  [[nodiscard]] bool reaches(node_id from, node_id to) const {
    return !cut.contains({from, to}) && nodes.contains(to) && up(to);
  }
  /// Cuts one direction of a link.
  virtual void cut_off(node_id from, node_id to) { cut.insert({from, to}); }
  /// Restores all links.
  virtual void heal() { cut.clear(); }

  void isolate(node_id id) {
    for (const node_id other : all()) {
      if (other == id) continue;
      cut_off(id, other);
      cut_off(other, id);
    }
  }

  /// Restores all links, and then cuts those between different groups.
  void partition(const std::vector<std::set<node_id>>& groups) {
    heal();
    for (const auto& one : groups) {
      for (const auto& other : groups) {
        if (&one == &other) continue;
        for (const node_id from : one) {
          for (const node_id to : other) cut_off(from, to);
        }
      }
    }
  }

  /// Delivers messages and syncs logs until nothing is left to do. No time passes.
  void settle() {
    for (int rounds = 1; settle_once(); ++rounds) require(rounds < 10'000, "the messages never stop");
  }

  // --- time

  /// The node's own clock.
  [[nodiscard]] virtual instant clock(node_id) const { return now; }

  void tick(node_id id) {
    if (observer) observer->on_tick(id);
    tick_node(id);
  }
  void tick_all(instant by) {
    now += by;
    for (const auto& each : nodes) {
      if (is_running(each.first)) tick(each.first);
    }
  }
  /// Advances the time to this node's deadline, and ticks only this node.
  void wake(node_id id) {
    now = std::max(now, (*this)[id].deadline());
    tick(id);
  }

  /// Runs the whole cluster for a few milliseconds.
  virtual void step() {
    tick_all(std::chrono::milliseconds(10));
    settle();
  }
  void run(instant duration) {
    for (const instant end = now + duration; now < end;) step();
  }
  /// Returns false if the condition does not hold within `limit`.
  bool run_until(const std::function<bool()>& condition, instant limit = std::chrono::seconds(60)) {
    for (const instant end = now + limit; !condition(); step()) {
      if (now >= end) return false;
    }
    return true;
  }

 protected:
  virtual void drive(node_id id, const Effects& work) = 0;
  /// One round of settle(). Returns whether anything happened.
  virtual bool settle_once() = 0;
  virtual void tick_node(node_id id) { perform(id, (*this)[id].tick(clock(id))); }
  virtual void on_crash(node_id, crash_kind) {}

  /// Syncs a running node that has unsynced records, unless its disk is slow. Returns whether it did.
  bool sync_if_needed(node_id id) {
    const auto& log = nodes.at(id).log;
    if (!is_running(id) || slow_disks.contains(id) || log.acked() == log.last()) return false;
    sync(id);
    return true;
  }

  void check_invariants(node_id id) {
    const std::string broken = (*this)[id].broken_rule();
    require(broken.empty(), "node ", id, ": ", broken);
  }

 private:
  static constexpr bool has_log = requires(Node & one) { one.log; };
};

}  // namespace lockstep::core_test
