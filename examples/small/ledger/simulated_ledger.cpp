// The ledger in memory, under every fault of the simulator: no account is overdrawn, the members stay equal, and the
// types stay as they are.
#include "ledger.hpp"

#include <lockstep/sim.hpp>
#include <lockstep/sim/service.hpp>

#include <iostream>
using namespace std::chrono_literals;

awaitable<void> spend(sim::env& env, replicated::cluster cluster) {
  books::client client(env, cluster);
  const balance account("ann\0\xff", 5);  // not valid as text
  for (int left = 100; left != 0; --left) {
    const std::int64_t amount = env.random() % 3 == 0 ? 5 : -5;
    const pay next{account, amount, std::chrono::milliseconds(env.random() % 2 * 700)};
    try {
      co_await client.apply(next);
    } catch (const replicated::rejected&) {
      if (amount > 0) throw;
    }
    const std::int64_t booked = co_await client.read(account);
    if (booked < 0) throw std::logic_error("the account is overdrawn");
  }
}

void scenario(sim::simulation& run) {
  run.require(books::shape() ==
                  "version 2\ntimers\napply 1 pay:{who:string,amount:i64,delay:ns<i64>} void\nread 10 string i64\n",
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
