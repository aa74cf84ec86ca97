// A leader `a` with the followers `b` and `c`: polls, retries, lag and retention.

#include "prkdb/tests/sites.hpp"

namespace lockstep::prkdb {
namespace {

struct prkdb_following : simulated_test {
  prkdb_following() { as_leader_and_followers(); }

  /// Whole seconds between the next errors of `b`.
  std::vector<int> retry_waits(std::size_t count) {
    std::vector<int> waits;
    std::optional<duration> last;
    while (waits.size() < count) {
      const std::uint64_t errors = b.status().state.error_count;
      if (!world.run_until([&] { return b.status().state.error_count > errors; }, 2min)) break;
      if (last) waits.push_back(static_cast<int>((world.elapsed() - *last) / 1s));
      last = world.elapsed();
    }
    return waits;
  }
};

TEST_F(prkdb_following, a_follower_polls_each_second_and_its_lag_stays_small_while_idle_whatever_the_calendars_say) {
  a.machine->clock.wall_offset = 5h;
  start_all();
  a.put_orders(1, 1);
  const std::uint64_t syncs = b.status().counted.sync_seconds.count;
  for (int i = 0; i < 600; ++i) {
    b.machine->clock.wall_offset = i % 7 * -1h;
    world.run_for(100ms);
    ASSERT_GE(b.status().health.lag_seconds, 0);
    ASSERT_LT(b.status().health.lag_seconds, 1.1);
  }
  EXPECT_NEAR(static_cast<double>(b.status().counted.sync_seconds.count - syncs), 61, 2);
}

TEST_F(prkdb_following, health_reports_a_clock_that_differs_from_the_leaders) {
  b.machine->clock.wall_offset = -1h;
  c.machine->clock.wall_offset = 2s;
  start_all();
  world.run_for(2s);
  EXPECT_EQ(b.status().health.warning, "this node's clock is 1h behind that of the leader");
  EXPECT_EQ(c.status().health.warning, std::nullopt);
  EXPECT_NEAR(c.status().clock_skew_seconds.value(), 2, 0.1);
  b.machine->clock.wall_offset = 0s;
  EXPECT_TRUE(comes_true([&] { return !b.status().health.warning; }, 10s));
}

TEST_F(prkdb_following, lag_grows_while_the_leader_is_frozen_and_health_says_why) {
  start_all();
  a.machine->pause();
  world.run_for(3s);
  EXPECT_TRUE(b.status().state.connected);
  world.run_for(4s);
  EXPECT_FALSE(b.status().state.connected) << "after the request timeout";
  world.run_for(23s);
  EXPECT_NEAR(b.status().health.lag_seconds, 30.5, 0.6);
  EXPECT_THAT(b.status().health.error, Optional(HasSubstr("connection_error: leader n1:1")));
  EXPECT_FAULT(b.get(1, max_staleness(10s)), unavailable, "lags by 30");
  a.machine->resume();
  ASSERT_TRUE(comes_true([&] { return b.is_healthy(); }));
  EXPECT_EQ(b.status().state.last_error, std::nullopt);
}

TEST_F(prkdb_following, retries_wait_2_4_8_16_32_and_then_60_seconds_and_2_again_after_a_sync) {
  start_all();
  a.machine->crash();
  std::vector<int> expected{2, 4, 8, 16, 32};
  expected.resize(70, 60);
  EXPECT_EQ(retry_waits(70), expected);
  a.start();
  ASSERT_TRUE(comes_true([&] { return b.is_healthy(); }));
  a.machine->crash();
  EXPECT_EQ(retry_waits(2), (std::vector{2, 4}));
}

awaitable<void> accept_and_close(env& in) {
  std::error_code ec;
  auto acceptor = in.listen(address("n1:1"), ec);
  for (;;) (void)co_await acceptor.accept();
}

TEST_F(prkdb_following, a_connection_alone_does_not_reset_the_backoff) {
  a.machine->start(accept_and_close);
  b.start();
  EXPECT_EQ(retry_waits(6), (std::vector{2, 4, 8, 16, 32, 60}));
}

TEST_F(prkdb_following, push_and_long_poll_bring_a_change_at_once) {
  b.config.mode = delivery::push;
  c.config.mode = delivery::long_poll;
  start_all();
  for (std::uint64_t id = 1; id <= 5; ++id) {
    world.run_for(1300ms);
    const write_token written = a.put_orders(id, id);
    EXPECT_TRUE(b.get(id, after(written, 20ms)));
    EXPECT_TRUE(c.get(id, after(written, 20ms)));
  }
}

TEST_F(prkdb_following, each_change_is_applied_once_however_often_the_follower_polls_or_restarts) {
  start_all();
  const write_token last = a.put_orders(1, 10);
  world.run_for(10s);
  EXPECT_EQ(b.status().applied.at("order"), 10u);
  b.restart();
  world.run_for(10s);
  EXPECT_EQ(b.status().applied.at("order"), 0u);
  EXPECT_EQ(b.status().state.changes_applied, 10u);
  EXPECT_EQ(b.status().state.last_change_id, last.text());
  EXPECT_EQ(b.finish(b.live().db.untyped()->changes({"order"})).items.size(), 10u);
}

awaitable<void> put_every_32nd(collection<order> orders, std::uint64_t first) {
  for (order next{first, "ann"}; next.id <= 3000; next.id += 32) (void)co_await orders.put(next);
}

TEST_F(prkdb_following, polls_of_at_most_100_changes_miss_nothing_of_32_writers) {
  start_all();
  for (std::uint64_t i = 1; i <= 32; ++i) a.begin(put_every_32nd(a.orders(), i));
  ASSERT_TRUE(comes_true([&] { return b.status().state.changes_applied == 3000; }, 5s));
  EXPECT_EQ(a.all(), b.all());
  const histogram batches = b.status().counted.batch_size;
  EXPECT_EQ(batches.at_most[4], batches.count) << "up to 100";
  EXPECT_LT(batches.at_most[3], batches.count) << "up to 50";
}

TEST_F(prkdb_following, a_follower_with_a_full_disk_reports_it_and_skips_nothing) {
  retain(512 << 10);
  start_all();
  b.machine->storage.set_capacity(b.machine->storage.used());
  a.put_orders(1, 1000);
  ASSERT_TRUE(comes_true([&] { return !b.is_healthy(); }));
  EXPECT_THAT(b.status().health.error, Optional(AllOf(HasSubstr("apply_failed"), HasSubstr("space"))));
  EXPECT_LT(b.all().size(), 1000u);
  b.machine->storage.set_capacity(UINT64_MAX);
  EXPECT_TRUE(become_equal(a, b));
  EXPECT_EQ(b.status().applied.at("order"), 1000u);
}

TEST_F(prkdb_following, a_leader_with_a_full_disk_refuses_writes_until_there_is_room) {
  retain(512 << 10);
  start_all();
  a.machine->storage.set_capacity(a.machine->storage.used());
  EXPECT_FAULT(a.put_orders(1, 1000), unavailable, "space");
  EXPECT_FALSE(a.is_healthy());
  a.machine->storage.set_capacity(UINT64_MAX);
  a.put_orders(2000, 2000);
  EXPECT_TRUE(become_equal(a, b));
}

TEST_F(prkdb_following, a_follower_that_never_came_holds_no_log_back_and_takes_a_snapshot) {
  retain(64 << 10);
  a.start();
  for (std::uint64_t i = 0; i < 600; ++i) a.put({i % 10, std::string(1000, 'x'), i});
  EXPECT_LT(a.machine->storage.used(), 160u << 10);
  EXPECT_EQ(a.status().health.outbox_drift, 600u);
  EXPECT_TRUE(a.is_healthy());
  b.start();
  EXPECT_TRUE(become_equal(a, b));
  EXPECT_EQ(b.status().counted.snapshots_received, 1u);
  EXPECT_EQ(a.status().followers.at("n2").pending, 0u);
}

TEST_F(prkdb_following, a_slow_follower_takes_one_snapshot_although_the_retention_passes_it_meanwhile) {
  retain(32 << 10);
  a.start();
  for (int i = 0; i < 20; ++i) a.put_orders(1, 30);
  b.start();
  b.machine->disk_time.stalled_until = world.elapsed() + 8s;
  for (int i = 0; i < 20; ++i) a.put_orders(1, 30);
  ASSERT_EQ(b.status().counted.snapshots_received, 0u);
  a.put({99, std::string(4'000'000, 'x')});
  ASSERT_TRUE(comes_true([&] { return b.is_healthy(); }));
  EXPECT_EQ(b.get(99).value().customer.size(), 4'000'000u);
  EXPECT_EQ(b.status().counted.snapshots_received, 1u);
}

TEST_F(prkdb_following, a_follower_is_not_healthy_before_it_has_caught_up) {
  a.start();
  a.put_orders(1, 500);
  b.start();
  std::set<std::string> reasons;
  ASSERT_TRUE(
      world.run_until([&] { return reasons.insert(b.status().health.error.value_or("")).first->empty(); }, 1min));
  EXPECT_EQ(b.status().state.changes_applied, 500u);
  EXPECT_THAT(reasons, Contains(HasSubstr("behind by 500 changes")));
}

TEST_F(prkdb_following, a_new_follower_answers_no_read_from_a_part_of_its_first_copy) {
  a.start();
  a.put_orders(1, 500);
  b.start();
  ASSERT_TRUE(world.run_until([&] { return b.status().state.changes_applied != 0; }, 1min));
  isolate(b);
  EXPECT_FAULT(b.get(500), unavailable, "has no copy");
  rejoin(b);
  ASSERT_TRUE(comes_true([&] { return b.is_healthy(); }));
  EXPECT_TRUE(b.get(500));
}

TEST_F(prkdb_following, a_read_with_a_token_sees_the_write_or_times_out) {
  start_all();
  isolate(b);
  const write_token written = a.put_orders(1, 1);
  EXPECT_FALSE(b.get(1));
  EXPECT_FAULT(b.get(1, after(written, 1s)), unavailable, "has not reached");
  rejoin(b);
  EXPECT_TRUE(b.get(1, after(written, 1min)));
}

TEST_F(prkdb_following, a_follower_refuses_a_write_and_names_the_leader) {
  start_all();
  EXPECT_FAULT(b.put_orders(1, 1), not_leader, "the leader is at n1:1");
  EXPECT_TRUE(b.get(2, after(a.put_orders(2, 2))));
  EXPECT_EQ(b.all().size(), 1u);
}

TEST_F(prkdb_following, a_write_can_wait_for_followers) {
  a.config.min_followers = 2;
  start_all();
  const write_token written = a.put_orders(1, 1);
  EXPECT_TRUE(b.get(1, after(written, 10ms)) && c.get(1, after(written, 10ms)));
  isolate(c);
  EXPECT_FAULT(a.put_orders(2, 2), outcome_unknown, "too few followers");
  EXPECT_FALSE(a.get(2) || b.get(2)) << "it may still vanish";
  world.run_for(5s);
  EXPECT_FAULT(a.put_orders(3, 3), unavailable, "needs 2 followers");
  EXPECT_FALSE(a.get(3));
}

TEST_F(prkdb_following, a_follower_keeps_its_data_when_the_leader_comes_back_empty) {
  start_all();
  ASSERT_TRUE(b.get(5, after(a.put_orders(1, 5))));
  a.kept = in_memory();
  a.restart();
  world.run_for(10s);
  EXPECT_FALSE(a.leads() || b.is_healthy());
  EXPECT_EQ(b.all().size(), 5u);
}

struct prkdb_full_disks : simulated_test {
  order next_order() {
    order next{++count, std::string(16'000, 'a')};
    for (char& each : next.customer) each = static_cast<char>('A' + a.live().in.random() % 26);
    return next;
  }
  site& start_cluster() {
    as_cluster();
    retain(2 << 20);
    start_all();
    return leader();
  }
  static void shrink(const site& of) { of.machine->storage.set_capacity(of.machine->storage.used() + 700'000); }
  collection<order> at_any_node() { return collection<order>(connect(a.live().in, "n1:1,n2:1,n3:1")); }

  std::uint64_t count = 0;
};

TEST_F(prkdb_full_disks, of_a_cluster_are_named_to_clients_at_once_and_in_the_health) {
  const site& leader = start_cluster();
  for (const site& each : sites) shrink(each);
  world.run_for(2s);
  const collection<order> orders = at_any_node();
  const auto add = [&] { a.finish(orders.put(next_order())); };
  while (!failure_of(add).first) continue;
  const duration began = world.elapsed();
  EXPECT_FAULT(add(), unavailable, "No space left");
  EXPECT_LT(world.elapsed() - began, 1s);
  EXPECT_TRUE(leader.is_healthy());
  EXPECT_THAT(leader.status().health.warning, Optional(HasSubstr("No space left")));
}

TEST_F(prkdb_full_disks, a_leader_that_makes_way_reports_no_split_brain) {
  const site& leader = start_cluster();
  shrink(leader);
  world.run_for(2s);
  const collection<order> orders = at_any_node();
  while (leader.leads()) a.finish(orders.put(next_order()));
  EXPECT_EQ(leader.status().counted.split_brains, 0U);
}

TEST_F(prkdb_full_disks, serve_reads_and_come_back_once_records_are_removed) {
  as_leader_and_followers();
  retain(2 << 20);
  b.config.mode = delivery::push;
  for (site& each : sites) each.machine->storage.set_capacity(700'000);
  start_all();
  const auto add = [&] { a.put(next_order()); };
  while (!failure_of(add).first) continue;
  EXPECT_FAULT(add(), unavailable, "No space left");
  EXPECT_TRUE(a.get(1, latest()));
  for (std::uint64_t id = 1; id <= count; ++id) a.write("order", std::to_string(id), std::nullopt);
  world.run_for(15s);
  for (int i = 0; i < 10; ++i) add();
  EXPECT_TRUE(become_equal(a, b) && become_equal(a, c));
}

}  // namespace
}  // namespace lockstep::prkdb
