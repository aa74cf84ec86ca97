// examples/small/blocks/one_port.hpp through faults, an emptied disk, and the loss of a member.
#include "small/blocks/one_port.hpp"

#include "scenarios.hpp"

namespace lockstep::scenarios {
namespace shared_port_scenario {

struct visits {
  std::uint64_t asked = 0;
  std::uint64_t last_number = 0;
};

awaitable<void> keep_visiting(sim::env& env, visits& seen) {
  const std::map<node_id, address> members = numbered_members(3);
  const rpc_client_options options({members.at(1), members.at(2), members.at(3)}, "door");
  for (basic_rpc_client<sim::env> door(env, options);;) {
    ++seen.asked;
    const rpc_result<std::uint64_t> number = co_await door.call(visit_method, rpc_nothing(), 3s);
    if (number.ok()) {
      sim::simulation::require(std::exchange(seen.last_number, number.value()) < number.value(), "a visit was lost");
      sim::simulation::require(number.value() <= seen.asked, "a visit was counted twice");
    } else {
      door.go_on();
    }
    co_await sleep_for(env, 200ms);
  }
}

void play(sim::simulation& run) {
  const auto seen = std::make_shared<visits>();
  run.keep(seen);
  draw_slow_links(run);
  std::vector<sim::node*> machines;
  for (node_id id = 1; id <= 3; ++id) {
    machines.push_back(
        &run.add("n" + std::to_string(id), [id](sim::env& env) { return one_port(env, id, numbered_members(3)); }));
  }
  sim::node& visitor = run.add("visitor", [&all = *seen](sim::env& env) { return keep_visiting(env, all); });
  const auto require_service = [&](const std::string& when) {
    const std::uint64_t wanted = seen->last_number + 40;
    run.require(run.in().run_until([&] { return seen->last_number >= wanted; }, 90s), "no service " + when);
  };
  sim::fault_plan_options faults;
  faults.lasts = 15s;
  run.chaos(faults);
  run.calm();
  require_service("after the faults");

  sim::random_stream random = run.random("losses");
  sim::node& emptied = *machines[random.below(3)];
  emptied.crash();
  emptied.storage = sim::disk();
  emptied.start();
  require_service("after an emptied disk");
  machines[random.below(3)] = &visitor;
  run.calm(machines);
  require_service("without a member");
}

}  // namespace shared_port_scenario

sim::scenario shared_port() {
  return {"shared_port", "an election that promotes followers, beside a program's rpc", &shared_port_scenario::play};
}

}  // namespace lockstep::scenarios
