// The roles and the members that nodes remember, and changes that a successor has missed.

#include "kit/logging.hpp"
#include "prkdb/tests/sites.hpp"

#include <spdlog/sinks/ringbuffer_sink.h>

namespace lockstep::prkdb {
namespace {

struct prkdb_roles : simulated_test {
  prkdb_roles() {
    b.config.leader_address = c.config.leader_address = "n1:1";
    for (site& each : sites) each.config.timing.backoff_max = 2s;
  }
  void start_with_one_order() {
    start_all();
    world.run_for(3s);
    a.put_orders(1, 1);
    ASSERT_TRUE(become_equal(a, b) && become_equal(a, c));
  }
  static void start_empty(site& it) {
    it.machine->crash();
    it.machine->storage = sim::disk();
    it.start();
  }
};

TEST_F(prkdb_roles, after_a_promotion_each_node_restarts_with_its_old_configuration) {
  start_with_one_order();
  b.promote();
  EXPECT_TRUE(a.get(2, after(b.put_orders(2, 2))));
  for (site& each : sites) each.machine->crash();
  start_all();
  const write_token written = b.put_orders(3, 3);
  EXPECT_TRUE(a.get(3, after(written)) && c.get(3, after(written)));
  EXPECT_FAULT(a.put_orders(4, 4), not_leader, "n2:1");
}

TEST_F(prkdb_roles, min_followers_outlives_a_promotion_and_a_restart_until_it_is_lowered) {
  a.config.min_followers = 1;
  start_with_one_order();
  b.promote();
  b.put_orders(2, 2);
  a.machine->crash();
  c.machine->crash();
  b.restart();
  EXPECT_FAULT(b.put_orders(3, 3), unavailable, "needs 1 followers");
  EXPECT_FALSE(b.is_healthy());
  b.config.lowers_min_followers = true;
  b.restart();
  EXPECT_NO_THROW(b.put_orders(3, 3));
}

TEST_F(prkdb_roles, a_lagging_follower_needs_the_other_one_and_fetches_its_writes) {
  a.config.min_followers = 1;
  start_with_one_order();
  c.machine->crash();
  a.put_orders(2, 5);
  a.machine->crash();
  b.machine->crash();
  c.config.self_node.address = "n3:2";
  c.start();
  EXPECT_FAULT(c.promote(), unavailable, "needs 2 members");
  b.start();
  c.promote();
  EXPECT_EQ(c.all().size(), 5u);
}

TEST_F(prkdb_roles, a_former_leader_with_an_empty_disk_and_a_new_follower_both_find_the_successor) {
  a.config.followers = {b.config.self_node};
  start_with_one_order();
  b.promote();
  for (site* const each : {&a, &c}) {
    start_empty(*each);
    EXPECT_TRUE(each->get(2, after(b.put_orders(2, 2), 20s)));
  }
}

TEST_F(prkdb_roles, an_emptied_former_leader_learns_of_the_successor_from_a_distant_follower) {
  a.config.followers = {c.config.self_node};
  start_with_one_order();
  b.promote();
  ASSERT_TRUE(c.get(2, after(b.put_orders(2, 2))));
  world.net().delay(*a.machine, *c.machine, 600ms);
  start_empty(a);
  EXPECT_FALSE(a.leads());
  EXPECT_TRUE(become_equal(a, b));
}

TEST_F(prkdb_roles, an_emptied_leader_founds_nothing_beside_its_followers_and_follows_the_one_that_is_promoted) {
  a.config.followers = {b.config.self_node};
  start_with_one_order();
  start_empty(a);
  EXPECT_FAULT(a.put_orders(2, 2), not_leader, "");
  EXPECT_FALSE(a.is_healthy());
  b.machine->crash();
  a.restart();
  EXPECT_FALSE(a.leads());
  b.start();
  c.promote();
  EXPECT_TRUE(a.get(1, after(c.put_orders(2, 2), 20s)));
}

TEST_F(prkdb_roles, an_emptied_former_leader_that_knows_no_node_stops_when_the_successor_calls) {
  start_with_one_order();
  b.promote();
  ASSERT_TRUE(a.get(2, after(b.put_orders(2, 2))) && c.get(2, after(b.put_orders(2, 2))));
  start_empty(a);
  EXPECT_TRUE(comes_true([&] { return a.status().counted.split_brains == 1 && !a.leads(); }));
  EXPECT_FAULT(a.put_orders(3, 3), not_leader, "n2:1");
  EXPECT_TRUE(c.get(1, after(b.put_orders(3, 3))));
}

TEST_F(prkdb_roles, a_second_database_stops_when_a_follower_of_the_first_calls_and_goes_on_only_by_a_promotion) {
  start_with_one_order();
  isolate(a);
  start_empty(a);
  a.put_orders(7, 7);
  rejoin(a);
  ASSERT_TRUE(comes_true([&] { return !a.leads(); }));
  a.restart();
  EXPECT_FALSE(a.leads());
  a.promote();
  world.run_for(10s);
  a.put_orders(8, 8);
  EXPECT_EQ(a.all().size(), 2u);
  EXPECT_TRUE(b.get(1));
}

TEST_F(prkdb_roles, a_forgotten_follower_does_not_stop_a_group_that_has_begun_anew) {
  start_with_one_order();
  b.machine->crash();
  c.machine->crash();
  start_empty(a);
  start_empty(c);
  ASSERT_TRUE(c.get(7, after(a.put_orders(7, 7), 20s)));
  b.start();
  world.run_for(10s);
  EXPECT_THAT(b.status().health.error, Optional(HasSubstr("has another database")));
  EXPECT_NO_THROW(a.put_orders(8, 8));
}

TEST_F(prkdb_roles, an_emptied_follower_that_is_started_to_lead_stops_and_its_former_leader_goes_on) {
  start_with_one_order();
  isolate(b);
  b.config.leader_address.reset();
  b.config.followers = {a.config.self_node};
  start_empty(b);
  ASSERT_TRUE(b.leads());
  rejoin(b);
  EXPECT_TRUE(comes_true([&] { return !b.leads(); }));
  EXPECT_TRUE(c.get(2, after(a.put_orders(2, 2))));
}

TEST_F(prkdb_roles, a_follower_remembers_the_leader_to_which_it_was_sent_on) {
  a.config.min_followers = 1;
  a.start();
  b.start();
  ASSERT_TRUE(become_equal(a, b));
  b.promote();
  ASSERT_TRUE(become_equal(a, b));
  c.start();
  ASSERT_TRUE(become_equal(b, c));
  world.run_for(3s);
  a.machine->crash();
  c.restart();
  ASSERT_TRUE(become_equal(b, c));
  EXPECT_NO_THROW(b.put_orders(1, 1));
}

awaitable<void> use_up_descriptors(env& in) {
  std::vector<env::stream> held;
  for (const address other("n3", 1); in.descriptors_left(1);) {
    env::stream next = co_await in.connect(other, 1s);
    held.push_back(std::move(next));
  }
  co_await sleep_for(in, 1h);
}

struct prkdb_deaf_leader : prkdb_roles, ::testing::WithParamInterface<delivery> {
  void start_and_take_no_more_connections() {
    b.config.mode = GetParam();
    a.machine->descriptor_limit = 100;
    start_with_one_order();
    a.begin(use_up_descriptors(a.live().in));
    world.run_for(1s);
  }
};

TEST_P(prkdb_deaf_leader, is_replaced_only_by_force_while_it_sends) {
  start_and_take_no_more_connections();
  EXPECT_FAULT(b.promote(), unavailable, "still sends");
  EXPECT_TRUE(b.get(2, after(a.put_orders(2, 2))));
  b.finish(b.live().manager.force_promotion());
  EXPECT_TRUE(b.leads());
}

TEST_P(prkdb_deaf_leader, is_replaced_if_its_writes_need_a_follower) {
  a.config.min_followers = 1;
  start_and_take_no_more_connections();
  a.put_orders(2, 2);
  b.promote();
  EXPECT_TRUE(b.get(2));
  EXPECT_THROW(a.put_orders(3, 3), error);
}

INSTANTIATE_TEST_SUITE_P(modes, prkdb_deaf_leader, ::testing::Values(delivery::pull, delivery::push));

TEST_F(prkdb_roles, a_successor_learns_that_min_followers_has_risen_while_it_was_down) {
  start_with_one_order();
  c.machine->crash();
  a.config.min_followers = 1;
  a.restart();
  ASSERT_TRUE(become_equal(a, b));
  a.put_orders(2, 2);
  a.machine->crash();
  c.start();
  c.promote();
  b.machine->crash();
  ASSERT_TRUE(comes_true([&] { return !c.is_healthy(); }));
  EXPECT_FAULT(c.put_orders(3, 3), unavailable, "needs 1 followers");
}

// The follower b is down while the group changes, and lacks four acknowledged writes.
struct prkdb_missed_change : prkdb_roles {
  const std::shared_ptr<spdlog::logger> leaders_log = examples::component_logger("n1");
  const std::shared_ptr<spdlog::sinks::ringbuffer_sink_mt> lines =
      std::make_shared<spdlog::sinks::ringbuffer_sink_mt>(1000);

