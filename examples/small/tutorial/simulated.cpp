// The service through faults, ended sessions, skipped time, a new member and a restore. Each seed is one run, which
// can be repeated exactly.
#include <lockstep/sim.hpp>
#include <lockstep/sim/guard.hpp>
#include <lockstep/sim/lifetime.hpp>

#include <iostream>

#include "service.hpp"

using namespace lockstep;
using namespace std::chrono_literals;

namespace {

// Each visit counts on a new counter, so it knows what each answer must be.
awaitable<void> count_up(sim::env& env, app::service::client<sim::env>& client) {
  const app::add one{std::to_string(env.random()), 1};
  const app::get same{one.name};
  for (std::uint64_t expected = 1; expected <= 5; ++expected) {
    const std::uint64_t added = co_await client.apply(one);
    sim::simulation::require(added == expected, "a request was lost, or applied twice");
    const std::uint64_t seen = co_await client.read(same);
    sim::simulation::require(seen == expected, "a read has missed a request");
    co_await sleep_for(env, 200ms);
  }
}

awaitable<std::uint64_t> check_out(sim::env& env, app::service::client<sim::env>& client, app::sell wanted) {
  for (;;) {
    try {
      co_return co_await client.apply(wanted, 1s);
    } catch (const replicated::call_error& error) {
      if (error.effect() != replicated::call_effect::not_applied) throw;
      env.note(std::string("tries again after: ") + error.what());
    }
    co_await sleep_for(env, 100ms);
  }
}

awaitable<void> visit(sim::env& env, app::service::client<sim::env>& client) {
  const app::add delivery{std::to_string(env.random()), 100};
  const app::sell one{delivery.name, 1};
  (void)co_await client.apply(delivery);
  for (std::uint64_t sold = 1; sold <= 10; ++sold) {
    const std::uint64_t left = co_await check_out(env, client, one);
    sim::simulation::require(left == 100 - sold, "a sale was lost, or made twice");
    co_await sleep_for(env, 200ms);
  }
  co_await count_up(env, client);
}

void scenario(sim::simulation& run) { sim::lifetime<app::service>(run, visit, app::configure); }

}  // namespace

int main() {
  sim::explore_options options;
  options.seeds = 20;
  const auto found = sim::explore({"counters", "", &scenario}, options);
  std::cout << found.seeds << " seeds, " << found.failures << " failed\n";
  sim::text_trace_options shown;
  shown.messages = false;
  if (found.failure) std::cout << sim::explain(*found.failure, shown);
  return found.failure ? 1 : 0;
}
