// The behavior that depends on the majority gate: claims and consents with it, and competing leaders without it.
#include "lockstep/election/core.hpp"

#include "core_fixture.hpp"

#include <gtest/gtest.h>

namespace lockstep::election::test {
namespace {

// --- with the gate

TEST(election_gate, a_minority_elects_no_leader_and_begins_no_epoch) {
  cluster c(5);
  c.elect();
  c.partition({{4, 5}, {1, 2, 3}});
  c.run(20 * timeout);
  EXPECT_EQ(c.leader_of({1, 2, 3}), 3u);
  EXPECT_EQ(c[5].role() == role::leader || c[4].role() == role::leader, false);
  EXPECT_EQ(c[5].epoch(), 1u);
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c.leader() != 0; }));
  EXPECT_EQ(c.leader(), 3u);
  EXPECT_EQ(c[3].epoch(), 2u);  // the highest node returns without disturbing the leader
}

TEST(election_gate, a_leader_that_hears_no_majority_steps_down) {
  cluster c(3);
  c.elect();
  c.cut_off(1, 3);
  c.run(3 * timeout);
  EXPECT_EQ(c[3].role(), role::leader);  // one other is enough
  c.cut_off(2, 3);                       // which hears it nonetheless
  EXPECT_TRUE(c.run_until([&] { return c[3].role() != role::leader; }, timeout + 100ms));
  EXPECT_EQ(c[3].last_change(), "epoch 1: as leader it did not hear from a majority");
}

TEST(election_gate, a_late_reply_does_not_renew_a_lease_that_has_ended) {
  core_options chosen;
  chosen.leases = true;
  cluster c(3, chosen);
  ASSERT_EQ(c.elect(), 3u);
  const instant end = c[3].lease_end();
  message reply = c.made(message_type::heartbeat_reply, 1, 3);
  reply.leader = 3;
  reply.round = static_cast<std::uint64_t>((end - 1ms).count());
  c[3].receive(reply, end);
  EXPECT_EQ(c[3].role(), role::joining);
}

TEST(election_gate, a_transfer_keeps_a_leader_but_not_its_lease) {
  core_options chosen;
  chosen.leases = true;
  cluster c(3, chosen);
  ASSERT_EQ(c.elect(), 3u);
  const instant end = c[3].lease_end();
  c[3].note_transfer(1, end);
  c[3].tick(end + 1ms);
  EXPECT_EQ(c[3].role(), role::leader);
  EXPECT_EQ(c[3].lease_end(), end);
  c[3].tick(end + timeout);
  EXPECT_EQ(c[3].role(), role::joining);
}

// Node 5 reaches node 4 alone, and wants to lead.
TEST(election_gate, a_higher_node_that_reaches_no_majority_is_passed_over) {
  cluster c(5);
  for (const node_id id : raft::id_set{1, 2, 3}) c.cut_off(id, 5), c.cut_off(5, id);
  EXPECT_TRUE(c.run_until([&] { return c.leader_of({1, 2, 3, 4}) != 0; }, 10 * timeout));
}

TEST(election_gate, a_node_that_passes_over_a_higher_one_and_fails_yields_again) {
  core_options chosen;
  chosen.id = 1;
  core c(chosen, {1, 2, 3}, {}, 0s);
  c.tick(0s);
  const auto stand_and_hear_of_a_higher_one = [&c] {
    message answer = c.tick(c.deadline()).send.front();
    EXPECT_EQ(std::exchange(answer.type, message_type::answer), message_type::election);
    answer.from = answer.priority = 2;
    answer.to = 1;
    c.receive(answer, 0s);
    return c.role();
  };
  EXPECT_EQ(stand_and_hear_of_a_higher_one(), role::joining);
  EXPECT_EQ(stand_and_hear_of_a_higher_one(), role::candidate);
  c.tick(c.deadline());
  EXPECT_EQ(c.epoch(), 1u);  // which it claims
  c.tick(c.deadline());
  EXPECT_EQ(stand_and_hear_of_a_higher_one(), role::joining);
}

// Returns the reply of `to` to a claim.
std::optional<bool> agrees(cluster& c, node_id from, node_id to, epoch_t epoch) {
  message claim = c.made(message_type::claim, from, to);
  claim.epoch = epoch;
  const auto consent = c.reply(claim, message_type::consent);
  return consent ? std::optional(consent->granted) : std::nullopt;
}

