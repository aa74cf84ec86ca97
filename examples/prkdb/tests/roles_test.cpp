// The roles that nodes remember, and changes of the members that count.

#include "kit/logging.hpp"
#include "prkdb/tests/sites.hpp"

#include <spdlog/sinks/ringbuffer_sink.h>

namespace lockstep::prkdb {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;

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
  c.start();
  ASSERT_TRUE(become_equal(a, c));
  a.machine->crash();
  c.promote();
  b.machine->crash();
  ASSERT_TRUE(comes_true([&] { return !c.is_healthy(); }));
  EXPECT_FAULT(c.put_orders(3, 3), unavailable, "needs 1 followers");
}

TEST_F(prkdb_roles, a_follower_that_has_missed_the_first_min_followers_does_not_count) {
  start_with_one_order();
  c.machine->crash();
  a.config.min_followers = 1;
  a.restart();
  ASSERT_TRUE(become_equal(a, b));
  a.put_orders(2, 2);
  a.machine->crash();
  c.start();
  EXPECT_FAULT(c.promote(), unavailable, "(it knows n1, n2)");
  b.promote();
  EXPECT_TRUE(c.get(1));
}

// A leader with min_followers = 1, and its follower b.
struct prkdb_members : prkdb_roles {
  const std::shared_ptr<spdlog::logger> leaders_log = examples::component_logger("n1");
  const std::shared_ptr<spdlog::sinks::ringbuffer_sink_mt> lines =
      std::make_shared<spdlog::sinks::ringbuffer_sink_mt>(1000);

  prkdb_members() {
    leaders_log->sinks().push_back(lines);
    leaders_log->set_level(spdlog::level::warn);
    a.config.min_followers = 1;
  }
  void TearDown() override { leaders_log->sinks().pop_back(); }

  void start_pair() {
    a.start();
    b.start();
    ASSERT_TRUE(become_equal(a, b));
    ASSERT_TRUE(b.get(1, after(a.put_orders(1, 1))));
  }
  /// @return its warning.
  static std::string retire(site& at, const std::string& name) {
    client leader(at.live().in, at.config.self_node.address);
    const member_change wanted{.what = member_change::kind::remove, .name = name, .address = {}};
    const member_list now = at.finish(leader.change_members(wanted));
    return now.warning ? *now.warning : "";
  }
  void expect_warning_about(const std::string& name) {
    EXPECT_THAT(lines->last_formatted(), Contains(HasSubstr("before they have followed again: " + name)).Times(1));
  }
};

TEST_F(prkdb_members, a_follower_joins_a_running_group_and_no_write_fails) {
  a.config.mode = b.config.mode = c.config.mode = delivery::push;
  start_pair();
  c.start();
  for (std::uint64_t id = 2; a.status().members.size() < 3; ++id) a.put_orders(id, id);
  ASSERT_TRUE(become_equal(a, c));
  EXPECT_THAT(c.status().members, ElementsAre("n1", "n2", "n3"));
  EXPECT_THAT(lines->last_formatted(), ::testing::IsEmpty());
}

TEST_F(prkdb_members, a_new_follower_does_not_count_while_the_only_other_one_could_be_promoted_alone) {
  start_pair();
  b.machine->crash();
  c.start();
  world.run_for(10s);
  EXPECT_FAULT(a.put_orders(2, 2), unavailable, "absent: n2");
  EXPECT_THAT(c.status().health.error, Optional(HasSubstr("does not count yet")));
  b.start();
  ASSERT_TRUE(become_equal(a, c));
  b.machine->crash();
  a.put_orders(2, 5);
  a.machine->crash();
  b.start();
  c.machine->crash();
  EXPECT_FAULT(b.promote(), unavailable, "needs 2 members");
  c.start();
  b.promote();
  EXPECT_TRUE(b.get(5, latest()));
}

TEST_F(prkdb_members, a_dead_follower_of_a_pair_is_replaced_by_force) {
  start_pair();
  b.machine->crash();
  world.run_for(1s);
  EXPECT_FAULT(retire(a, "n2"), refused, "start another follower first");
  c.start();
  world.run_for(5s);
  retire(a, "n2");
  expect_warning_about("n2");
  EXPECT_TRUE(c.get(2, after(a.put_orders(2, 2))));
  EXPECT_THAT(a.status().members, ElementsAre("n1", "n3"));
}

TEST_F(prkdb_members, a_dead_follower_of_a_pair_is_replaced_by_one_with_its_id_at_another_address) {
  start_pair();
  b.machine->crash();
  c.config.self_node.id = "n2";
  c.start();
  world.run_for(15s);
  EXPECT_FAULT(a.put_orders(2, 2), unavailable, "absent: the earlier n2");
  EXPECT_THAT(retire(a, "n2"), HasSubstr("forced"));
  expect_warning_about("the earlier n2");
  EXPECT_TRUE(c.get(2, after(a.put_orders(2, 2))));
  a.machine->crash();
  c.promote();
  EXPECT_TRUE(c.get(2));
}

TEST_F(prkdb_members, a_follower_that_counts_gets_its_id_back_from_a_namesake) {
  start_pair();
  b.machine->crash();
  c.config.self_node.id = "n2";
  c.start();
  world.run_for(15s);
  b.start();
  world.run_for(15s);
  EXPECT_TRUE(b.get(2, after(a.put_orders(2, 2))));
}

