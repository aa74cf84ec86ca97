// Members on slow links, under overload, and with full disks.
#include "lockstep/sequencer/state_member.hpp"
#include "lockstep/sim.hpp"

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>

namespace lockstep::sequencer::loads {

using namespace std::chrono_literals;

/// Three members, of which n3 leads.
struct sequencer_load : testing::Test {
  struct machine {
    const duration* cost = nullptr;
    void apply(const raft::entry&, byte_buffer&) const { sim::compute(*cost); }
    static awaitable<void> snapshot(raft::snapshot_sink&) { co_return; }
    static awaitable<void> restore(raft::snapshot_source&) { co_return; }
  };
  struct seat {
    basic_state_member<sim::env>* member = nullptr;
    task_group* jobs = nullptr;
    duration cost{};
    int applied = 0;
  };

  awaitable<void> live(sim::env& on, node_id id) {
    state_options options("load", id, {{1, {"n1", 1}}, {2, {"n2", 1}}, {3, {"n3", 1}}});
    options.directory = "/data";
    options.ordering.log.reserve_bytes = 64 << 10;
    options.ordering.scrub_pause = 0s;
    machine state{&seats[id].cost};
    const auto self = co_await basic_state_member<sim::env>::open(on, options, state);
    task_group jobs(on.get_executor());
    seats[id].member = self.get();
    seats[id].jobs = &jobs;
    jobs.spawn(serve(on, *self, options.members.at(id)));
    co_await jobs.join_passing_cancellation();
  }

  void start(std::uint64_t mbit, duration rtt) {
    in.net().options.bytes_per_second = mbit * 125'000;
    in.net().options.latency += rtt / 2;
    in.net().options.buffer_bytes = mbit > 10 ? 8 << 20 : 1 << 20;
    for (node_id id = 1; id <= 3; ++id)
      in.add_node("n" + std::to_string(id)).start([this, id](sim::env& on) { return live(on, id); });
    ASSERT_TRUE(in.run_until([this] { return is_ready(1) && is_ready(2) && is_ready(3); }, 20s));
    first_epoch = status(1).epoch;
  }
  sim::node& node(node_id id) { return *in.nodes()[id - 1]; }
  bool is_ready(node_id id) { return node(id).running() && seats[id].member && seats[id].member->not_ready().empty(); }
  node_status status(node_id id) { return seats[id].member->node().status(); }
  std::uint64_t sent(node_id from, node_id to) { return in.net().bytes_sent(node(from), node(to)); }

  awaitable<void> call(node_id at, std::size_t bytes, duration limit) {
    const std::string command(bytes, 'x');
    const raft::group_answer done = co_await seats[at].member->apply(as_bytes(command), limit);
    const bool is_refused = done.error == errc::overloaded || done.error == std::errc::no_space_on_device;
    ++(done.ok() ? seats[at].applied : is_refused ? refused : failed);
    --pending;
  }
  void submit(node_id at, int count, std::size_t bytes, duration limit = duration::max()) {
    pending += count;
    for (; count != 0; --count) seats[at].jobs->spawn(call(at, bytes, limit));
  }
  bool ends_within(duration limit) {
    return in.run_until([this] { return pending == 0; }, limit);
  }

  void expect_burst(std::uint64_t mbit, duration rtt, int count, std::size_t each) {
    ASSERT_NO_FATAL_FAILURE(start(mbit, rtt));
    const std::uint64_t bytes = each * static_cast<std::size_t>(count);
    const duration one_way = std::chrono::microseconds(bytes * 8 / mbit);
    submit(1, count, each);
    EXPECT_TRUE(ends_within(2 * one_way + 10 * rtt + 100ms));
    EXPECT_EQ(seats[1].applied, count);
    EXPECT_LE(sent(1, 3), bytes * 11 / 10);
    EXPECT_LE(sent(3, 2), bytes * 11 / 10);
    EXPECT_EQ(status(1).epoch, first_epoch);
  }

  /// Members 1 and 3 offer `rate` calls a second together, and member 2 one.
  void expect_useful_work(int capacity, int rate, std::size_t bytes, int seconds = 12, duration limit = 3s,
                          int percent = 90) {
    for (int i = 0; i != seconds * rate; ++i) {
      submit(i % 2 == 0 ? 1 : 3, 1, bytes, limit);
      if (i % rate == 0) submit(2, 1, bytes, limit);
      in.run_for(duration(1s) / rate);
    }
    const int useful = seats[1].applied + seats[2].applied + seats[3].applied;
    EXPECT_GE(useful, capacity * seconds * percent / 100);
    EXPECT_TRUE(ends_within(limit + 100ms));
    EXPECT_LE(failed, rate * seconds / 100);
    EXPECT_EQ(seats[2].applied, seconds);
    submit(1, 1, 10);
    EXPECT_TRUE(ends_within(1s));
    EXPECT_EQ(status(1).epoch, first_epoch);
  }

