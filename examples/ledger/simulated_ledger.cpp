// The ledger in memory, under every fault of the simulator: its members stay equal, and its types stay as they are.
#include "ledger.hpp"

#include <lockstep/sim.hpp>
#include <lockstep/sim/service.hpp>

#include <iostream>
using namespace std::chrono_literals;

awaitable<void> spend(sim::env& env, raft::cluster cluster) {
  books::client client(env, cluster);
  for (int left = 100; left != 0; --left) {
    const pay next{"ann", 5, std::chrono::milliseconds(env.random() % 2 * 700)};
    co_await client.apply(next);
  }
}

void scenario(sim::simulation& run) {
  run.require(books::shape() ==
                  "version 1\ntimers\napply 1 pay:{who:string,amount:i64,delay:ns<i64>} void\nread 10 string i64\n",
              books::shape());
  const sim::service_group group = sim::add_service<books>(run);
  run.add("ann", [group](sim::env& env) { return spend(env, group.cluster()); });
  run.chaos();
  run.calm();
  group.require_equal_states();
}

int main() {
  sim::explore_options options;
  options.seeds = 3;
  const auto found = sim::explore({"ledger", "", &scenario}, options);
  if (found.failure) std::cout << sim::explain(*found.failure, 16);
  return found.failure ? 1 : 0;
}
