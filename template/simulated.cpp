// The service under crashes, partitions and failing disks. Each seed is one run, which can be repeated exactly.
#include <lockstep/sim.hpp>
#include <lockstep/sim/guard.hpp>
#include <lockstep/sim/service.hpp>

#include <iostream>
#include <memory>

#include "service.hpp"

using namespace lockstep;
using namespace std::chrono_literals;

namespace {

// Counts on a counter of its own, so it knows what each answer must be. After a crash it takes a new one.
awaitable<void> count_up(sim::env& env, raft::cluster cluster, std::shared_ptr<std::uint64_t> rounds) {
  app::service::client client(env, cluster);
  const app::add one{std::to_string(env.random()), 1};
  const app::get same{one.name};
  for (std::uint64_t expected = 1;; ++expected, ++*rounds) {
    const std::uint64_t added = co_await client.apply(one);
    sim::simulation::require(added == expected, "a request was lost, or applied twice");
    const std::uint64_t seen = co_await client.read(same);
    sim::simulation::require(seen == expected, "a read has missed a request");
    co_await sleep_for(env, 200ms);
  }
}

void scenario(sim::simulation& run) {
  const sim::service_group group = sim::add_service<app::service>(run);
  const auto rounds = std::make_shared<std::uint64_t>();
  sim::node& client = run.add("client", [=](sim::env& env) { return count_up(env, group.cluster(), rounds); });
  sim::fault_plan_options faults;
  faults.lasts = 20s;
  run.chaos(faults);
  run.calm();
  const std::uint64_t before = *rounds;
  run.require(run.in().run_until([&] { return *rounds > before; }, 60s), "the service does not recover");
  client.crash();
  group.require_equal_states();
}

}  // namespace

int main() {
  sim::explore_options options;
  options.seeds = 20;
  const auto found = sim::explore({"counters", "", &scenario}, options);
  std::cout << found.seeds << " seeds, " << found.failures << " failed\n";
  if (found.failure) std::cout << sim::explain(*found.failure);
  return found.failure ? 1 : 0;
}
