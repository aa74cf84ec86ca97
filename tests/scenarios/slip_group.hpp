// A Raft group whose leader proposes all the time, for scenarios that follow a script.
#pragma once

#include "scenarios.hpp"

#include "lockstep/async/first_failure.hpp"
#include "lockstep/raft/node.hpp"

#include <algorithm>
#include <map>
#include <memory>
#include <sstream>
#include <string>
#include <vector>

namespace lockstep::scenarios::raft_slips {

using namespace raft;

// Records the applied commands in a list that outlives the node.
struct journal {
  std::shared_ptr<std::vector<std::string>> applied = std::make_shared<std::vector<std::string>>();

  void apply(const entry& next, byte_buffer&) { applied->emplace_back(lockstep::as_text(next.payload)); }
  awaitable<void> snapshot(snapshot_sink& to) {
    std::string lines;
    for (const std::string& each : *applied) lines += each + "\n";
    co_await to.write(as_bytes(lines));
  }
  awaitable<void> restore(snapshot_source& from) {
    std::string lines;
    std::vector<std::byte> some(4096);
    for (std::size_t got = 1; got != 0;) {
      got = co_await from.read(some);
      lines += lockstep::as_text(bytes_view(some).first(got));
    }
    applied->clear();
    std::istringstream all(lines);
    for (std::string line; std::getline(all, line);) applied->push_back(line);
  }
};
using node_type = basic_node<sim::env, journal>;

struct place {
  std::string directory = "/data";
  std::map<node_id, std::string> founders;
  std::uint16_t port = 7000;
  node_type* node = nullptr;
  std::shared_ptr<std::vector<std::string>> applied;
};

// Clears the pointer to a node when its program ends.
struct shown {
  explicit shown(place& in) : at(in) {}
  shown(const shown&) = delete;
  ~shown() { at.node = nullptr; }
  place& at;
};

struct slip {
  slip(sim::simulation& in, std::size_t nodes) : run(in), places(nodes) {}

  sim::simulation& run;
  std::vector<place> places;
  std::size_t command_bytes = 10;
  std::uint64_t proposed = 0, acknowledged = 0;
  node_id add_to_first = 0;     // the first node adds this one
  node_id to_remove = 0;        // the leader tries to remove this one
  std::vector<change> changes;  // the leader makes these, from the first on
  std::string last_acknowledged;
  std::string last_refusal;  // of one of `changes`
  duration scrub_pause{};
  std::function<void(node_options&)> adjust;

  [[nodiscard]] sim::node& machine(std::size_t i) const { return *run.in().nodes()[i]; }
  void until(const std::string& what, const std::function<bool()>& holds) const {
    sim::simulation::require(run.in().run_until(holds, 120s),
                             "after an operator's mistake, timed out waiting until: " + what);
  }
  void works(std::uint64_t more) {
    const std::uint64_t before = acknowledged;
    until("the group works", [&] { return acknowledged >= before + more; });
  }
  /// Waits for one among the first three nodes.
  [[nodiscard]] std::size_t leader() const {
    std::size_t found = 0;
    until("a leader", [&] {
      for (found = 0; found < 3; ++found) {
        if (places[found].node && places[found].node->core().role() == role::leader) return true;
      }
      return false;
    });
    return found;
  }
  /// Stops the node before the leader. @return the leader.
  std::size_t stop_a_follower() {
    works(10);
    const std::size_t found = leader();
    machine((found + 2) % 3).crash();
    return found;
  }
  [[nodiscard]] bool has(std::size_t i, const std::string& command) const {
    const auto& all = places[i].applied;
    return all && std::find(all->begin(), all->end(), command) != all->end();
  }
};

inline std::string address_of(node_id id) { return "n" + std::to_string(id) + ":7000"; }

inline awaitable<void> propose(sim::env& on, slip& in, std::size_t i) {
  for (;;) {
    co_await sleep_for(on, 20ms);
    node_type& node = *in.places[i].node;
    if (node.core().role() != role::leader) continue;
    std::string command = std::to_string(++in.proposed) + " ";
    command.resize(std::max(command.size(), in.command_bytes), '.');
    const outcome done = co_await node.propose(as_bytes(command), 2s);
    if (done.ok()) ++in.acknowledged;
    if (done.ok()) in.last_acknowledged = command;
    change_error why{};
    if (in.to_remove != 0) (void)co_await node.remove(std::exchange(in.to_remove, 0), 2s, why);
    if (const std::size_t left = in.changes.size(); left != 0) {
      auto changing = node.apply_change(in.changes.front(), 2s);
      const change_outcome changed = co_await std::move(changing);
      if (changed.error == std::errc::invalid_argument) in.last_refusal = changed.text;
      if (!changed.error && in.changes.size() == left) in.changes.erase(in.changes.begin());
    }
    if (i != 0 || in.add_to_first == 0) continue;
    const node_id added = std::exchange(in.add_to_first, 0);
    const error_code ec = co_await node.add(added, address_of(added), 10s, why);
    if (ec) in.add_to_first = added;
  }
}

inline awaitable<void> live(sim::env& on, slip& in, std::size_t i) {
  place& here = in.places[i];
  journal machine;
  node_options options;
  options.core.id = i + 1;
  options.cluster = "slips";
  options.directory = here.directory;
  options.members = here.founders;
  options.snapshot_after_bytes = 0;
  options.scrub_pause = in.scrub_pause;
  options.log.segment_bytes = 64 << 10;
  options.log.reserve_bytes = 16 << 10;
  options.log.prewrite_bytes = 0;
  options.log.hot_tail_bytes = 0;
  if (in.adjust) in.adjust(options);
  const auto node = co_await node_type::open(on, options, machine);
  const shown seen(here);
  here.node = node.get();
  here.applied = machine.applied;
  server_options serving;
  serving.channel = node->hello();
  error_code ec;
  basic_server<sim::env> server(on, on.listen(address("0.0.0.0", here.port), ec), serving);
  if (ec) throw system_error(ec, "listen");
  server.on(raft_purpose, [&node](basic_channel<sim::env>& from) { return node->serve(from); });
  task_group running(on.get_executor());
  running.spawn(server.run());
  running.spawn(node->run());
  running.spawn(propose(on, in, i));
  first_failure steps;
  co_await steps.of(running.join());
  co_await steps.of(node->close());
  steps.rethrow();
}

inline void start(slip& in, bool together) {
  for (std::size_t i = 0; i < in.places.size(); ++i) {
    for (std::size_t other = 0; other < in.places.size(); ++other) {
      if (together || other == i) in.places[i].founders[other + 1] = address_of(other + 1);
    }
    in.run.add("n" + std::to_string(i + 1), [&in, i](sim::env& on) { return live(on, in, i); });
  }
}

}  // namespace lockstep::scenarios::raft_slips
