// The election's behavior with and without the majority gate. The paper is Garcia-Molina's: see election/core.hpp.
#include "lockstep/election/core.hpp"

#include "core_fixture.hpp"

#include <gtest/gtest.h>

namespace lockstep::election::test {
namespace {

// These tests run both with and without the gate.
class election_of_any_kind : public ::testing::TestWithParam<bool> {
 protected:
  [[nodiscard]] static core_options options() {
    core_options chosen;
    chosen.majority_gate = GetParam();
    return chosen;
  }
};
INSTANTIATE_TEST_SUITE_P(gate, election_of_any_kind, ::testing::Bool(),
                         [](const auto& gate) { return std::string(gate.param ? "on" : "off"); });

TEST_P(election_of_any_kind, the_highest_of_the_nodes_that_start_together_leads) {
  cluster c(3, options());
  EXPECT_EQ(c.elect(), 3u);
  EXPECT_EQ(c[3].epoch(), 1u);
  EXPECT_LT(c.now, answer_timeout);  // all have answered, so no timeout was needed
  EXPECT_EQ(c.nodes.at(1).events.back(), (event{what::leader_known, 3, 1}));
}

TEST_P(election_of_any_kind, the_next_highest_node_replaces_a_failed_leader) {  // Garcia-Molina
  cluster c(3, options());
  c.elect();
  for (auto& [id, of] : c.nodes) of.events.clear();
  c.crash(3);
  EXPECT_EQ(c.elect(), 2u);
  const std::vector<event> expected = {
      {what::leader_lost, 3, 1}, {what::election_begun, 2, 2}, {what::became_leader, 2, 2}};
  EXPECT_EQ(c.nodes.at(2).events, expected);
  EXPECT_EQ(c.nodes.at(1).events.back(), (event{what::leader_known, 2, 2}));
  EXPECT_EQ(c[1].last_change(), "epoch 2: node 2 leads");
}

TEST_P(election_of_any_kind, a_higher_node_that_returns_follows_the_current_leader) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  ASSERT_EQ(c.elect(), 2u);
  c.start(3);
  ASSERT_TRUE(c.run_until([&] { return c.leader() == 2; }, 50ms));
  c.run(20 * timeout);
  EXPECT_EQ(c.leader(), 2u);
  EXPECT_EQ(c[2].epoch(), 2u);
  EXPECT_EQ(c.nodes.at(3).events, std::vector<event>({{what::leader_known, 2, 2}}));
}

TEST_P(election_of_any_kind, a_higher_node_that_wrongly_suspects_the_leader_does_not_displace_it) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  ASSERT_EQ(c.elect(), 2u);
  c.start(3);
  c.elect();
  c.perform(3, c[3].suspect(2, "silent", c.now));
  EXPECT_EQ(c[3].role(), role::candidate);
  EXPECT_EQ(c[3].last_change(), "epoch 2: node 2 is suspected: silent");
  c.run(5 * timeout);
  EXPECT_EQ(c.leader(), 2u);
  EXPECT_EQ(c[3].epoch(), 2u);
}

TEST_P(election_of_any_kind, a_candidate_yields_when_another_node_still_hears_the_leader) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  ASSERT_EQ(c.elect(), 2u);
  c.start(3);
  c.elect();
  c.cut_off(2, 3);
  c.cut_off(3, 2);
  c.run(20 * timeout);
  EXPECT_EQ(c.leader_of({1, 2}), 2u);
  EXPECT_EQ(c[2].epoch(), 2u);
  EXPECT_EQ(c[3].leader(), 0u);
  c.heal();
  EXPECT_TRUE(c.run_until([&] { return c.leader() == 2; }));
}

TEST_P(election_of_any_kind, losing_the_connection_to_the_leader_starts_an_election) {
  cluster c(3, options());
  c.elect();
  c.crash(3, crash_kind::process);
  EXPECT_TRUE(c.run_until([&] { return c.leader() == 2; }, 50ms));  // no node waits for the crashed one
}

TEST_P(election_of_any_kind, a_suspected_node_that_sends_a_message_is_waited_for_again) {
  cluster c(3, options());
  c.elect();
  c.perform(1, c[1].suspect(2, "silent", c.now));
  EXPECT_FALSE(c[1].status().peers[0].reachable);
  c.receive(c.made(message_type::probe, 2, 1));
  EXPECT_TRUE(c[1].status().peers[0].reachable);
  c.crash(3);
  c.perform(1, c[1].disconnected(3, c.now));
  EXPECT_EQ(c[1].role(), role::candidate);
  c.perform(1, c[1].suspect(2, "silent", c.now));
  EXPECT_NE(c[1].role(), role::candidate);
}

