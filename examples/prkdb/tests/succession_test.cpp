// What outlives a leader: its writes, and the meaning of its versions.

#include "prkdb/tests/sites.hpp"

namespace lockstep::prkdb {
namespace {

struct prkdb_succession : simulated_test {
  prkdb_succession() {
    as_leader_and_followers();
    for (site& each : sites) each.config.timing.follower_poll_interval = 1h;  // no poll comes to the rescue
  }
  void start_with_unsent_writes() {
    start_all();
    a.put_orders(1, 250);
    ASSERT_FALSE(b.get(1));
  }
};

awaitable<void> write_until_stopped(env& in, std::vector<std::uint64_t>& acknowledged, const bool& is_stopped) {
  const collection<order> orders(connect(in, "n1:1,n2:1"));
  while (!is_stopped) {
    const order next{acknowledged.size() + 1, "ann"};
    (void)co_await orders.put(next);
    acknowledged.push_back(next.id);
  }
}

TEST_F(prkdb_succession, a_promotion_fences_a_leader_that_answers_and_fetches_its_writes) {
  start_with_unsent_writes();
  b.promote();
  EXPECT_EQ(b.all().size(), 250u);
  isolate(a);
  a.restart();
  EXPECT_FAULT(a.put_orders(9, 9), not_leader, "n2:1");
  EXPECT_EQ(b.status().counted.split_brains, 0u);
}

TEST_F(prkdb_succession, a_client_that_writes_throughout_a_promotion_loses_nothing_and_sees_no_error) {
  a.config.min_followers = 1;
  a.config.mode = b.config.mode = delivery::push;
  start_all();
  std::vector<std::uint64_t> acknowledged;
  bool is_stopped = false;
  const site::ending writing = c.begin(write_until_stopped(c.live().in, acknowledged, is_stopped));
  ASSERT_TRUE(comes_true([&] { return acknowledged.size() > 20; }));
  b.promote();
  const std::size_t before = acknowledged.size();
  ASSERT_TRUE(comes_true([&] { return acknowledged.size() > before + 20; }, 5s));
  is_stopped = true;
  ASSERT_TRUE(comes_true([&] { return writing->has_value(); }));
  EXPECT_FALSE(**writing);
  EXPECT_EQ(b.all().size(), acknowledged.size());
}

TEST_F(prkdb_succession, a_leader_that_stops_lets_its_followers_finish) {
  start_with_unsent_writes();
  a.begin(a.live().manager.close());
  ASSERT_TRUE(comes_true([&] { return !a.is_up(); }, 3s));
  EXPECT_EQ(b.all().size(), 250u);
  EXPECT_EQ(c.all().size(), 250u);
}

TEST_F(prkdb_succession, a_promotion_waits_for_a_leader_that_is_stopping) {
  start_with_unsent_writes();
  a.begin(a.live().manager.close());
  world.run_for(10ms);
  b.promote();
  EXPECT_EQ(b.all().size(), 250u);
}

TEST_F(prkdb_succession, a_frozen_follower_delays_a_stop_only_for_seconds) {
  start_with_unsent_writes();
  c.machine->pause();
  a.begin(a.live().manager.close());
  EXPECT_TRUE(comes_true([&] { return !a.is_up(); }, 15s));
}

TEST_F(prkdb_succession, a_follower_that_cannot_fetch_is_promoted_only_by_force) {
  start_with_unsent_writes();
  a.config.access.add_tokens("replicate secret");
  a.restart();
  EXPECT_FAULT(b.promote(), unauthorized, "writes would be lost");
  EXPECT_TRUE(a.leads());
  b.finish(b.live().manager.force_promotion());
  EXPECT_TRUE(b.leads());
}

TEST_F(prkdb_succession, a_follower_that_began_empty_still_has_its_copy_after_it_has_led_and_was_fenced) {
  start_all();
  a.put_orders(1, 1);
  b.promote();
  isolate(b);
  a.promote();
  rejoin(b);
  ASSERT_TRUE(comes_true([&] { return !b.leads(); }));
  EXPECT_TRUE(b.get(1));
}

TEST_F(prkdb_succession, a_follower_finds_a_successor_that_its_flags_do_not_name_and_succeeds_it_in_turn) {
  start_with_unsent_writes();
  b.promote();
  b.put_orders(251, 260);
  c.promote();
  EXPECT_EQ(c.all().size(), 260u);
  EXPECT_EQ(c.status().epoch, 3u);
}

TEST_F(prkdb_succession, a_version_that_a_lost_leader_gave_out_matches_no_later_write) {
  start_all();
  a.put_orders(1, 5);
  a.put({9, "ann"});
  const if_version seen(a.finish(a.orders().get_versioned(9)).version);
  a.machine->crash();
  b.promote();
  for (int i = 0; i < 10; ++i) {
    b.put({9, "bob"});
    EXPECT_FAULT(b.finish(b.orders().put({9, "ann"}, seen)), version_mismatch, "exists");
  }
  const index_t now = b.finish(b.orders().get_versioned(9)).version;
  b.config.leader_address.reset();
  b.restart();
  EXPECT_NO_THROW(b.finish(b.orders().put({9, "eve"}, if_version(now))));
}

TEST_F(prkdb_succession, leader_and_follower_refuse_a_token_that_cannot_come) {
  b.config.timing.follower_poll_interval = 1s;
  start_all();
  write_token ahead = a.put_orders(1, 1);
  ahead.positions[0].index += 20;
  const duration begun = world.elapsed();
  EXPECT_FAULT(a.finish(a.orders().watch(ahead).next()), other_history, "by a restore");
  EXPECT_FAULT(b.get(1, after(ahead, 1h)), other_history, "by a restore");
  EXPECT_LT(world.elapsed() - begun, 3s);
  ++ahead.positions[0].epoch;
  EXPECT_FAULT(b.get(1, after(ahead, 1s)), other_history, "by a restore");
}

struct prkdb_cluster_versions : simulated_test {};

TEST_F(prkdb_cluster_versions, jump_only_when_all_members_have_restarted) {
  as_cluster();
  start_all();
  const auto next_version = [&] {
    const collection<order> orders(connect(a.live().in, "n1:1,n2:1,n3:1"));
    a.finish(orders.put({1, "ann"}));
    return a.finish(orders.get_versioned(1, latest())).version;
  };
  for (site& each : sites) {
    EXPECT_LT(next_version(), 100u);
    each.machine->crash();
    world.run_for(5s);
    each.start();
    world.run_for(5s);
  }
  for (site& each : sites) each.machine->crash();
  start_all();
  EXPECT_GT(next_version(), 1'000'000u);
  write_token ahead = a.finish(a.orders().current_token());
  ahead.positions[0].index += 20;
  for (site& each : sites) EXPECT_FAULT(each.get(1, after(ahead, 1h)), other_history, "by a restore");
}

}  // namespace
}  // namespace lockstep::prkdb
