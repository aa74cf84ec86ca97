// The lock service under every fault that the simulator has: no client gets a lock that another one holds.
// `simulated_locks draft` runs a first draft of it, and shows what is wrong with that one.
#include "locks.hpp"

#include <lockstep/sim.hpp>
#include <lockstep/sim/guard.hpp>

#include <fstream>
#include <iostream>

// The draft expires a lease by the wall clock of the next client.
struct draft_acquire {
  std::string lock;
  duration lease;
  wall_time now;
};
struct draft_locks : locks {
  std::map<std::string, wall_time> ends;

  using locks::apply;
  answer apply(const draft_acquire& wanted, const replicated::context& now) {
    if (wanted.now > ends[wanted.lock]) all[wanted.lock].who = 0;
    const answer got = apply(acquire{wanted.lock, 1000h}, now);
    if (got.done) ends[wanted.lock] = wanted.now + wanted.lease;
    return got;
  }
  awaitable<void> snapshot(replicated::snapshot_sink&) { co_return; }  // the run is too short for a snapshot
  awaitable<void> restore(replicated::snapshot_source&) { co_return; }
};
using draft_service = raft::service<draft_locks, draft_acquire, release>;

constexpr duration lease = 5s;
acquire wanted_from(service, sim::env&) { return {"file", lease}; }
draft_acquire wanted_from(draft_service, sim::env& env) { return {"file", lease, env.wall_now()}; }

// Acquires and releases the lock in a loop. `last` is the last token that any client was given.
template <class Service>
awaitable<void> take_turns(sim::env& env, const replicated::cluster& cluster, std::uint64_t& last) {
  typename Service::template client<sim::env> client(env, cluster);
  const release freed{"file"};
  for (;;) {
    const time_point asked = env.now();
    const auto wanted = wanted_from(Service(), env);
    const answer got = co_await client.apply(wanted);
    if (got.done) {
      env.note("has the lock, token " + std::to_string(got.token));
      const auto is_late = [&] { return env.now() > asked + lease * 4 / 5; };  // allows for clock drift
      sim::simulation::require(got.token > last || is_late(), "a lock was given away twice");
      last = std::max(last, got.token);
      const answer gone = co_await client.apply(freed);
      sim::simulation::require(gone.done || is_late(), "a client could not release what it holds");
      env.note("has released it");
    }
    co_await sleep_for(env, std::chrono::milliseconds(env.random() % 100));
  }
}

template <class Service>
void share_a_lock(sim::simulation& run) {
  const auto cluster = std::make_shared<replicated::cluster>(
      "locks", std::map<node_id, std::string>{{1, "n1:7101"}, {2, "n2:7101"}, {3, "n3:7101"}});
  const auto last = std::make_shared<std::uint64_t>();
  for (node_id id = 1; id <= 3; ++id) {
    run.add("n" + std::to_string(id), [=](sim::env& env) { return Service::member(env, *cluster, id, "/locks"); });
  }
  for (const char* const name : {"ann", "bob"}) {
    run.add(name, [=](sim::env& env) { return take_turns<Service>(env, *cluster, *last); });
  }
  sim::fault_plan_options faults;
  faults.lasts = 20s;
  run.chaos(faults);
  run.calm();
  const std::uint64_t before = *last;
  run.require(run.in().run_until([&] { return *last > before + 10; }, 60s), "no client gets the lock after the faults");
}

int main(int argc, char**) {
  sim::explore_options options;
  options.seeds = 100;
  const auto program = argc == 1 ? &share_a_lock<service> : &share_a_lock<draft_service>;
  const auto found = sim::explore({"locks", "", program}, options);
  std::cout << found.seeds << " seeds, " << found.failures << " failed\n";
  if (!found.failure) return 0;
  sim::text_trace_options shown;
  shown.messages = false;
  shown.most_lines = 10;
  std::cout << sim::explain(*found.failure, shown);
  std::ofstream picture("locks.svg");
  sim::svg_trace_options drawn;
  drawn.messages = false;
  drawn.most_notes = 9;
  sim::write_svg_trace(picture, found.failure->small.timeline, found.failure->small.nodes, drawn);
  return 1;
}