TEST_P(election_of_any_kind, priority_comes_before_the_id) {
  cluster c(3, options());
  c.nodes.at(1).options.priority = 10;
  c.nodes.at(2).options.priority = 10;
  for (const node_id id : c.all()) c.start(id);
  EXPECT_EQ(c.elect(), 2u);  // the higher id breaks the tie
}

TEST_P(election_of_any_kind, a_candidate_yields_to_a_live_higher_node) {  // Garcia-Molina
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.perform(1, c[1].suspect(3, "silent", c.now));
  c.perform(2, c[2].suspect(3, "silent", c.now));
  c.receive(c.made(message_type::answer, 2, 1));  // it answers no request of this node
  EXPECT_EQ(c[1].role(), role::candidate);
  c.receive(c.made(message_type::election, 2, 1));
  EXPECT_EQ(c[1].role(), role::joining);
  EXPECT_EQ(c[1].last_change(), "epoch 1: node 2, which is higher, holds an election");
  EXPECT_EQ(c.elect(), 2u);
}

TEST_P(election_of_any_kind, one_election_is_enough_for_many_candidates) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.perform(1, c[1].disconnected(3, c.now));
  c.receive(c.made(message_type::election, 2, 1));
  c.nodes.at(1).events.clear();
  for (const message_type type : {message_type::election, message_type::probe}) {
    message lower = c.made(type, 2, 1);
    lower.priority = 0;
    c.receive(lower);
  }
  EXPECT_TRUE(c.nodes.at(1).events.empty());  // it waits for the node that it yielded to
}

TEST_P(election_of_any_kind, a_higher_node_takes_over_the_election_of_a_lower_one) {  // Garcia-Molina
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.pause(2);  // it would suspect node 3 by itself
  c.run(3 * timeout / 5);
  c.resume(2);
  c.perform(2, c[2].disconnected(3, c.now));
  EXPECT_EQ(c.elect(), 2u);
}

TEST_P(election_of_any_kind, a_higher_node_does_not_wait_for_a_leader_that_a_lower_one_misses_too) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.perform(2, c[2].suspect(3, "silent", c.now));
  c.run(10ms);
  ASSERT_EQ(c[2].last_change(), "epoch 1: node 1 hears node 3 lead");
  c.perform(1, c[1].disconnected(3, c.now));
  c.run(10ms);
  EXPECT_EQ(c[2].last_change(), "epoch 1: node 1, which is lower, holds an election");
  EXPECT_EQ(c.elect(), 2u);
}

TEST_P(election_of_any_kind, a_node_campaigns_when_a_lower_one_asks_it) {
  cluster c(2, options());
  const auto answer = c.reply(c.made(message_type::election, 1, 2), message_type::answer);
  ASSERT_TRUE(answer);
  EXPECT_EQ(answer->priority, 2u);
  EXPECT_EQ(c[2].role(), role::candidate);
  EXPECT_EQ(c[2].last_change(), "epoch 0: node 1, which is lower, holds an election");
  c.receive(c.made(message_type::election, 2, 1));
  EXPECT_EQ(c[1].role(), role::joining);  // a node that a higher one asks only answers
}

TEST_P(election_of_any_kind, a_higher_node_that_takes_too_long_is_passed_over) {
  cluster c(4, options());
  c.crash(4);
  c.nodes.at(3).options.answer_timeout = 60s;  // it waits for node 4
  c.start(3);
  ASSERT_TRUE(c.run_until([&] { return c[3].role() == role::candidate; }));
  EXPECT_TRUE(c.run_until([&] { return c.leader_of({1, 2, 3}) == 2; }, 4 * timeout));
}

TEST_P(election_of_any_kind, a_node_campaigns_again_when_the_candidate_it_waits_for_fails) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.perform(1, c[1].disconnected(3, c.now));
  c.receive(c.made(message_type::election, 2, 1));
  ASSERT_EQ(c[1].role(), role::joining);
  c.nodes.at(1).events.clear();
  c.perform(1, c[1].disconnected(2, c.now));
  ASSERT_FALSE(c.nodes.at(1).events.empty());
  EXPECT_EQ(c.nodes.at(1).events[0], (event{what::election_begun, 1, 2}));
}

