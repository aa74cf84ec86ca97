// How a node reconciles the tail of its log with a new leader's: comparison, truncation and catch-up.
#include "cluster.hpp"
#include "given_log.hpp"

#include <gtest/gtest.h>

namespace lockstep::sequencer::test {
namespace {

using namespace std::chrono_literals;

TEST(sequencer_tails, a_follower_truncates_records_that_the_new_leader_lacks) {
  cluster c(3);
  c.elect(1);
  say(c, 1, 7, 1, 3);
  c.isolate(1);
  say(c, 1, 7, 4, 8);
  ASSERT_EQ(c.last(1), 8u);
  c.elect(2);
  c.submit(2, 8, 1, "8/1");
  c.settle();
  c.heal();
  EXPECT_TRUE(c.run_until([&] { return c[1].delivered() == 4; }));
  EXPECT_EQ(c.texts(1), c.texts(2));
  EXPECT_EQ(c.nodes.at(1).log.last(), c.nodes.at(2).log.last());
}

TEST(sequencer_tails, the_common_point_is_found_by_bisection) {
  cluster c(3, without_quorum());
  c.elect(1);
  c.crash(3);
  say(c, 1, 7, 1, 70);
  c.isolate(1);
  say(c, 1, 7, 71, 500);
  ASSERT_FALSE(c.appoint(2));
  ASSERT_TRUE(c.run_until([&] { return c[2].role() == role::leader; }));
  c.isolate(2);
  say(c, 2, 8, 1, 600);
  c.crash(1);
  c.start(1);
  c.heal();
  c.tick_all(core_options{}.heartbeat_interval);
  int fetches = 0;
  while (c.last(1) != 70u) {
    ASSERT_LT(fetches, 12);
    const std::size_t before = c.wire.size();
    if (before == 0) c.tick_all(20ms);
    if (!c.wire.empty() && c.wire.front().carried.type == message_type::fetch) ++fetches;
    c.deliver();
  }
  EXPECT_TRUE(c.run_until([&] { return c.texts(1) == c.texts(2); }));
}

TEST(sequencer_tails, without_quorum_acks_delivered_messages_can_be_rolled_back) {
  cluster c(3, without_quorum());
  c.elect(1);
  say(c, 1, 7, 1, 2);
  c.isolate(1);
  say(c, 1, 7, 3, 4);
  ASSERT_EQ(c.answered(1, 7, 4)->index, 4u) << "acknowledged, and lost";
  c.elect(2);
  say(c, 2, 8, 1, 1);
  c.heal();
  EXPECT_TRUE(c.run_until([&] { return c.texts(1) == c.texts(2); }));
  EXPECT_EQ(c.taken_back[1], 1);
  EXPECT_EQ(c.taken_back[3], 0);
  EXPECT_EQ(c.texts(1), (std::vector<std::string>{"7/1", "7/2", "8/1"}));
}

TEST(sequencer_tails, an_old_leader_s_bound_does_not_apply_to_the_new_leader_s_records) {
  cluster c(3, without_quorum());
  c.elect(1);
  c.isolate(1);
  say(c, 1, 7, 1, 5);
  c.heal();
  c.receive(c.records(1, 3, 5, 5, 5));
  c.crash(1);
  ASSERT_FALSE(c.appoint(2));
  ASSERT_TRUE(c.run_until([&] { return c[2].role() == role::leader; }));
  c.slow_disks = {2};
  say(c, 2, 8, 1, 1);
  ASSERT_EQ(c.nodes.at(3).log.acked().index, 1u);
  EXPECT_EQ(c[3].delivered(), 0u);
}

TEST(sequencer_tails, an_epoch_is_accepted_when_its_initial_order_is_durable) {
  cluster c(3);
  c.elect(1);
  c.isolate(3);
  say(c, 1, 7, 1, 4);
  c.heal();
  c.slow_disks = {3};
  c.elect(2);
  c.run_until([&] { return c.last(3) == 4; });
  EXPECT_EQ(c.nodes.at(3).hard, (hard_state{2, 2, 1}));
  c.sync(3);
  EXPECT_EQ(c.nodes.at(3).hard, (hard_state{2, 2, 2}));
}

TEST(sequencer_tails, an_epoch_is_not_accepted_with_older_records_after_its_start) {
  cluster c(3);
  give(c, 1, 7, {1, 1}, {1, 3, 1});
  give(c, 2, 7, {1, 1}, {1, 3, 1});
  give(c, 3, 7, {1, 1, 1, 1}, {1, 3, 1});
  c.isolate(3);
  c.elect(1);
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c.nodes.at(3).hard.accepted == 2; }, 1s));
  EXPECT_EQ(c.last(3), 2u) << "a later takeover would take them for epoch 2's";
}

