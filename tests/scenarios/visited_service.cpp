// sim::service_life as a user calls it: a correct service must pass, under each engine and with each option.
#include "scenarios.hpp"

#include "../support/tally.hpp"
#include "lockstep/sim/lifetime.hpp"

namespace lockstep::scenarios {
namespace visited_scenario {

template <template <class...> class Engine>
struct visits {
  using first = tally::service<Engine>;

  // The call promises that no step loses a request, so the total never falls.
  static awaitable<void> visit(sim::env& env, typename first::template client<sim::env>& client, std::uint64_t& total) {
    tally::add one;
    one.counter = env.random();
    const tally::look all;
    const tally::remind soon{3000};
    for (std::uint64_t expected = 1; expected <= 3; ++expected) {
      const std::uint64_t before = total;
      const tally::added next = co_await client.apply(one);
      sim::simulation::require(next.count == expected && next.total > before, "a write was lost, or applied twice");
      total = std::max(total, next.total);
      const tally::summary seen = co_await client.read(all);
      sim::simulation::require(seen.total >= next.total, "a read has missed a write");
    }
    co_await client.apply(soon);
  }

  // Snapshots then read the state in pieces, between commands.
  static awaitable<void> grow(sim::env& env, replicated::cluster group) {
    typename first::template client<sim::env> client(env, group);
    const tally::grow bulk;
    co_await client.apply(bulk);
    co_await client.close();
    co_await sleep_for(env, 1000h);
  }

  static void play(sim::simulation& run) {
    const auto total = std::make_shared<std::uint64_t>();
    const auto life = std::make_shared<sim::service_life<first>>(
        run, [total](sim::env& env, auto& client) { return visit(env, client, *total); });
    run.keep(life);
    if constexpr (std::same_as<typename first::engine_options, shipping::member_options>)
      life->group().template options<first>().min_followers = run.random("options").below(3);
    if (run.random("large state").chance(0.2)) {
      if constexpr (!std::same_as<typename first::engine_options, raft::node_options>) {
        compaction_options& snapshots = life->group().template options<first>().snapshots;
        snapshots = compaction_options();
        snapshots.snapshot_after_records = 50;
      }
      run.add("grower", [&group = life->group()](sim::env& env) { return grow(env, group.cluster()); });
    } else {
      draw_slow_links(run);
    }
    life->add_step("upgrade", [&run, &group = life->group()] {
      group.template upgrade<tally::service<Engine, 1>>(3s);
      run.in().run_for(5s);
    });
    life->live();
  }
};

}  // namespace visited_scenario

sim::scenario raft_visits() {
  return {"engine_raft", "a user's service in sim::lifetime(), under Raft",
          &visited_scenario::visits<raft::service>::play};
}
sim::scenario sequencer_visits() {
  return {"engine_sequencer", "the same under the sequencer", &visited_scenario::visits<sequencer::service>::play};
}
sim::scenario shipping_visits() {
  return {"engine_shipping", "the same under a leader with followers",
          &visited_scenario::visits<shipping::service>::play};
}

}  // namespace lockstep::scenarios