TEST_P(election_of_any_kind, jitter_adds_less_than_half_a_timeout) {
  instant least = instant::max(), most{};
  for (std::uint64_t seed = 1; seed <= 200; ++seed) {
    core_options chosen = options();
    chosen.id = 1;
    chosen.seed = seed;
    core alone(chosen, {1, 2, 3}, {}, 0s);
    alone.tick(0s);
    least = std::min(least, alone.deadline());
    most = std::max(most, alone.deadline());
    alone.tick(alone.deadline());
    const instant asked = alone.deadline() - 2 * timeout;
    EXPECT_LT(asked, answer_timeout * 3 / 2);
  }
  EXPECT_GE(least, timeout);
  EXPECT_LT(least, timeout * 21 / 20);
  EXPECT_LT(most, timeout * 3 / 2);
  EXPECT_GT(most, timeout * 29 / 20);
}

TEST_P(election_of_any_kind, an_epoch_is_not_begun_again_after_a_restart) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.start(3);  // before any node has noticed
  c.elect();
  EXPECT_EQ(c.nodes.at(3).hard.epoch, 2u);
  for (const node_id id : c.all()) c.crash(id);
  for (const node_id id : c.all()) c.start(id);
  c.elect();
  EXPECT_EQ(c[3].epoch(), 3u);
}

TEST_P(election_of_any_kind, an_epoch_known_from_elsewhere_is_not_begun_again) {
  cluster c(3, options());
  c.nodes.at(1).hard.epoch = 7;
  c.start(1);
  EXPECT_EQ(c.elect(), 3u);
  EXPECT_EQ(c[3].epoch(), 8u);
}

TEST_P(election_of_any_kind, an_epoch_is_durable_before_it_is_sent) {
  cluster c(2, options());
  const instant end = c.now + 5s;
  for (bool led = false; !led && c.now < end; c.step()) {
    const effects& doing = c[2].tick(c.now);
    led = std::any_of(doing.send.begin(), doing.send.end(), [](const message& of) { return of.epoch != 0; });
    EXPECT_EQ(led, doing.persist.has_value());
    c.perform(2, doing);  // which checks each message against what is durable
  }
  c.elect();
  EXPECT_EQ(c.nodes.at(1).hard, (hard_state{1, 2}));
}

TEST_P(election_of_any_kind, an_old_leader_steps_down_when_it_meets_a_later_epoch) {
  cluster c(3, options());
  c.elect();
  c.pause(3);
  ASSERT_TRUE(c.run_until([&] { return c.leader_of({1, 2}) == 2; }));
  ASSERT_EQ(c[3].role(), role::leader);
  const auto reply = c.reply(c.made(message_type::heartbeat, 3, 1), message_type::heartbeat_reply);
  ASSERT_TRUE(reply);
  EXPECT_EQ(reply->epoch, 2u);
  EXPECT_EQ(c[1].leader(), 2u);
  c.receive(*reply);
  EXPECT_EQ(c[3].role(), role::joining);
  EXPECT_EQ(c[3].last_change(), "epoch 1: node 1 is in epoch 2");
  EXPECT_EQ(c.nodes.at(3).events.back(), (event{what::stepped_down, 3, 1}));
  c.resume(3);
  EXPECT_TRUE(c.run_until([&] { return c.leader() == 2; }, timeout));
}

TEST_P(election_of_any_kind, a_leader_follows_the_leader_of_a_later_epoch) {
  cluster c(3, options());
  c.elect();
  message later = c.made(message_type::coordinator, 1, 3);
  later.epoch = 5;
  c.receive(later);
  EXPECT_EQ(c[3].leader(), 1u);
  EXPECT_EQ(c.nodes.at(3).hard, (hard_state{5, 1}));
  const std::vector<event>& events = c.nodes.at(3).events;
  EXPECT_EQ(events[events.size() - 2], (event{what::stepped_down, 3, 1}));
  EXPECT_EQ(events.back(), (event{what::leader_known, 1, 5}));
}