TEST(election_gate, a_node_consents_to_one_leader_in_an_epoch_even_across_crashes) {
  cluster c(3);
  EXPECT_EQ(agrees(c, 1, 2, 4), true);
  EXPECT_EQ(agrees(c, 3, 2, 4), false);
  EXPECT_EQ(agrees(c, 1, 2, 4), true);
  c.crash(2);
  c.start(2);
  EXPECT_EQ(agrees(c, 3, 2, 4), false);
  EXPECT_EQ(agrees(c, 3, 2, 3), false);
  EXPECT_EQ(agrees(c, 3, 2, 5), true);
}

TEST(election_gate, a_node_that_hears_a_leader_consents_to_no_other) {
  cluster c(3);
  c.elect();
  EXPECT_EQ(agrees(c, 2, 1, 9), false);
  EXPECT_EQ(agrees(c, 2, 3, 9), false);
  EXPECT_EQ(c[1].epoch(), 1u);
  EXPECT_EQ(c[1].leader(), 3u);
  EXPECT_EQ(agrees(c, 3, 1, 9), true);  // except to its own leader, which then no longer leads
  EXPECT_EQ(c[1].role(), role::joining);
}

// Node 1 has claimed an epoch and waits for consents.
void make_claimant(cluster& c) {
  c.elect();
  for (const node_id id : c.all()) {
    if (id != 1) c.crash(id);
  }
  c.perform(1, c[1].suspect(c[1].leader(), "silent", c.now));
  const effects& asking = c[1].connected(2, c.now);
  ASSERT_EQ(asking.send.size(), 1u);
  ASSERT_EQ(asking.send[0].type, message_type::election);
  const std::uint64_t round = asking.send[0].round;
  for (const node_id id : c.all()) {
    if (id == 1) continue;
    message answer = c.made(message_type::answer, id, 1);
    answer.round = round;
    answer.priority = 0;
    c.receive(answer);
  }
}

TEST(election_gate, consents_count_once_and_for_their_epoch) {
  cluster c(5);
  make_claimant(c);
  ASSERT_EQ(c[1].epoch(), 2u);
  ASSERT_EQ(c[1].role(), role::candidate);
  message consent = c.made(message_type::consent, 2, 1);
  consent.granted = true;
  consent.from = 3;
  c.receive(consent);  // to a claim of epoch 1
  consent.epoch = 2;
  consent.granted = false;
  consent.from = 4;
  c.receive(consent);
  consent.granted = true;
  consent.from = 2;
  c.receive(consent);
  c.receive(consent);
  EXPECT_EQ(c[1].role(), role::candidate);
  consent.from = 5;
  const effects& won = c[1].receive(consent, c.now);
  EXPECT_EQ(c[1].role(), role::leader);
  ASSERT_EQ(won.send.size(), 4u);
  EXPECT_EQ(won.send[0].type, message_type::coordinator);
}

TEST(election_gate, a_claim_is_resent_on_a_new_connection_and_abandoned_after_a_timeout) {
  cluster c(5);
  make_claimant(c);
  const effects& greeting = c[1].connected(4, c.now);
  ASSERT_EQ(greeting.send.size(), 1u);
  EXPECT_EQ(greeting.send[0].type, message_type::claim);
  EXPECT_EQ(greeting.send[0].epoch, 2u);
  c.run(answer_timeout * 3 / 2);
  EXPECT_EQ(c[1].role(), role::joining);
  EXPECT_EQ(c[1].last_change(), "epoch 2: a majority did not agree to it in time");
}

TEST(election_gate, a_claimant_follows_the_winner_of_its_epoch) {
  cluster c(5);
  make_claimant(c);
  message coordinator = c.made(message_type::coordinator, 2, 1);
  coordinator.epoch = 2;
  c.receive(coordinator);
  EXPECT_EQ(c[1].leader(), 2u);
  EXPECT_EQ(c.nodes.at(1).hard, (hard_state{2, 1}));
}

TEST(election_gate, a_node_stops_when_it_sees_two_leaders_of_one_epoch) {
  cluster c(3);
  c.elect();
  message other = c.made(message_type::heartbeat, 2, 1);
  EXPECT_THROW(c.receive(other), rule_broken);
  other.to = 3;
  EXPECT_EQ(c[3].receive(other, c.now).broken, "nodes 3 and 2 both lead epoch 1");
}

