#include "lockstep/flow/time_slice.hpp"

#include "lockstep/async/task_group.hpp"
#include "lockstep/sim.hpp"

#include <gtest/gtest.h>

namespace lockstep {
namespace {

using namespace std::chrono_literals;

awaitable<void> measure_pauses(sim::env& env, duration& longest) {
  for (;;) {
    const time_point before = env.now();
    co_await sleep_for(env, 1ms);
    longest = std::max(longest, env.now() - before);
  }
}

awaitable<void> compute_for_a_second(sim::env& env, bool yields, duration& longest_pause) {
  task_group other(env.get_executor());
  other.spawn(measure_pauses(env, longest_pause));
  co_await sleep_for(env, 2ms);
  time_slice slice(env);
  for (int i = 0; i < 1000; ++i) {
    sim::compute(1ms);
    if (yields && slice.is_over()) co_await slice.yield();
  }
  co_await sleep_for(env, 2ms);
}

duration longest_pause_beside_work(bool yields) {
  duration longest{};
  sim::world world(1);
  sim::node& machine = world.add_node("worker");
  machine.start([&](sim::env& on) { return compute_for_a_second(on, yields, longest); });
  EXPECT_TRUE(world.run_until([&] { return !machine.running(); }, 1030ms));
  EXPECT_GE(world.elapsed(), 1s);
  return longest;
}

TEST(time_slices, simulated_work_blocks_its_node) { EXPECT_GE(longest_pause_beside_work(false), 1s); }
TEST(time_slices, sliced_work_delays_a_timer_by_one_slice) { EXPECT_LE(longest_pause_beside_work(true), 6ms); }

}  // namespace
}  // namespace lockstep