TEST_P(election_of_any_kind, a_leader_that_probes_is_no_longer_followed) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.start(3);  // so fast that no node suspects it
  EXPECT_TRUE(c.run_until([&] { return c.leader() == 3; }, 50ms));
  EXPECT_EQ(c[3].epoch(), 2u);
  c.receive(c.made(message_type::probe, 3, 1));
  EXPECT_EQ(c[1].role(), role::candidate);
  EXPECT_EQ(c[1].last_change(), "epoch 2: its leader asks who leads");
  c.receive(c.made(message_type::election, 3, 2));
  EXPECT_EQ(c[2].role(), role::joining);
  EXPECT_EQ(c[2].last_change(), "epoch 2: its leader holds an election");
}

TEST_P(election_of_any_kind, requests_that_a_leader_sent_before_it_led_change_nothing) {
  cluster c(3, options());
  c.elect();
  for (const message_type late : {message_type::probe, message_type::election}) {
    message asked = c.made(late, 3, 1);
    asked.epoch = 0;
    EXPECT_FALSE(c.reply(asked, message_type::answer));
    EXPECT_EQ(c[1].leader(), 3u);
  }
  message claim = c.made(message_type::claim, 3, 1);
  c.receive(claim);
  EXPECT_EQ(c[1].leader(), 3u);
}

TEST_P(election_of_any_kind, heartbeats_are_confirmed_and_go_out_at_their_interval) {
  cluster c(3, options());
  c.elect();
  const instant due = c[3].deadline();
  EXPECT_EQ(c[3].tick(due - 1ns).send.size(), 0u);
  const effects& beat = c[3].tick(due);
  ASSERT_EQ(beat.send.size(), 2u);
  EXPECT_EQ(beat.send[0].type, message_type::heartbeat);
  EXPECT_EQ(beat.send[0].epoch, 1u);
  EXPECT_EQ(c[3].deadline(), due + core_options{}.heartbeat_interval);
  const auto reply = c.reply(beat.send[0], message_type::heartbeat_reply);
  ASSERT_TRUE(reply);
  EXPECT_EQ(reply->leader, 3u);
  EXPECT_EQ(c[1].deadline(), instant::max());
}

TEST_P(election_of_any_kind, messages_of_an_earlier_epoch_do_not_affect_the_current_one) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.start(3);
  ASSERT_EQ(c.elect(), 3u);
  ASSERT_EQ(c[3].epoch(), 2u);
  c.crash(2);
  c.run(2 * timeout);
  message late = c.made(message_type::heartbeat_reply, 2, 3);
  late.epoch = 1;
  for (const node_id leader : raft::id_set{2, 3}) {
    late.leader = leader;
    c.receive(late);
    EXPECT_EQ(c[3].role(), role::leader);
    EXPECT_FALSE(c[3].status().peers[1].heard);
  }
}

TEST_P(election_of_any_kind, a_newly_connected_node_gets_the_current_announcement_at_once) {
  cluster c(3, options());
  const auto said = [&](node_id id, node_id to) {
    const effects& greeting = c[id].connected(to, c.now);
    return greeting.send.empty() ? std::optional<message_type>() : greeting.send.front().type;
  };
  EXPECT_EQ(said(1, 2), std::nullopt);  // not before the first tick
  c.perform(1, c[1].tick(c.now));
  EXPECT_EQ(said(1, 2), message_type::probe);
  c.receive(c.made(message_type::election, 1, 2));
  EXPECT_EQ(said(2, 3), message_type::election);
  EXPECT_EQ(said(2, 99), std::nullopt);
  c.elect();
  EXPECT_EQ(said(3, 2), message_type::coordinator);
  EXPECT_EQ(said(1, 2), std::nullopt);
}

TEST_P(election_of_any_kind, a_single_node_leads) {
  cluster c(1, options());
  EXPECT_EQ(c.elect(), 1u);
  c.run(20 * timeout);
  EXPECT_EQ(c[1].epoch(), 1u);
}

TEST_P(election_of_any_kind, an_epoch_beyond_the_maximum_is_ignored) {
  cluster c(3, options());
  c.elect();
  message wrong = c.made(message_type::coordinator, 2, 1);
  wrong.epoch = max_epoch;
  c.receive(wrong);
  EXPECT_EQ(c[1].leader(), 3u);
  EXPECT_EQ(c[1].epoch(), 1u);
}