TEST(election_gate, where_consents_may_be_lost_a_second_leader_learns_of_the_first) {
  core_options chosen;
  chosen.outlasts_lost_consents = true;
  cluster c(3, chosen);
  c.elect();
  const effects& answered = c[1].receive(c.made(message_type::heartbeat, 2, 1), c.now);
  EXPECT_EQ(answered.broken, "");
  ASSERT_EQ(answered.send.size(), 1u);
  EXPECT_EQ(answered.send[0].leader, 3u);
  EXPECT_EQ(c[1].leader(), 3u);
}

TEST(election_gate, a_majority_is_counted_among_the_current_members) {
  cluster c(3);
  c.elect();
  c.change_members({1, 2, 3, 4, 5});  // the new members are not running
  c.run(2 * timeout);
  EXPECT_EQ(c.leader(), 3u);
  c.crash(1);
  EXPECT_TRUE(c.run_until([&] { return c[3].role() != role::leader; }, 2 * timeout));
  c.change_members({2, 3});
  EXPECT_TRUE(c.run_until([&] { return c.leader_of({2, 3}) != 0; }));
}

// --- without the gate

TEST(election_without_gate, each_side_of_a_partition_has_a_leader_and_the_later_epoch_stays) {
  cluster c(5, without_gate());
  c.elect();
  c.partition({{4, 5}, {1, 2, 3}});
  ASSERT_TRUE(c.run_until([&] { return c.leader_of({1, 2, 3}) == 3; }));
  EXPECT_EQ(c.leader_of({4, 5}), 5u);
  EXPECT_EQ(c[3].epoch(), 2u);
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c.leader() != 0; }));
  EXPECT_EQ(c.leader(), 3u);
  EXPECT_EQ(c[3].epoch(), 2u);
}

TEST(election_without_gate, two_leaders_of_one_epoch_begin_a_later_one_when_they_meet) {
  cluster c(5, without_gate());
  c.elect();
  c.crash(5);
  c.partition({{1, 2}, {3, 4}});
  ASSERT_TRUE(c.run_until([&] { return c.leader_of({1, 2}) == 2 && c.leader_of({3, 4}) == 4; }));
  ASSERT_EQ(c[2].epoch(), c[4].epoch());
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c.leader() != 0; }));
  EXPECT_EQ(c.leader(), 4u);
  EXPECT_EQ(c[4].epoch(), 3u);
  EXPECT_EQ(c.leaders[3], std::set<node_id>{4});
}

TEST(election_without_gate, a_node_follows_one_leader_in_an_epoch_even_across_crashes) {
  cluster c(4, without_gate());
  c.elect();  // 4 leads epoch 1
  c.crash(4);
  c.crash(1);
  c.start(1);
  message second = c.made(message_type::coordinator, 2, 1);  // of epoch 1
  const auto reply = c.reply(second, message_type::heartbeat_reply);
  ASSERT_TRUE(reply);
  EXPECT_EQ(reply->leader, 4u);
  EXPECT_EQ(c[1].leader(), 0u);
}

TEST(election_without_gate, a_leader_campaigns_again_when_its_epoch_has_another_leader) {
  cluster c(3, without_gate());
  c.elect();
  message reply = c.made(message_type::heartbeat_reply, 1, 3);
  reply.leader = 2;
  c.receive(reply);
  EXPECT_EQ(c[3].role(), role::candidate);
  EXPECT_EQ(c[3].last_change(), "epoch 1: node 2 has led the same epoch");
  EXPECT_EQ(c.elect(), 3u);
  EXPECT_EQ(c[3].epoch(), 2u);
}

TEST(election_without_gate, a_leader_steps_down_for_a_later_epoch_known_from_elsewhere) {
  cluster c(3);
  const node_id before = c.elect();
  const epoch_t epoch = c[before].epoch();
  c.perform(before, c[before].hear_of_epoch(epoch, c.now));
  EXPECT_EQ(c.leader(), before) << "that is its own";
  c.perform(before, c[before].hear_of_epoch(epoch + 3, c.now));
  EXPECT_NE(c[before].role(), role::leader);
  EXPECT_GT(c[c.elect()].epoch(), epoch + 3);
}

TEST(election_without_gate, a_leader_without_followers_keeps_leading) {
  cluster c(3, without_gate());
  c.elect();
  c.isolate(3);
  c.run(20 * timeout);
  EXPECT_EQ(c[3].role(), role::leader);
  EXPECT_EQ(c.leader_of({1, 2}), 2u);
}

}  // namespace
}  // namespace lockstep::election::test
