// A bank begins to charge a fee, and is upgraded member by member under faults. `upgraded_bank careless` forgets that
// old and new members apply the same records meanwhile.
#include <lockstep/sim.hpp>
#include <lockstep/sim/service.hpp>

#include <iostream>
using namespace lockstep;
using namespace std::chrono_literals;

struct withdraw {
  std::int64_t amount;
};

struct old_bank {
  std::int64_t balance = 0;
  std::int64_t apply(const withdraw& it, const replicated::context&) { return balance -= it.amount; }
};

bool is_careless = false;

struct new_bank {
  static constexpr unsigned version = 1;
  std::int64_t balance = 0;
  std::int64_t apply(const withdraw& it, const replicated::context& now) {
    const bool charges = now.version >= 1 || is_careless;  // 1 from the same record on, on every member
    return balance -= it.amount + (charges ? 1 : 0);
  }
};

awaitable<void> spend(sim::env& env, replicated::cluster cluster) {
  raft::service<old_bank, withdraw>::client client(env, cluster);  // clients need no upgrade
  for (const withdraw ten{10};;) {
    (void)co_await client.apply(ten);
    co_await sleep_for(env, 200ms);
  }
}

void upgrade(sim::simulation& run) {
  const sim::service_group group = sim::add_service<raft::service<old_bank, withdraw>>(run);
  sim::node& ann = run.add("ann", [group](sim::env& env) { return spend(env, group.cluster()); });
  group.upgrade<raft::service<new_bank, withdraw>>(20s);
  run.chaos();
  run.calm();
  ann.crash();
  group.require_equal_states();
}

int main(int argc, char** argv) {
  is_careless = argc == 2 && std::string_view(argv[1]) == "careless";
  sim::explore_options options;
  options.seeds = 5;
  options.shrink = false;
  const auto found = sim::explore({"bank", "", &upgrade}, options);
  std::cout << found.seeds << " seeds, " << found.failures << " failed\n";
  if (found.failure) std::cout << sim::explain(*found.failure, 0);
  return found.failure ? 1 : 0;
}
