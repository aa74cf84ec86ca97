// Changes of the leader: fencing and takeover.
#include "cluster.hpp"
#include "given_log.hpp"

#include <gtest/gtest.h>

namespace lockstep::sequencer::test {
namespace {

using namespace std::chrono_literals;

TEST(sequencer_takeover, numbering_continues_across_a_failover) {
  cluster c(3);
  c.elect(3);
  say(c, 1, 7, 1, 5);
  c.crash(3);
  c.elect(2);
  say(c, 1, 7, 6, 6);
  EXPECT_EQ(c.answered(1, 7, 6)->index, 6u);
  EXPECT_EQ(c.nodes.at(1).program[4].at.epoch, 1u);
  EXPECT_EQ(c.nodes.at(1).program[5].at.epoch, 2u);
}

TEST(sequencer_takeover, an_old_leader_comes_back_as_a_follower_and_gets_what_it_has_missed) {
  cluster c(3);
  c.elect(3);
  say(c, 1, 7, 1, 5);
  c.crash(3);
  c.elect(2);
  say(c, 1, 7, 6, 8);
  c.start(3);
  EXPECT_TRUE(c.run_until([&] { return c[3].delivered() == 8; }));
  EXPECT_EQ(c[3].role(), role::follower);
  EXPECT_EQ(c[3].leader(), 2u);
  say(c, 3, 7, 9, 9);
  EXPECT_EQ(c.answered(3, 7, 9)->index, 9u);
  EXPECT_EQ(c.texts(3), c.texts(1));
}

TEST(sequencer_takeover, numbering_continues_after_all_nodes_restart) {
  for (const bool quorum : {true, false}) {
    core_options like;
    like.quorum_acks = quorum;
    cluster c(3, like);
    c.elect(1);
    say(c, 2, 7, 1, 10);
    for (node_id id = 1; id <= 3; ++id) c.crash(id);
    for (node_id id = 1; id <= 3; ++id) c.start(id);
    c.elect(3);
    say(c, 2, 7, 11, 11);
    EXPECT_EQ(c.answered(2, 7, 11)->index, 11u);
    EXPECT_EQ(c.texts(1).size(), 11u);
  }
}

TEST(sequencer_takeover, a_node_that_has_lost_records_counts_only_when_all_members_have_answered) {
  cluster c(3);
  for (const node_id id : {2U, 3U}) c.crash(id);
  ASSERT_FALSE(c.appoint(1));
  for (const node_id id : {2U, 3U}) {
    EXPECT_EQ(c[1].role(), role::taking_over);
    message answer = c.made(message_type::takeover_answer, id, 1);
    answer.epoch = c[1].epoch();
    answer.lost = true;
    c.receive(answer);
  }
  EXPECT_EQ(c[1].role(), role::leader);
}

TEST(sequencer_takeover, an_empty_log_does_not_count_beside_a_history) {
  for (const node_id elected : {1U, 3U}) {
    cluster c(3);
    give(c, 1, 7, {}, {1, 3, 1});
    give(c, 2, 7, {1, 1}, {1, 3, 1});
    c.crash(2);
    ASSERT_FALSE(c.appoint(elected, 2));
    EXPECT_FALSE(c.run_until([&] { return c[elected].role() == role::leader; }, 20s));
    c.start(2);
    EXPECT_TRUE(c.run_until([&] { return c[3].delivered() == 2; }));
  }
}

TEST(sequencer_takeover, an_empty_follower_counts_only_once_it_has_all_records_of_its_leader) {
  cluster c(3);
  c.isolate(3);
  c.elect(1);
  say(c, 1, 7, 1, 20);
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c[3].hard().accepted != 0; }));
  EXPECT_EQ(c.last(3), 20u);
}

TEST(sequencer_takeover, it_waits_for_a_reachable_member_within_a_limit) {
  for (const bool disconnects : {true, false}) {
    cluster c(3);
    c.elect(1);
    c.isolate(1);
    c[2].set_reachable({1, 3});
    ASSERT_FALSE(c.appoint(2));
    const auto leads = [&] { return c[2].role() == role::leader; };
    EXPECT_FALSE(c.run_until(leads, 4s));
    if (disconnects) c[2].set_reachable({3});
    EXPECT_TRUE(c.run_until(leads, disconnects ? 200ms : 1200ms));
  }
}