  prkdb_missed_change() {
    leaders_log->sinks().push_back(lines);
    leaders_log->set_level(spdlog::level::warn);
  }
  void TearDown() override { leaders_log->sinks().pop_back(); }
  void expect_one_warning() {
    world.run_for(10s);
    EXPECT_THAT(lines->last_formatted(), ::testing::Contains(HasSubstr("has missed a new")).Times(1));
    EXPECT_THAT(lines->last_formatted(), ::testing::Contains(HasSubstr("n2:1 has missed a new")));
  }
  void miss_new_follower() {
    a.config.min_followers = 1;
    a.start();
    b.start();
    ASSERT_TRUE(become_equal(a, b));
    a.put_orders(1, 1);
    b.machine->crash();
    c.start();
    ASSERT_TRUE(become_equal(a, c));
    a.put_orders(2, 5);
  }
  void miss_higher_number() {
    start_with_one_order();
    b.machine->crash();
    a.config.min_followers = 1;
    a.restart();
    ASSERT_TRUE(become_equal(a, c));
    a.put_orders(2, 5);
  }
  void promote_alone() {
    a.machine->crash();
    c.machine->crash();
    b.start();
    b.promote();
  }
  void promote_alone_and_meet(site& returning) {
    promote_alone();
    returning.start();
    ASSERT_TRUE(become_equal(b, returning));
    EXPECT_EQ(b.all().size(), 5u);
    EXPECT_TRUE(returning.get(6, after(b.put_orders(6, 6))));
    returning.machine->crash();
    ASSERT_TRUE(comes_true([&] { return !b.is_healthy(); }));
    EXPECT_FAULT(b.put_orders(7, 7), unavailable, "needs 1 followers");
  }
};

TEST_F(prkdb_missed_change, the_leader_warns_when_a_follower_joins) {
  miss_new_follower();
  expect_one_warning();
}

TEST_F(prkdb_missed_change, the_leader_warns_when_the_number_rises) {
  miss_higher_number();
  expect_one_warning();
}

TEST_F(prkdb_missed_change, a_successor_fetches_from_a_follower_that_has_joined_while_it_was_down) {
  miss_new_follower();
  a.machine->pause();
  b.start();
  b.promote();
  EXPECT_EQ(b.all().size(), 5u);
  EXPECT_TRUE(c.get(6, after(b.put_orders(6, 6))));
}

TEST_F(prkdb_missed_change, a_successor_waits_for_the_call_of_a_distant_new_follower) {
  miss_new_follower();
  a.machine->crash();
  world.net().delay(*c.machine, *b.machine, 600ms);
  b.start();
  b.promote();
  EXPECT_EQ(b.all().size(), 5u);
}

TEST_F(prkdb_missed_change, a_lone_successor_fetches_once_the_new_follower_returns) {
  miss_new_follower();
  promote_alone_and_meet(c);
}

TEST_F(prkdb_missed_change, a_lone_successor_fetches_once_the_old_leader_names_the_new_follower) {
  miss_new_follower();
  promote_alone_and_meet(a);
}

TEST_F(prkdb_missed_change, a_lone_successor_fetches_once_it_hears_of_the_higher_number) {
  miss_higher_number();
  promote_alone_and_meet(c);
}

TEST_F(prkdb_missed_change, a_lone_successor_fetches_once_it_hears_of_a_lower_number) {
  a.config.min_followers = 2;
  start_with_one_order();
  b.machine->crash();
  a.config.min_followers = 1;
  a.config.lowers_min_followers = true;
  a.restart();
  ASSERT_TRUE(become_equal(a, c));
  a.put_orders(2, 5);
  expect_one_warning();
  promote_alone();
  c.start();
  a.start();
  ASSERT_TRUE(become_equal(b, c));
  EXPECT_EQ(b.all().size(), 5u);
}

TEST_F(prkdb_missed_change, a_lone_successor_takes_no_write_until_it_has_enough_of_the_new_members) {
  site d;
  d.machine = &world.add_node("n4");
  d.config = c.config;
  d.config.self_node = {"n4", "n4:1"};
  a.config.min_followers = 1;
  a.start();
  b.start();
  ASSERT_TRUE(become_equal(a, b));
  b.machine->crash();
  c.start();
  EXPECT_TRUE(become_equal(a, c));
  d.start();
  EXPECT_TRUE(become_equal(a, d));
  d.machine->crash();
  a.put_orders(1, 5);
  promote_alone();
  d.start();
  EXPECT_FALSE(comes_true([&] { return b.is_healthy(); }, 20s));
  EXPECT_THROW(b.put_orders(6, 6), error);
  EXPECT_THAT(b.status().health.error, Optional(HasSubstr("needs 3 members")));
  c.start();
  EXPECT_TRUE(become_equal(b, d));
  EXPECT_EQ(d.all().size(), 5u);
  d.machine->crash();
}

TEST_F(prkdb_missed_change, a_forced_successor_keeps_its_own_history) {
  miss_new_follower();
  a.machine->crash();
  c.machine->crash();
  b.start();
  b.finish(b.live().manager.force_promotion());
  c.start();
  ASSERT_TRUE(become_equal(b, c));
  EXPECT_EQ(c.all().size(), 1u);
}

TEST_F(prkdb_roles, a_copy_of_the_leader_on_another_machine_takes_no_follower_from_it) {
  a.config.self_node.address = "0.0.0.0:1";
  start_with_one_order();
  c.machine->crash();
  c.machine->storage = a.machine->storage.process_crash();
  ASSERT_TRUE(b.get(2, after(a.put_orders(2, 2))));
  c.config = a.config;
  c.start();
  world.run_for(10s);
  EXPECT_THAT(c.status().health.error, Optional(HasSubstr("may be a copy")));
  EXPECT_TRUE(b.get(3, after(a.put_orders(3, 3))));
}

TEST_F(prkdb_roles, a_leader_that_cannot_store_its_promise_goes_on_leading) {
  start_with_one_order();
  sim::fault no_room;
  no_room.kinds = {sim::op_kind::pwrite};
  no_room.path_contains = "role";
  no_room.error = sim::disk_error(ENOSPC);
  no_room.how_often = sim::times::from_then_on;
  a.machine->storage.inject(no_room);
  EXPECT_FAULT(b.promote(), refused, "cannot store");
  EXPECT_TRUE(b.get(2, after(a.put_orders(2, 2))));
}

}  // namespace
}  // namespace lockstep::prkdb
