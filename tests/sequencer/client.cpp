#include "lockstep/sequencer/client.hpp"

#include "lockstep/sequencer/gateway.hpp"

#include "sim_trio.hpp"

#include LOCKSTEP_ASIO(asio/experimental/awaitable_operators.hpp)

namespace lockstep::sequencer::client_tests {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;
using client_type = basic_client<sim::env>;

struct settings {
  bool needs_majority = true;
  std::map<node_id, basic_member<sim::env>*> running;
  std::vector<index_t> numbers;  // in the order of the calls; 0: not ordered
  int unknown = 0;
};

struct sequencer_client : lockstep::test::sim_trio<settings> {
  awaitable<void> take_part(sim::env& env, node_id id) {
    member_options options("orders", id, members);
    options.majority_gate = options.quorum_acks = needs_majority;
    options.ordering.log.max_payload_bytes = 1 << 20;
    options.on_event = note_events();
    const auto self = co_await basic_member<sim::env>::open(env, options);
    running[id] = self.get();
    basic_gateway clients(*self);
    co_await serve(env, members.at(id), *self, clients);
  }
  void start() {
    start_members([this](sim::env& env, node_id id) { return take_part(env, id); });
    world.run_for(3s);
  }
  client_options through(const std::vector<node_id>& ids) {
    client_options options("orders", {});
    for (const node_id id : ids) options.members[id] = members.at(id);
    options.on_event = note_events();
    return options;
  }
  awaitable<void> send(client_type& client, std::size_t bytes, duration limit = duration::max()) {
    const std::size_t call = numbers.size();
    numbers.push_back(0);
    const std::string text(bytes, 'x');
    const outcome done = co_await client.say(as_bytes(text), limit);
    numbers[call] = done.index;
    if (!done.status) ++unknown;
  }
  std::string offer(int count, std::size_t bytes, duration pause, duration limit) {
    return as_user([&](sim::env& env) -> awaitable<void> {
      client_type client(env, through({1}));
      task_group calls(env.get_executor());
      for (int call = 0; call != count; ++call) {
        calls.spawn(send(client, bytes, limit));
        co_await sleep_for(env, pause);
      }
      co_await calls.join();
    });
  }
};

TEST_F(sequencer_client, a_burst_crosses_a_slow_link_once_and_keeps_its_order) {
  start();
  world.net().limit_bandwidth(machine(user), machine(1), 125'000);
  EXPECT_EQ(offer(200, 10'000, 0s, duration::max()), "");
  for (index_t number = 1; number <= 200; ++number) ASSERT_EQ(numbers.at(number - 1), number);
  EXPECT_LT(world.net().bytes_sent(machine(user), machine(1)), 2'200'000U);
  EXPECT_LT(world.elapsed(), 3s + 18s);
}

TEST_F(sequencer_client, overload_is_refused_before_it_is_sent) {
  start();
  world.net().limit_bandwidth(machine(user), machine(1), 125'000);
  EXPECT_EQ(offer(1000, 10'000, 20ms, 3s), "");
  EXPECT_GT(running[1]->node().delivered().index, 230U);
  EXPECT_EQ(std::ranges::count(numbers, 0U), 1000 - static_cast<int>(running[1]->node().delivered().index));
  EXPECT_EQ(unknown, 0);
}

TEST_F(sequencer_client, without_a_leader_a_message_is_not_ordered_and_an_event_says_why) {
  start();
  EXPECT_THAT(events, HasSubstr("node 3 leads in epoch 1"));
  isolate(1);
  world.run_for(3s);
  EXPECT_EQ(offer(1, 1, 0s, 2s), "");
  EXPECT_EQ(numbers.at(0), 0U);
  EXPECT_EQ(unknown, 0);
  EXPECT_THAT(events, HasSubstr("n1:1: no leader"));
  EXPECT_THAT(running[1]->metrics_text(), HasSubstr(R"(lockstep_ready{cluster="orders",node="1"} 0)"));
}

TEST_F(sequencer_client, a_message_that_is_too_large_holds_up_no_other) {
  start();
  const auto program = [&](sim::env& env) -> awaitable<void> {
    client_type client(env, through({1, 2, 3}));
    for (const std::size_t bytes : {1U << 20, 17U << 20}) {
      first_failure failure;
      co_await failure.of(send(client, bytes));
      EXPECT_TRUE(failure.rethrow_unless(errc::record_too_large));
      co_await send(client, 0);
    }
  };
  EXPECT_EQ(as_user(program), "");
  EXPECT_THAT(numbers, testing::ElementsAre(0, 1, 0, 2));
}

TEST_F(sequencer_client, destroying_it_ends_its_calls) {
  const auto program = [&](sim::env& env) -> awaitable<void> {
    std::optional<client_type> client(std::in_place, env, through({1}));
    task_group calls(env.get_executor());
    for (int call = 0; call != 100; ++call) calls.spawn(send(*client, 1));
    co_await sleep_for(env, 1s);
    client.reset();
    co_await calls.join();
  };
  EXPECT_EQ(as_user(program), "");
  EXPECT_EQ(unknown, 0);
}

TEST_F(sequencer_client, a_subscription_loses_nothing_to_timeouts) {
#ifdef LOCKSTEP_DETAIL_ASIO_LOSES_CANCELLED_SPAWNS
  GTEST_SKIP() << "this Asio's || throws if a branch is cancelled before it begins; see docs/building.md";
#endif
  using asio::experimental::awaitable_operators::operator||;
  start();
  EXPECT_EQ(offer(100, 10'000, 0s, duration::max()), "");
  world.net().limit_bandwidth(machine(2), machine(user), 1'000'000);
  const auto program = [&](sim::env& env) -> awaitable<void> {
    auto feed = client_type(env, through({2})).subscribe(7);
    for (index_t wanted = 7; wanted <= 100;) {
      const auto got = co_await (feed.next() || sleep_for(env, 333us));
      if (got.index() != 0) continue;
      EXPECT_EQ(std::get<0>(got).at.index, wanted++);
    }
  };
  EXPECT_EQ(as_user(program), "");
}

TEST_F(sequencer_client, a_subscription_learns_that_its_message_has_left_the_order) {
  needs_majority = false;
  start();
  isolate(3);
  world.run_for(5s);
  EXPECT_EQ(offer(3, 1, 0s, duration::max()), "");
  const auto program = [&](sim::env& env) -> awaitable<void> {
    client_type client(env, through({3}));
    auto feed = client.subscribe(1);
    co_await send(client, 2);
    (void)co_await feed.next();
    for (const node_id other : {1U, 2U}) {
      world.net().unblock(machine(3), machine(other));
      world.net().unblock(machine(other), machine(3));
    }
    (void)co_await feed.next();
  };
  EXPECT_THAT(as_user(program), HasSubstr("message 1 has left the order"));
}

}  // namespace
}  // namespace lockstep::sequencer::client_tests