TEST(sequencer_takeover, an_emptied_node_gives_up_an_epoch_that_it_has_led) {
  cluster c(3);
  give(c, 2, 7, {1, 1}, {1, 3, 1});
  c[3].set_reachable({1, 2});
  ASSERT_FALSE(c.appoint(3, 1));
  c.settle();
  EXPECT_EQ(c[3].role(), role::follower);
}

TEST(sequencer_takeover, a_partly_refilled_log_is_adopted_if_it_is_the_best) {
  cluster c(3);
  give(c, 1, 7, {1}, {1, 3, 1});
  give(c, 2, 7, {1, 1, 1}, {1, 3, 0, true});
  c.elect(3);
  EXPECT_EQ(c.last(3), 3u);
}

TEST(sequencer_takeover, a_stale_leader_is_refused_and_learns_that_it_is_deposed) {
  cluster c(3);
  c.elect(1);
  c.submit(1, 7, 1, "late");
  const std::deque<packet> late = std::exchange(c.wire, {});
  c.cut = {{2, 1}, {3, 1}};
  c.elect(2);
  c.cut.clear();
  ASSERT_EQ(c[1].role(), role::leader) << "it has heard of nothing";
  for (const packet& each : late) c.receive(each);
  EXPECT_EQ(c.last(2), 0u);
  EXPECT_EQ(c.last(3), 0u);
  c.settle();
  EXPECT_EQ(c[1].role(), role::follower);
}

TEST(sequencer_takeover, a_refused_leader_follows) {
  cluster c(3);
  c.elect(1);
  c.isolate(1);
  c.elect(2);
  c.cut = {{2, 1}};  // it hears of the new leader by others only
  ASSERT_EQ(c[1].role(), role::leader);
  EXPECT_TRUE(c.run_until([&] { return c[1].role() == role::follower; }, 1s));
  EXPECT_EQ(c[1].leader(), 2u);
  EXPECT_EQ(c[1].epoch(), 2u);
}

TEST(sequencer_takeover, an_isolated_leader_soon_stops_answering_for_the_order) {
  cluster c(3);
  c.elect(1);
  say(c, 1, 7, 1, 1);
  c.isolate(1);
  c.elect(2);
  say(c, 2, 7, 2, 2);
  c.submit(1, 7, 3, "7/3");
  EXPECT_EQ(c.answered(1, 7, 3)->status, submit_status::out_of_turn);
  EXPECT_EQ(c.answered(1, 7, 3)->index, 1u) << "a client that knows of message 2 can see that this leader is stale";
  c.tick_all(core_options{}.takeover_limit + 1ms);
  for (const auto& [sender, n] : {std::pair(7, 3), std::pair(8, 1), std::pair(8, 2)}) {
    c.submit(1, static_cast<sender_id>(sender), static_cast<std::uint64_t>(n), "");
    EXPECT_EQ(c.answered(1, static_cast<sender_id>(sender), static_cast<std::uint64_t>(n))->status,
              submit_status::not_leader);
  }
  c.submit(1, 7, 1, "");
  EXPECT_EQ(c.answered(1, 7, 1)->status, submit_status::ordered) << "what it has delivered stays";
}

TEST(sequencer_takeover, a_stale_leader_s_rejection_is_ignored_in_a_later_epoch) {
  cluster c(3);
  c.elect(1);
  c.isolate(1);
  c.elect(2);
  c.heal();
  message asked = c.made(message_type::submit, 3, 1);
  asked.sender = 7;
  asked.n = 2;
  c.receive(asked);
  EXPECT_EQ(c.take(message_type::submitted, 1, 3)->status, submit_status::not_leader);
  message late = c.made(message_type::submitted, 1, 3);
  late.sender = 7;
  late.n = 2;
  late.status = submit_status::unknown_sender;
  ASSERT_EQ(late.epoch, 1u);
  c.receive(late);
  EXPECT_EQ(c.answered(3, 7, 2)->status, submit_status::not_leader);
}

TEST(sequencer_takeover, a_node_remembers_which_leader_it_promised_to_follow) {
  cluster c(3);
  c.elect(1);
  c.submit(1, 7, 1, "late");
  const std::deque<packet> late = std::exchange(c.wire, {});
  c.isolate(1);
  c.cut.insert({2, 3});
  ASSERT_FALSE(c.appoint(2));
  c.cut.erase({2, 3});
  ASSERT_FALSE(c.follow(3, 2, 2));
  c.restart(3);
  c.heal();
  for (const packet& each : late) c.receive(each);
  EXPECT_EQ(c.last(3), 0u);
  EXPECT_EQ(c[3].leader(), 2u);
}

