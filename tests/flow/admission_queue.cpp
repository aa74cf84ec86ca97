#include "lockstep/flow/admission_queue.hpp"

#include "lockstep/async/task_group.hpp"
#include "lockstep/sim.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <optional>
#include <vector>

namespace lockstep {
namespace {

using namespace std::chrono_literals;

// One resource that serves a call at a time, behind a round trip.
class admission : public testing::Test {
 protected:
  struct tally {
    int in_time = 0, late = 0, refused = 0, refused_at_once = 0;
    duration slowest{};
    std::vector<int> order;
  };

  admission() {
    machine.start([this](sim::env& on) { return live(on); });
    world.run_for(1ms);
  }

  awaitable<void> live(sim::env& on) {
    admission_queue<sim::env> made(on);
    task_group group(on.get_executor());
    env = &on;
    queue = &made;
    calls = &group;
    co_await sleep_for(on, duration::max());
  }

  awaitable<void> call(std::uint64_t client, duration limit) {
    const int number = ++begun;
    const time_point began = env->now();
    admission_queue<sim::env>::pass pass(*queue, {1, 100}, saturating_add(began, limit));
    if (!pass.try_enter(began)) co_await pass.wait(client);
    tally& its = seen[client];
    if (!pass.is_admitted()) {
      ++its.refused;
      its.refused_at_once += env->now() - began < 10ms ? 1 : 0;
      co_return;
    }
    its.order.push_back(number);
    free_at = std::max(free_at, env->now()) + cost;
    co_await sleep_for(*env, free_at + round_trip - env->now());
    pass.finish();
    its.slowest = std::max(its.slowest, env->now() - began);
    ++(env->now() - began <= limit ? its.in_time : its.late);
  }

  awaitable<void> keep_calling(std::uint64_t client, std::int64_t count, duration pause, duration limit) {
    for (; count != 0; --count) {
      calls->spawn(call(client, limit));
      if (pause != 0s) co_await sleep_for(*env, pause);
    }
  }
  void offer(std::uint64_t client, std::int64_t count, duration pause, duration limit = duration::max()) {
    calls->spawn(keep_calling(client, count, pause, limit));
  }

  duration cost = 10ms;
  duration round_trip = 1ms;
  time_point free_at{};
  int begun = 0;
  std::map<std::uint64_t, tally> seen;
  sim::env* env = nullptr;
  admission_queue<sim::env>* queue = nullptr;
  task_group* calls = nullptr;
  sim::world world{1};
  sim::node& machine = world.add_node("server");
};

TEST_F(admission, overload_leaves_the_useful_work_near_the_capacity) {
  std::uint64_t client = 0;
  for (const auto& [each, trip, limit] : {std::tuple(10ms, 1ms, 3000ms),
                                          {10ms, 300ms, 3000ms},
                                          {10ms, 300ms, 700ms},
                                          {5ms, 1ms, 100ms},
                                          {300ms, 20ms, 5000ms}}) {
    for (const int percent : {130, 1000}) {
      cost = each;
      round_trip = trip;
      const std::int64_t possible = 1000;
      offer(++client, possible * percent / 100, cost * 100 / percent, limit);
      world.run_for(cost * possible + 20s);
      SCOPED_TRACE(client);
      EXPECT_GE(seen[client].in_time, possible * 9 / 10);
      EXPECT_LT(seen[client].late * 100, possible * percent / 100);
    }
  }
}

TEST_F(admission, lasting_overload_is_refused_on_arrival) {
  offer(1, 6000, 5ms, 2s);
  world.run_for(40s);
  EXPECT_GT(seen[1].refused_at_once, seen[1].refused * 9 / 10);
}

TEST_F(admission, calls_without_a_limit_all_enter_in_their_order) {
  offer(1, 1000, 1ms);
  offer(1, 1000, 1ms, 1s);
  offer(2, 1000, 0s);
  world.run_for(30s);
  EXPECT_GE(seen[1].in_time, 1000);
  EXPECT_EQ(seen[2].in_time, 1000);
  EXPECT_TRUE(std::is_sorted(seen[1].order.begin(), seen[1].order.end()));
}

TEST_F(admission, a_greedy_client_delays_another_by_one_window) {
  offer(1, 3000, 0s);
  offer(2, 200, 100ms, 5s);
  world.run_for(25s);
  EXPECT_EQ(seen[2].in_time, 200);
  EXPECT_LT(seen[2].slowest, 600ms);
}

TEST_F(admission, the_window_follows_a_round_trip_that_becomes_longer) {
  cost = 2ms;
  offer(1, 20'000, 0s);
  world.run_for(3s);
  round_trip = 400ms;
  world.run_for(10s);
  const int before = seen[1].in_time;
  world.run_for(20s);
  EXPECT_GE(seen[1].in_time - before, 9000);
}

TEST_F(admission, cancelled_calls_leave_nothing_behind) {
  offer(1, 100, 0s);
  world.run_for(5ms);
  ASSERT_NE(queue->waiting().calls, 0u);
  calls->cancel();
  world.run_for(1ms);
  EXPECT_EQ(queue->waiting().calls, 0u);
  EXPECT_EQ(queue->window().under_way().calls, 0u);
}

TEST_F(admission, a_bypass_releases_the_waiting_calls) {
  offer(1, 100, 0s);
  world.run_for(5ms);
  queue->set_bypassed(true);
  world.run_for(1ms);
  EXPECT_EQ(seen[1].order.size(), 100u);
}

}  // namespace
}  // namespace lockstep
