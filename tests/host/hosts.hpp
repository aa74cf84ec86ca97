// Hosts of many groups on simulated machines, driven from a test.
#pragma once

#include "lockstep/raft/host.hpp"
#include "lockstep/sim.hpp"

#include "host/tape.hpp"
#include "support/run.hpp"

#include <map>
#include <memory>
#include <vector>

namespace lockstep::test {

using namespace std::chrono_literals;

/// Runs `work` on a simulated machine until it ends. @return its value, or its exception rethrown.
template <class T>
T finish(sim::world& world, sim::env& on, awaitable<T> work) {
  auto running = start(on.get_executor(), std::move(work));
  if (!world.run_until([&] { return running.done(); }, 60s)) throw std::runtime_error("the coroutine did not end");
  return running.result();
}

class hosts {
 public:
  using host = raft::basic_host<sim::env, tape>;
  using work = std::function<awaitable<void>(host::node_type&, tape&)>;

  struct machine {
    sim::node* node = nullptr;
    sim::env* env = nullptr;
    host* groups = nullptr;  ///< null until its groups are added
  };

  /// Machines 1 to `count` found the groups 0 to `groups` - 1.
  hosts(node_id count, raft::group_number groups) : groups_(groups) {
    options.cluster = "test";
    options.directory = "/data";
    options.group.log.check_interval = 24h;
    for (node_id id = 1; id <= count; ++id) {
      founders_.push_back(id);
      options.machines[id] = address_of(id);
    }
  }

  static address address_of(node_id id) { return {"n" + std::to_string(id), 7000}; }

  void start_machine(node_id id) {
    machine& it = machines[id];
    if (!it.node) it.node = &world.add_node(address_of(id).host);
    it.groups = nullptr;
    it.node->start([this, id](sim::env& on) { return run(on, id); });
    require(world.run_until([&] { return it.groups || !it.node->running(); }, 60s) && it.groups,
            it.node->failure_text());
  }
  void start_all() {
    for (const node_id id : founders_) start_machine(id);
  }

  template <class T>
  T on(node_id id, awaitable<T> what) {
    return finish(world, *machines.at(id).env, std::move(what));
  }
  host& operator[](node_id id) { return *machines.at(id).groups; }

  /// Commits `text` through whichever machine leads. @return that machine.
  node_id commit(raft::group_number group, const std::string& text) {
    for (int rounds = 0; rounds < 200; ++rounds, world.run_for(100ms)) {
      for (const auto& [id, each] : machines) {
        if (each.node->running() && on(id, each.groups->propose(group, as_bytes(text), 5s)).ok()) return id;
      }
    }
    throw std::runtime_error("group " + std::to_string(group) + " commits nothing");
  }
  void commit_everywhere(const std::string& text) {
    for (raft::group_number group = 0; group < groups_; ++group) commit(group, text);
  }

  /// Returns the state of that machine's member, without asking its leader.
  std::string text_of(node_id id, raft::group_number group) {
    std::string found;
    const work read = [&found](host::node_type&, tape& state) -> awaitable<void> {
      found = state.text;
      co_return;
    };
    return on(id, (*this)[id].with(group, read)) ? "(closed)" : found;
  }

  raft::host_options options;
  std::map<node_id, machine> machines;
  sim::world world{1};  // destroyed first

 private:
  static void require(bool holds, const std::string& why) {
    if (!holds) throw std::runtime_error("a machine did not start: " + why);
  }

  awaitable<void> run(sim::env& env, node_id id) {
    raft::host_options own = options;
    own.id = id;
    std::vector<sim::env*> lanes(2, &env);
    const auto groups = co_await host::open(env, own, std::move(lanes));
    server_options serving;
    serving.channel = groups->hello();
    const address where = address_of(id);
    basic_server<sim::env> server(env, where, serving);
    groups->serve_on(server);
    task_group running(env.get_executor());
    running.spawn(server.run());
    for (raft::group_number group = 0; group < groups_ && id <= founders_.size(); ++group) {
      co_await groups->add(group, founders_);
    }
    machines[id].env = &env;
    machines[id].groups = groups.get();
    first_failure steps;
    co_await steps.of(groups->run());
    co_await steps.of(groups->close());
    co_await server.close();
    co_await running.join();
    steps.rethrow();
  }

  const raft::group_number groups_;
  std::vector<node_id> founders_;
};

}  // namespace lockstep::test