TEST(sequencer_takeover, one_epoch_has_one_leader_for_each_follower) {
  cluster c(3);
  ASSERT_FALSE(c.follow(3, 1, 1));
  EXPECT_EQ(c.follow(3, 2, 1), errc::stale_epoch);
  EXPECT_EQ(c.follow(3, 1, 0), errc::stale_epoch);
  EXPECT_EQ(c.follow(3, 3, 2), errc::wrong_node);
  EXPECT_EQ(c.follow(3, 9, 2), errc::wrong_node);
  EXPECT_EQ(c.appoint(3, 1), errc::stale_epoch);
  c.cut = {{1, 2}, {2, 1}};  // an election without a majority: both lead epoch 1
  ASSERT_FALSE(c.appoint(1, 1));
  ASSERT_FALSE(c.appoint(2, 1));
  EXPECT_FALSE(c.run_until([&] { return c[2].role() == role::leader; }, 5s));
  EXPECT_EQ(c[1].role(), role::leader);
}

TEST(sequencer_takeover, a_node_never_leads_an_epoch_twice) {
  cluster c(3);
  c.elect(1);
  c.submit(1, 7, 1, "lost");
  c.restart(1);
  EXPECT_EQ(c.appoint(1, 1), errc::stale_epoch);
  EXPECT_EQ(c.appoint(1, 0), errc::stale_epoch);
  EXPECT_FALSE(c.appoint(1, 2));
}

TEST(sequencer_takeover, a_leader_steps_down_when_the_election_reports_no_leader) {
  core_options alone;
  alone.quorum_acks = false;
  cluster c(3, alone);
  c.elect(1);
  say(c, 1, 7, 1, 1);
  ASSERT_FALSE(c.follow(2, 0, 1));
  EXPECT_EQ(c[2].leader(), 1u) << "a follower goes on with what it hears";
  ASSERT_FALSE(c.follow(1, 0, 0));
  EXPECT_EQ(c[1].role(), role::leader) << "that was of an epoch before";
  ASSERT_FALSE(c.follow(1, 0, 1));
  c.submit(1, 7, 2, "7/2");
  EXPECT_EQ(c.answered(1, 7, 2)->status, submit_status::not_leader);
  EXPECT_EQ(c.appoint(1, 1), errc::stale_epoch);
  c.elect(1);
  say(c, 1, 7, 2, 2);
  EXPECT_EQ(c.answered(1, 7, 2)->index, 2u);
}

TEST(sequencer_takeover, nothing_is_numbered_during_a_takeover) {
  cluster c(3);
  ASSERT_FALSE(c.appoint(1));
  c.submit(1, 7, 1, "a");
  EXPECT_EQ(c.answered(1, 7, 1)->status, submit_status::not_leader);
  EXPECT_EQ(c.last(1), 0u);
  c.settle();
  c.submit(1, 7, 1, "a");
  EXPECT_EQ(c.last(1), 1u);
}

TEST(sequencer_takeover, with_quorum_acks_it_needs_a_majority) {
  cluster c(5);
  c.crash(3);
  c.crash(4);
  c.crash(5);
  ASSERT_FALSE(c.appoint(1));
  EXPECT_FALSE(c.run_until([&] { return c[1].role() == role::leader; }, 10s));
  c.start(4);
  EXPECT_TRUE(c.run_until([&] { return c[1].role() == role::leader; }, 2s));
}

TEST(sequencer_takeover, without_quorum_acks_it_waits_for_all_within_a_limit) {
  cluster c(5, without_quorum());
  c.crash(3);
  ASSERT_FALSE(c.appoint(1));
  EXPECT_FALSE(c.run_until([&] { return c[1].role() == role::leader; }, core_options{}.takeover_limit - 20ms));
  EXPECT_TRUE(c.run_until([&] { return c[1].role() == role::leader; }, 40ms));
  c.start(3);
  ASSERT_FALSE(c.appoint(2));
  EXPECT_TRUE(c.run_until([&] { return c[2].role() == role::leader; }, 10ms)) << "all have answered";
}