  std::map<node_id, seat> seats;
  epoch_t first_epoch = 0;
  int pending = 0, refused = 0, failed = 0;
  sim::world in{1};  // last, because its destructor uses the other members
};

TEST_F(sequencer_load, a_burst_crosses_a_slow_link_once) { expect_burst(2, 20ms, 128, 16'000); }
TEST_F(sequencer_load, a_long_message_crosses_a_slow_link_once) { expect_burst(1, 300ms, 1, 2 << 20); }
TEST_F(sequencer_load, a_burst_fills_a_long_link) { expect_burst(100, 300ms, 60, 256 << 10); }

TEST_F(sequencer_load, a_burst_of_small_messages_takes_few_round_trips) {
  ASSERT_NO_FATAL_FAILURE(start(1000, 300ms));
  in.run_for(1s);
  submit(1, 1500, 10);
  EXPECT_TRUE(ends_within(10 * 300ms));
  EXPECT_EQ(seats[1].applied, 1500);
}

TEST_F(sequencer_load, a_burst_gets_its_results_although_the_next_leader_remembers_few_numbers) {
  ASSERT_NO_FATAL_FAILURE(start(1000, 100ms));
  in.run_for(1s);
  submit(1, 400, 10);
  const auto unanswered = [this] { return static_cast<int>(status(2).durable) - seats[1].applied; };
  ASSERT_TRUE(in.run_until([&] { return unanswered() > static_cast<int>(sender_limits().window); }, 2s));
  node(3).crash();
  EXPECT_TRUE(ends_within(5s));
  EXPECT_EQ(seats[1].applied, 400);
  EXPECT_EQ(status(1).last, 400U);
}

awaitable<void> await_number_until_restored(sim::env& on, outcome& before, outcome& after) {
  detail::submissions<sim::env> all(
      on, [] {}, [](time_point) { return detail::traffic::none; });
  gate callers(on.get_executor());
  const submission asked{7, 1, 0, {}};
  detail::submissions<sim::env>::waiter call(all, callers, asked, on.now(), time_point::max());
  sender_table delivered;
  all.resubmit();
  all.complete({7, 1, submit_status::forgotten, 0}, delivered);
  before = call.result;
  entry in_snapshot;
  in_snapshot.sender = 7;
  in_snapshot.n = 1;
  delivered.deliver(in_snapshot, 42);
  all.on_restored(delivered);
  after = call.result;
  all.stop();
  co_await all.join();
}

TEST_F(sequencer_load, a_snapshot_answers_a_call_whose_number_the_leader_has_forgotten) {
  outcome before, after;
  in.add_node("n1").start([&](sim::env& on) { return await_number_until_restored(on, before, after); });
  in.run_for(1s);
  EXPECT_FALSE(before.status);
  EXPECT_EQ(after.index, 42U);
}

TEST_F(sequencer_load, waiting_messages_do_not_crowd_out_a_takeover) {
  ASSERT_NO_FATAL_FAILURE(start(1, 20ms));
  in.net().limit_bandwidth(node(3), node(2), 40'000);  // so the successor must fetch from member 1
  submit(1, 64, 16'000);
  in.run_for(2s);
  node(3).crash();
  EXPECT_TRUE(ends_within(16s));
  EXPECT_EQ(seats[1].applied, 64);
  EXPECT_LT(sent(1, 2), 64 * 16'000 * 11 / 10U);
}

TEST_F(sequencer_load, a_stall_of_a_long_link_during_a_transfer_causes_no_election) {
  ASSERT_NO_FATAL_FAILURE(start(1, 300ms));
  submit(3, 1, 1 << 20);
  in.run_for(3s);
  in.net().isolate(node(3));
  in.run_for(1200ms);
  in.net().rejoin(node(3));
  EXPECT_TRUE(ends_within(10s));
  EXPECT_EQ(status(1).epoch, first_epoch);
  EXPECT_LT(sent(3, 1), 1'200'000U);
}

TEST_F(sequencer_load, a_member_gets_its_share_of_a_long_link_beside_the_leader) {
  ASSERT_NO_FATAL_FAILURE(start(2, 300ms));
  expect_useful_work(15, 30, 16'000, 30);
  EXPECT_GT(3 * seats[1].applied, seats[3].applied);
}

TEST_F(sequencer_load, an_overloaded_disk_stays_useful_behind_a_long_link) {
  ASSERT_NO_FATAL_FAILURE(start(1000, 300ms));
  for (node_id id = 1; id <= 3; ++id) node(id).disk_time.bytes_per_second = 250'000;
  expect_useful_work(15, 30, 16'000, 60, 5s, 80);
}

TEST_F(sequencer_load, an_overloaded_link_stays_useful) {
  ASSERT_NO_FATAL_FAILURE(start(2, 20ms));
  expect_useful_work(15, 30, 16'000);
}

TEST_F(sequencer_load, an_overloaded_state_machine_stays_useful) {
  ASSERT_NO_FATAL_FAILURE(start(1000, 0ms));
  for (auto& [id, each] : seats) each.cost = 40ms;
  expect_useful_work(25, 250, 10);
}

TEST_F(sequencer_load, two_greedy_members_do_not_hold_up_a_third) {
  ASSERT_NO_FATAL_FAILURE(start(1, 20ms));
  submit(1, 150, 12'000);
  submit(3, 150, 12'000);
  in.run_for(5s);
  for (int calls = 1; pending > 50; ++calls) {
    submit(2, 1, 10);
    ASSERT_TRUE(in.run_until([&] { return seats[2].applied == calls; }, 2s));
    in.run_for(2s);
  }
}

TEST_F(sequencer_load, a_member_that_applies_slowly_is_not_ready_until_it_has_caught_up) {
  ASSERT_NO_FATAL_FAILURE(start(1000, 0ms));
  seats[1].cost = seats[2].cost = 50ms;
  submit(3, 150, 10);
  in.run_for(5s);
  EXPECT_EQ(seats[3].applied, 150);
  EXPECT_FALSE(is_ready(1));
  in.run_for(3s);
  EXPECT_TRUE(is_ready(1));
  EXPECT_EQ(status(1).epoch, first_epoch);
}

TEST_F(sequencer_load, a_new_leader_is_elected_and_fetches_its_order_once_over_a_long_link) {
  ASSERT_NO_FATAL_FAILURE(start(4, 370ms));
  in.net().block(node(3), node(2));
  submit(3, 2, 1 << 20);
  ASSERT_TRUE(ends_within(10s));
  node(3).crash();
  submit(1, 1, 10);
  EXPECT_TRUE(ends_within(12s));
  EXPECT_LE(sent(1, 2), (2u << 20) * 11 / 10);
}

TEST_F(sequencer_load, a_message_is_sent_again_when_its_connection_is_reset) {
  ASSERT_NO_FATAL_FAILURE(start(8, 2ms));
  submit(1, 1, 100'000);
  in.run_for(50ms);
  in.net().reset(node(1), node(3));
  EXPECT_TRUE(ends_within(700ms));
}

TEST_F(sequencer_load, members_with_full_disks_stay_and_go_on_when_there_is_space) {
  ASSERT_NO_FATAL_FAILURE(start(1000, 0ms));
  in.run_for(1s);
  submit(1, 1, 500'000);
  in.run_for(1ms);  // it has left its member
  for (node_id id = 1; id <= 3; ++id) node(id).storage.set_capacity(node(id).storage.used());
  in.run_for(15s);
  ASSERT_TRUE(is_ready(1) && is_ready(2) && is_ready(3));
  const epoch_t settled = status(1).epoch;
  submit(1, 1, 10, 2s);
  in.run_for(10s);
  EXPECT_EQ(refused, 1);
  EXPECT_EQ(status(1).epoch, settled);
  for (node_id id = 1; id <= 3; ++id) node(id).storage.set_capacity(1 << 30);
  EXPECT_TRUE(ends_within(3s));
  EXPECT_EQ(seats[1].applied, 1);
}

TEST_F(sequencer_load, a_leader_with_the_only_full_disk_makes_way_and_catches_up_later) {
  ASSERT_NO_FATAL_FAILURE(start(1000, 0ms));
  in.run_for(1s);
  node(3).storage.set_capacity(node(3).storage.used());
  submit(1, 1, 500'000);
  EXPECT_TRUE(ends_within(5s));
  in.run_for(5s);
  ASSERT_TRUE(node(3).running());
  EXPECT_FALSE(is_ready(3));
  node(3).storage.set_capacity(1 << 30);
  EXPECT_TRUE(in.run_until([this] { return is_ready(3) && status(3).delivered.index == 1; }, 5s));
}

}  // namespace lockstep::sequencer::loads