TEST_F(prkdb_members, a_retired_follower_holds_up_no_promotion_and_may_join_again) {
  start_with_one_order();
  EXPECT_FAULT(retire(a, "n3"), refused, "is connected");
  EXPECT_FAULT(retire(a, "n9"), refused, "not a member");
  c.machine->crash();
  world.run_for(1s);
  EXPECT_EQ(retire(a, "n3"), "");
  EXPECT_THAT(lines->last_formatted(), ::testing::IsEmpty());
  a.put_orders(2, 2);
  a.machine->crash();
  b.promote();
  a.start();
  c.start();
  ASSERT_TRUE(become_equal(b, c));
  EXPECT_THAT(b.status().members, ElementsAre("n1", "n2", "n3"));
  EXPECT_TRUE(c.get(2));
}

TEST_F(prkdb_members, a_follower_that_leaves_the_leaders_list_is_retired) {
  a.config.followers = others(a);
  start_with_one_order();
  c.machine->crash();
  a.config.followers = {b.config.self_node};
  a.restart();
  EXPECT_TRUE(comes_true([&] { return b.status().members.size() == 2; }));
}

TEST_F(prkdb_members, a_second_follower_with_the_same_id_is_refused) {
  start_pair();
  c.config.self_node.id = "n2";
  c.start();
  world.run_for(10s);
  EXPECT_THAT(c.status().health.error, Optional(HasSubstr("another follower has this id, n2, at n2:1")));
  b.machine->crash();
  world.run_for(10s);
  EXPECT_FAULT(a.put_orders(2, 2), unavailable, "only 0 of them count");
  a.machine->crash();
  EXPECT_FAULT(c.promote(), unavailable, "needs 2 members");
}

TEST_F(prkdb_members, a_refused_follower_does_not_replace_the_address_of_its_namesake) {
  start_pair();
  c.config.self_node.id = "n2";
  c.start();
  world.run_for(10s);
  client leader(a.live().in, a.config.self_node.address);
  EXPECT_EQ(a.finish(leader.members(true)).members.at(1).address, "n2:1");
}

TEST_F(prkdb_members, an_emptied_follower_of_a_pair_takes_its_place_again) {
  start_pair();
  start_empty(b);
  ASSERT_TRUE(become_equal(a, b));
  a.put_orders(2, 2);
  a.machine->crash();
  b.promote();
  EXPECT_THAT(lines->last_formatted(), ::testing::Not(Contains(HasSubstr("forced"))));
}

TEST_F(prkdb_members, a_lowering_without_a_member_names_it) {
  a.config.min_followers = 2;
  start_with_one_order();
  b.machine->crash();
  a.config.min_followers = 1;
  a.config.lowers_min_followers = true;
  a.restart();
  ASSERT_TRUE(become_equal(a, c));
  a.put_orders(2, 5);
  expect_warning_about("n2");

  a.machine->crash();
  c.machine->crash();
  b.start();
  b.promote();  // against that advice; it cannot write alone, and fetches what it lacks
  a.start();
  c.start();
  ASSERT_TRUE(become_equal(a, b) && become_equal(b, c));
  EXPECT_EQ(b.all().size(), 5u);
}

TEST_F(prkdb_members, a_survivor_answers_no_latest_read_from_a_state_that_may_lack_a_write) {
  b.config.mode = delivery::push;
  start_pair();
  world.net().delay(*a.machine, *b.machine, 100ms);
  a.put_orders(2, 2);
  a.machine->lose_power(sim::power_cut::seeded(1));
  isolate(a);
  b.promote();
  ASSERT_FALSE(b.get(2));
  EXPECT_FAULT(b.get(2, latest()), unavailable, "needs 1 followers");
  b.config.lowers_min_followers = true;
  b.restart();
  EXPECT_TRUE(b.get(2, latest()));
}

TEST_F(prkdb_members, a_copy_without_its_role_leads_alone_and_calls_no_member) {
  start_pair();
  c.machine->storage = a.machine->storage.process_crash();
  c.machine->storage.lose("/data/role");
  c.machine->storage.settle();
  c.config = a.config;
  c.config.self_node.address = "n3:1";
  c.config.min_followers = 0;
  c.start();
  EXPECT_THAT(lines->last_formatted(), Contains(HasSubstr("leads on a copy of a directory without its role")));
  c.put_orders(7, 7);
  world.run_for(10s);
  EXPECT_TRUE(b.get(2, after(a.put_orders(2, 2))));
  EXPECT_EQ(c.all().size(), 2u);
}

TEST_F(prkdb_members, a_followers_copy_without_its_role_is_promoted_alone_and_calls_no_member) {
  start_pair();
  c.machine->storage = b.machine->storage.process_crash();
  c.machine->storage.lose("/data/role");
  c.machine->storage.settle();
  c.config.leader_address = "n3:9";
  c.start();
  c.restart();
  c.promote();
  c.put_orders(7, 7);
  world.run_for(10s);
  EXPECT_TRUE(b.get(2, after(a.put_orders(2, 2))));
  EXPECT_FALSE(b.get(7));
  EXPECT_EQ(c.all().size(), 2u);
}

TEST_F(prkdb_roles, a_leader_with_an_expired_certificate_takes_no_write_alone) {
  a.machine->certificate_has_expired = false;
  start_with_one_order();
  a.machine->certificate_has_expired = true;
  world.run_for(2s);
  EXPECT_FAULT(a.put_orders(2, 2), unavailable, "certificate");
  a.machine->certificate_has_expired = false;
  world.run_for(2s);
  EXPECT_NO_THROW(a.put_orders(2, 2));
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