TEST(sequencer_takeover, a_new_leader_adopts_what_was_acknowledged_without_it) {
  cluster c(3);
  c.elect(1);
  c.isolate(3);
  say(c, 1, 7, 1, 20);
  ASSERT_EQ(c[1].delivered(), 20u);
  ASSERT_EQ(c.last(3), 0u);
  c.heal();
  c.crash(1);
  c.elect(3);
  EXPECT_EQ(c.texts(3).size(), 20u);
  say(c, 3, 7, 21, 21);
  EXPECT_EQ(c.answered(3, 7, 21)->index, 21u);
}

TEST(sequencer_takeover, the_order_of_the_latest_epoch_counts_and_not_the_longest) {
  cluster c(3);
  give(c, 1, 7, {1, 1, 1, 1}, {1, 1, 1});  // numbered by a leader of epoch 1 that was alone
  give(c, 2, 8, {2, 2}, {2, 2, 2});
  give(c, 3, 8, {2, 2}, {2, 2, 2});
  c.elect(1);
  EXPECT_EQ(c.texts(1), (std::vector<std::string>{"8/1", "8/2"}));
}

// This is figure 8 of Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm". Here the record's
// own epoch does not matter. A leader may acknowledge an adopted old record once a majority holds it, because each of
// those nodes has accepted the leader's epoch.
TEST(sequencer_takeover, records_adopted_by_a_later_epoch_outlive_those_of_an_epoch_in_between) {
  cluster c(5);
  give(c, 1, 7, {1, 2}, {2, 1, 2});
  give(c, 2, 7, {1, 2}, {2, 1, 2});
  give(c, 3, 7, {1}, {3, 5, 1});
  give(c, 4, 7, {1}, {3, 5, 1});
  give(c, 5, 7, {1, 3}, {3, 5, 3});
  c.isolate(4);
  c.isolate(5);
  c.elect(1);  // of epoch 4
  ASSERT_TRUE(c.run_until([&] { return c[1].delivered() == 2; }, 1s));
  ASSERT_EQ(c.order[1].at.epoch, 2u);
  c.heal();
  c.crash(1);
  c.elect(5);
  EXPECT_EQ(c.nodes.at(5).program[1].at.epoch, 2u);
  EXPECT_TRUE(c.run_until([&] { return c[4].delivered() == 2; }));
}

TEST(sequencer_takeover, a_new_leader_truncates_its_own_records_of_an_older_epoch) {
  cluster c(3);
  give(c, 1, 7, {1, 1, 1, 1, 1}, {1, 1, 1});
  give(c, 2, 7, {1, 1, 3}, {3, 2, 3});
  c.crash(3);
  c.elect(1);
  EXPECT_EQ(c.nodes.at(1).log.last(), c.nodes.at(2).log.last());
  EXPECT_EQ(c[1].delivered(), 3u);
}

TEST(sequencer_takeover, a_takeover_restarts_when_its_source_fails) {
  cluster c(5);
  give(c, 2, 7, {1, 1, 1}, {1, 2, 1});
  give(c, 3, 7, {1, 1}, {1, 2, 1});
  for (const node_id id : {1U, 4U, 5U}) give(c, id, 7, {}, {1, 2, 1});
  ASSERT_FALSE(c.appoint(1));
  while (!c.take(message_type::fetch, 1, 2)) ASSERT_TRUE(c.deliver());
  c.crash(2);
  c.settle();
  ASSERT_EQ(c[1].role(), role::taking_over);
  EXPECT_TRUE(c.run_until([&] { return c[1].role() == role::leader; }, 3s));
  EXPECT_TRUE(c.run_until([&] { return c[1].delivered() == c.last(1); }, 1s));
  EXPECT_EQ(c.texts(1).size(), 2u) << "a majority without it has not delivered more";
}

TEST(sequencer_takeover, lost_takeover_requests_are_repeated) {
  cluster c(3);
  ASSERT_FALSE(c.appoint(1));
  c.wire.clear();
  EXPECT_TRUE(c.run_until([&] { return c[1].role() == role::leader; }, 1s));
}

TEST(sequencer_takeover, a_leader_leads_only_when_its_initial_order_is_durable) {
  cluster c(3);
  give(c, 1, 7, {}, {1, 2, 1});
  give(c, 2, 7, {1, 1}, {1, 2, 1});
  c.crash(3);
  c.slow_disks = {1};
  ASSERT_FALSE(c.appoint(1));
  c.settle();
  ASSERT_EQ(c.last(1), 2u);
  EXPECT_EQ(c[1].role(), role::taking_over);
  c.sync(1);
  EXPECT_EQ(c[1].role(), role::leader);
}

}  // namespace
}  // namespace lockstep::sequencer::test
