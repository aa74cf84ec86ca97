// What outlives a leader: its writes, the meaning of its versions, and the database's settings.

#include "kit/logging.hpp"
#include "prkdb/tests/sites.hpp"

#include <spdlog/sinks/ringbuffer_sink.h>

namespace lockstep::prkdb {
namespace {

using ::testing::AllOf;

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
    each->machine->crash();
    each->machine->storage = sim::disk();
    each->start();
    EXPECT_TRUE(each->get(2, after(b.put_orders(2, 2), 20s)));
  }
}

TEST_F(prkdb_roles, an_emptied_former_leader_learns_of_the_successor_from_a_distant_follower) {
  a.config.followers = {c.config.self_node};
  start_with_one_order();
  b.promote();
  ASSERT_TRUE(c.get(2, after(b.put_orders(2, 2))));
  a.machine->crash();
  a.machine->storage = sim::disk();
  world.net().delay(*a.machine, *c.machine, 600ms);
  a.start();
  EXPECT_FALSE(a.leads());
  EXPECT_TRUE(become_equal(a, b));
}

TEST_F(prkdb_roles, an_emptied_former_leader_that_knows_no_node_is_reported_on_both_sides) {
  start_with_one_order();
  b.promote();
  a.machine->crash();
  a.machine->storage = sim::disk();
  a.start();
  EXPECT_TRUE(comes_true([&] { return a.status().counted.split_brains == 1 && b.status().counted.split_brains == 1; }));
  EXPECT_TRUE(c.get(1, after(b.put_orders(2, 2))));
}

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

/// The regions `a` and `c`; `b` follows `a`, and names neither a region nor a strategy.
struct prkdb_settings : simulated_test {
  prkdb_settings() {
    a.config.regions = {c.config.self_node};
    b.config.leader_address = "n1:1";
    c.config.regions = {{"east", "n1:1,n2:1"}};
    for (site& each : sites) each.config.timing.backoff_max = 2s;
  }
  static void resolve(site& at, const strategy& by) {
    at.registers = [by](builder& with) { with.register_collection<order>(by); };
  }
  void fail_over() {
    ASSERT_TRUE(become_equal(a, c) && become_equal(a, b));
    a.machine->crash();
    b.promote();
  }
  void write_apart(site& east, const std::string& here, const std::string& there) {
    isolate(c);
    world.run_for(10s);
    east.write("order", "1", here);
    c.write("order", "1", there);
    rejoin(c);
    world.run_for(20s);
  }
};

TEST_F(prkdb_settings, a_promoted_follower_keeps_the_history_and_the_regions) {
  start_all();
  a.put_orders(1, 2);
  fail_over();
  b.put({1, "ann", 1, "paid"});
  b.finish(b.orders().remove(2));
  c.put_orders(3, 3);
  world.run_for(20s);
  EXPECT_EQ(b.all(), c.all());
  EXPECT_EQ(c.get(1).value().status, "paid");
  EXPECT_FALSE(c.get(2));
  EXPECT_TRUE(b.get(3));
}

TEST_F(prkdb_settings, a_promoted_follower_merges_by_the_databases_strategy_and_keeps_all_digits) {
  resolve(a, field_by_field());
  resolve(b, last_write());
  resolve(c, field_by_field());
  start_all();
  a.write("order", "1", R"({"a":1,"sum":12345678901234567.89,"wei":123456789012345678901234})");
  fail_over();
  write_apart(b, R"({"a":1,"sum":12345678901234567.89,"wei":123456789012345678901235})",
              R"({"a":2,"sum":12345678901234567.89,"wei":123456789012345678901234})");
  EXPECT_EQ(b.all()["order 1"], R"({"a":2,"sum":12345678901234567.89,"wei":123456789012345678901235})");
  EXPECT_EQ(b.all(), c.all());
}

TEST_F(prkdb_settings, a_function_keeps_all_digits_and_a_node_without_it_merges_no_conflict) {
  const auto sum = [](const std::optional<order>& earlier, std::optional<order> later) {
    later.value().cents += earlier.value().cents;
    return later;
  };
  resolve(a, resolve_with<order>(sum));
  resolve(c, resolve_with<order>(sum));
  start_all();
  write_apart(a, R"({"cents":1,"wei":123456789012345678901234})", R"({"cents":2})");
  EXPECT_THAT(c.all()["order 1"], AllOf(HasSubstr(R"("cents":3)"), HasSubstr("123456789012345678901234")));
  fail_over();
  write_apart(b, R"({"cents":4})", R"({"cents":5})");
  EXPECT_THAT(b.status().regions.at("n3").error, HasSubstr("lacks its function"));
  EXPECT_EQ(b.get(1).value().cents, 4u);
}

TEST_F(prkdb_settings, a_database_that_a_region_reads_keeps_a_history) {
  a.config.regions.clear();
  start_all();
  c.put({1, "old"});
  world.run_for(2s);
  a.put({1, "new"});
  EXPECT_TRUE(comes_true([&] { return c.get(1).value().customer == "new"; }));
}

TEST_F(prkdb_settings, regions_with_different_strategies_say_so_and_converge_once_they_agree) {
  resolve(a, field_by_field());
  start_all();
  a.write("order", "1", R"({"a":1,"b":1})");
  ASSERT_TRUE(become_equal(a, c));
  EXPECT_EQ(c.status().regions.at("east").error,
            "collection order has the strategy field_by_field there, and keep_leader here");
  write_apart(a, R"({"a":2,"b":1})", R"({"a":1,"b":2})");
  EXPECT_THAT(a.status().regions.at("n3").error, HasSubstr("stopped at a conflict"));
  database_settings changes;
  changes.strategies["order"] = strategy::rule::field_by_field;
  c.finish(c.live().manager.configure(changes));
  EXPECT_TRUE(become_equal(a, c));
  EXPECT_TRUE(comes_true([&] { return c.status().regions.at("east").error.empty(); }));
}

TEST_F(prkdb_settings, a_removed_region_stays_removed_whatever_the_flags_say) {
  start_all();
  database_settings changes;
  changes.regions["n3"] = "";
  a.finish(a.live().manager.configure(changes));
  EXPECT_TRUE(comes_true([&] { return a.status().regions.empty(); }));
  a.restart();
  c.put_orders(1, 1);
  world.run_for(10s);
  EXPECT_FALSE(a.get(1));
}

}  // namespace
}  // namespace lockstep::prkdb
