// A fixture for programs on three simulated machines, and a fourth for their user.
#pragma once

#include "lockstep/sim.hpp"

#include <gmock/gmock.h>

namespace lockstep::test {

/// @tparam Shared  what the programs refer to. It outlives them.
template <class Shared>
struct sim_trio : testing::Test, Shared {
  const std::map<node_id, address> members{{1, address("n1:1")}, {2, address("n2:1")}, {3, address("n3:1")}};
  static constexpr node_id user = 4;
  std::string events;
  sim::world world{1};

  sim_trio() {
    for (node_id id = 1; id <= user; ++id) world.add_node("n" + std::to_string(id));
  }
  sim::node& machine(node_id id) { return *world.nodes()[id - 1]; }
  auto note_events() {
    return [this](const auto& event) { events += event.text + "\n"; };
  }
  template <class Program>
  void start_members(Program program) {
    for (node_id id = 1; id <= 3; ++id) machine(id).start([program, id](sim::env& env) { return program(env, id); });
  }
  void isolate(node_id id) {
    for (node_id other = 1; other <= 3; ++other) {
      if (other == id) continue;
      world.net().block(machine(id), machine(other));
      world.net().block(machine(other), machine(id));
    }
  }
  bool comes_true(const std::function<bool()>& condition, duration limit = std::chrono::seconds(60)) {
    return world.run_until(condition, limit);
  }
  /// Runs `program` to its end. @return what it threw, if anything.
  std::string as_user(const sim::node::program& program) {
    machine(user).start([&program](sim::env& env) { return program(env); });
    const bool has_ended = comes_true([this] { return !machine(user).running(); }, std::chrono::minutes(5));
    if (has_ended) return machine(user).failure_text();
    machine(user).crash();
    return "it has not ended";
  }
};

}  // namespace lockstep::test