TEST_P(election_of_any_kind, a_paused_process_suspects_no_other_node) {
  cluster c(3, options());
  c.elect();
  c.pause(1);
  c.run(20 * timeout);
  c.nodes.at(1).events.clear();
  c.resume(1);
  c.tick(1);  // before it has read its queued messages
  c.run(5 * timeout);
  EXPECT_TRUE(c.nodes.at(1).events.empty());
  EXPECT_EQ(c.leader(), 3u);
}

// --- the members

TEST_P(election_of_any_kind, nodes_join_and_leave_while_it_runs) {
  cluster c(3, options());
  c.elect();
  c.add(4, {1, 2, 3, 4}, options());
  c.change_members({1, 2, 3, 4});
  ASSERT_TRUE(c.run_until([&] { return c.leader() == 3; }));
  EXPECT_EQ(c[4].epoch(), 1u);
  c.change_members({1, 2, 4});
  EXPECT_EQ(c[3].role(), role::joining);
  EXPECT_EQ(c[3].last_change(), "epoch 1: it is no longer a member");
  EXPECT_TRUE(c.run_until([&] { return c.leader_of({1, 2, 4}) == 4; }));
  c.nodes.at(3).events.clear();
  c.run(5 * timeout);
  for (const event& each : c.nodes.at(3).events) EXPECT_NE(each.is, what::election_begun);
}

TEST_P(election_of_any_kind, a_removed_leader_is_not_followed) {
  cluster c(3, options());
  c.elect();
  c.perform(1, c[1].change_members({1, 2}, c.now));
  EXPECT_EQ(c[1].leader(), 0u);
  EXPECT_EQ(c.nodes.at(1).events.back(), (event{what::leader_lost, 3, 1}));
  c.receive(c.made(message_type::heartbeat, 3, 1));
  EXPECT_EQ(c[1].leader(), 0u);
}

TEST_P(election_of_any_kind, a_candidate_does_not_wait_for_a_removed_node) {
  cluster c(3, options());
  c.elect();
  c.crash(3);
  c.cut_off(2, 1);
  c.perform(2, c[2].suspect(3, "silent", c.now));
  const message asked = c.made(message_type::election, 2, 1);
  c.receive(asked);
  ASSERT_EQ(c[2].role(), role::candidate);
  c.nodes.at(2).members = {2};
  c.perform(2, c[2].change_members({2}, c.now));
  EXPECT_EQ(c[2].role(), role::leader);
}

TEST_P(election_of_any_kind, a_non_member_learns_the_leader_and_decides_nothing) {
  cluster c(3, options());
  c.elect();
  c.add(9, {1, 2, 3, 9}, options());
  const auto coordinator = c.reply(c.made(message_type::probe, 9, 3), message_type::coordinator);
  ASSERT_TRUE(coordinator);
  const auto answer = c.reply(c.made(message_type::probe, 9, 1), message_type::answer);
  ASSERT_TRUE(answer);
  EXPECT_EQ(answer->leader, 3u);
  c.receive(*coordinator);
  EXPECT_EQ(c[9].leader(), 3u);
  for (const message_type type : {message_type::election, message_type::claim, message_type::coordinator,
                                  message_type::heartbeat, message_type::heartbeat_reply}) {
    message wrong = c.made(type, 9, 3);
    wrong.epoch = 50;
    c.receive(wrong);
    wrong.to = 1;
    c.receive(wrong);
  }
  EXPECT_EQ(c.leader_of({1, 2, 3}), 3u);
  EXPECT_EQ(c[3].epoch(), 1u);
}

TEST_P(election_of_any_kind, status_reports_the_role_and_the_peers) {
  cluster c(3, options());
  c.elect();
  c.run(2 * timeout);
  c.crash(1);
  c.run(2 * timeout);
  c.perform(3, c[3].suspect(1, "silent", c.now));
  const core_status of = c[3].status();
  EXPECT_EQ(of.id, 3u);
  EXPECT_EQ(of.role, role::leader);
  EXPECT_EQ(of.leader, 3u);
  EXPECT_EQ(of.epoch, 1u);
  EXPECT_EQ(of.members, raft::majority({1, 2, 3}));
  ASSERT_EQ(of.peers.size(), 2u);
  EXPECT_FALSE(of.peers[0].reachable || of.peers[0].heard);
  EXPECT_TRUE(of.peers[1].reachable && of.peers[1].heard);
  EXPECT_EQ(of.last_change, GetParam() ? "epoch 1: a majority agreed to it" : "epoch 1: no higher node answered it");
}

}  // namespace
}  // namespace lockstep::election::test