TEST(sequencer_tails, a_node_that_is_far_behind_asks_for_catch_up) {
  core_options near;
  near.most_behind = 10;
  cluster c(3, near);
  c.catches_up_at_once = false;
  c.elect(1);
  c.isolate(3);
  say(c, 1, 7, 1, 11);
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c.to_catch_up.contains(3); }));
  EXPECT_EQ(c.to_catch_up[3], 1u);
  EXPECT_EQ(c[3].role(), role::retired);
  EXPECT_EQ(c[3].deadline(), instant::max());
  EXPECT_EQ(c.appoint(3), errc::closed);
  EXPECT_EQ(c.follow(3, 1, 9), errc::closed);
  c.submit(3, 8, 1, "8/1");
  EXPECT_EQ(c.answered(3, 8, 1)->status, submit_status::not_leader);
  c.catch_up(3);
  EXPECT_TRUE(c.run_until([&] { return c[3].delivered() == 11; }));
}

TEST(sequencer_tails, a_node_that_needs_compacted_records_asks_for_catch_up) {
  cluster c(3);
  c.catches_up_at_once = false;
  c.elect(1);
  c.isolate(3);
  say(c, 1, 7, 1, 9);
  c.compact(1);
  say(c, 1, 7, 10, 11);
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c.to_catch_up.contains(3); }));
  c.catch_up(3);
  say(c, 3, 7, 12, 12);
  EXPECT_TRUE(c.run_until([&] { return c[3].delivered() == 12; }));
  EXPECT_EQ(c[3].senders(), c[1].senders());
}

TEST(sequencer_tails, a_new_leader_that_is_far_behind_catches_up_first_and_then_leads) {
  core_options near;
  near.most_behind = 10;
  cluster c(3, near);
  c.elect(1);
  c.isolate(3);
  say(c, 1, 7, 1, 30);
  c.heal();
  c.crash(1);
  c.elect(3);
  EXPECT_EQ(c[3].epoch(), 2u);
  EXPECT_EQ(c.texts(3).size(), 30u);
}

TEST(sequencer_tails, a_node_stops_when_its_leader_lacks_a_delivered_message) {
  cluster c(3);
  c.elect(1);
  say(c, 1, 7, 1, 2);
  message liar = c.made(message_type::records, 1, 3);
  liar.at = {1, 2, 12345};
  EXPECT_THROW(c.receive(liar), rule_broken);
  EXPECT_EQ(c[3].role(), role::retired);
  EXPECT_EQ(c.last(3), 2u);
}

TEST(sequencer_tails, records_from_a_later_epoch_than_is_known_bind_a_node_to_that_epoch) {
  cluster c(3);
  give(c, 3, 7, {1, 4}, {1, 1, 1});  // by catch-up
  EXPECT_EQ(c[3].epoch(), 4u);
  EXPECT_EQ(c[3].leader(), 0u);
  EXPECT_EQ(c.appoint(3, 4), errc::stale_epoch);
  EXPECT_EQ(c.follow(3, 1, 3), errc::stale_epoch);
  EXPECT_FALSE(c.follow(3, 1, 4));
  EXPECT_EQ(c.follow(3, 2, 4), errc::stale_epoch);
}

}  // namespace
}  // namespace lockstep::sequencer::test
