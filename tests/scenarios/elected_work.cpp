// election::member through faults, resignations and graceful stops.
#include "lockstep/election/member.hpp"

#include "scenarios.hpp"

namespace lockstep::scenarios {
namespace elected_work_scenario {

using member_type = election::basic_member<sim::env>;

struct steps {
  std::map<node_id, address> members;
  epoch_t token = 0;  // of the last one
  node_id by = 0;
  std::uint64_t count = 0;
};

awaitable<void> work(sim::env& env, member_type& self, node_id id, epoch_t token, steps& seen) {
  while (self.leads()) {
    sim::simulation::require(token > seen.token || (token == seen.token && id == seen.by), "a step has a used token");
    seen.token = token;
    seen.by = id;
    ++seen.count;
    if (env.random() % 100 == 0) self.resign();
    co_await sleep_for(env, 20ms);
  }
}

awaitable<void> stop_later(sim::env& env, task_group& running) {
  co_await sleep_for(env, std::chrono::milliseconds(env.random() % 60'000));
  running.cancel();
}

awaitable<void> take_part(sim::env& env, node_id id, steps& seen) {
  const auto self = co_await member_type::open(env, election::member_options("job", id, seen.members));
  self->while_leading([&](epoch_t token) { return work(env, *self, id, token, seen); });
  task_group running(env.get_executor());
  running.spawn(serve(env, *self, seen.members.at(id)));
  running.spawn(stop_later(env, running));
  co_await running.join_passing_cancellation();
}

void play(sim::simulation& run) {
  const auto seen = std::make_shared<steps>();
  run.keep(seen);
  draw_slow_links(run);
  seen->members = numbered_members(run.random("members").between(1, 5));
  for (node_id id = 1; id <= seen->members.size(); ++id) {
    run.add("n" + std::to_string(id), [id, &all = *seen](sim::env& env) { return take_part(env, id, all); });
  }
  sim::fault_plan_options faults;
  faults.lasts = 20s;
  run.chaos(faults);
  run.calm();
  const std::uint64_t wanted = seen->count + 100;
  run.require(run.in().run_until([&] { return seen->count >= wanted; }, 60s), "no member works");
}

}  // namespace elected_work_scenario

sim::scenario elected_work() {
  return {"elected_work", "work on one elected member, through faults, resignations and stops",
          &elected_work_scenario::play};
}

}  // namespace lockstep::scenarios
