// Followers that need records which their leader has compacted (paper, section 7).
#include "cluster.hpp"

#include <gtest/gtest.h>

namespace lockstep::raft::test {
namespace {

void commit(cluster& c, node_id leader, int count) {
  for (int i = 0; i < count; ++i) c.propose(leader, "record");
  c.settle();
}

// Node 1 leads and has compacted its log; node 3 was away in the meantime.
void compact_without(cluster& c, node_id away) {
  c.elect(1);
  c.isolate(away);
  commit(c, 1, 10);
  c.compact(1);
}

bool catches_up(cluster& c, node_id id) {
  return c.run_until([&] { return c[id].commit() == c[c.leader()].commit(); }, 10 * timeout);
}

TEST(raft_snapshots, a_throttled_follower_gets_a_snapshot_after_compaction) {
  core_options small_window;
  small_window.in_flight.messages = 1;
  cluster c(3, small_window);
  c.elect(1);
  c.slow_disks = {3};
  commit(c, 1, 10);
  ASSERT_TRUE(c[1].progress_of(3)->is_paused());
  c.compact(1);
  c.slow_disks.clear();
  EXPECT_TRUE(catches_up(c, 3));
  EXPECT_EQ(c.nodes.at(3).snap->at, c.nodes.at(1).snap->at);
  commit(c, 1, 3);
  EXPECT_EQ(c.nodes.at(3).log.last(), c.nodes.at(1).log.last());
}

TEST(raft_snapshots, a_fully_compacted_leader_sends_a_snapshot_to_an_empty_follower) {
  cluster c(3);
  c.elect(1);
  commit(c, 1, 10);
  c.compact(1);
  ASSERT_EQ(c.nodes.at(1).log.base(), c.nodes.at(1).log.last());
  c.add(4, {});
  error_code ec;
  c.change_members(1, {transition::simple, {{change_type::add_voter, 4, ""}}}, ec);
  EXPECT_TRUE(catches_up(c, 4));
  EXPECT_EQ(c.nodes.at(4).snap->at.index, 11u);
  EXPECT_EQ(c[4].members(), c[1].members());
}

TEST(raft_snapshots, a_failed_snapshot_is_retried_from_the_follower_s_position) {
  cluster c(3);
  compact_without(c, 3);
  c.installs_at_once = false;
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c[1].progress_of(3)->state() == progress::state_t::snapshot; }));
  EXPECT_EQ(c[1].progress_of(3)->pending_snapshot(), 11u);
  c[1].snapshot_failed(3);
  EXPECT_EQ(c[1].progress_of(3)->state(), progress::state_t::probe);
  EXPECT_EQ(c[1].progress_of(3)->next(), c[1].progress_of(3)->match() + 1);
  c.settle();
  EXPECT_EQ(c[1].progress_of(3)->pending_snapshot(), 11u);
  c.installs_at_once = true;
  c.install(3);
  c.settle();
  EXPECT_EQ(c[1].progress_of(3)->match(), c.last(1));
}

TEST(raft_snapshots, a_snapshot_that_arrives_too_late_is_not_needed) {  // paper, figure 13, step 6
  cluster c(3);
  compact_without(c, 3);
  c.installs_at_once = false;
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c[1].progress_of(3)->state() == progress::state_t::snapshot; }));
  // Another leader, which has all of its log, is faster than the snapshot.
  c.crash(1);
  ASSERT_TRUE(c.run_until([&] { return c.leader() == 2 && c.last(3) == c.last(2); }));
  commit(c, 2, 3);
  const position before = c.nodes.at(3).log.last();
  c.install(3);
  EXPECT_EQ(c.nodes.at(3).log.last(), before);
  EXPECT_FALSE(c.nodes.at(3).snap);
}

TEST(raft_snapshots, removing_the_follower_during_a_transfer_does_no_harm) {
  cluster c(4);
  compact_without(c, 3);
  c.installs_at_once = false;
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c[1].progress_of(3)->state() == progress::state_t::snapshot; }));
  error_code ec;
  c.change_members(1, {transition::simple, {{change_type::remove, 3, ""}}}, ec);
  c.settle();
  c.install(3);
  c[1].snapshot_failed(3);
  commit(c, 1, 1);
  EXPECT_EQ(c[1].progress_of(3), nullptr);
  EXPECT_EQ(c[1].commit(), c.last(1));
  EXPECT_EQ(c[3].commit(), 11u);
}

TEST(raft_snapshots, an_old_snapshot_is_answered_with_the_follower_s_position) {
  cluster c(3);
  c.elect(1);
  commit(c, 1, 3);
  c.slow_disks = {3};
  commit(c, 1, 3);
  c.links[{3, 1}].clear();
  message offer = c.made(message_type::snapshot_offer, 1, 3);
  for (const index_t index : {2u, 4u, 7u}) {
    offer.at = *c.nodes.at(1).log.position_at(index);
    c.receive(offer);
    EXPECT_EQ(c.take(message_type::append_response, 3, 1)->index, 4u) << index;  // the durable index
  }
  EXPECT_EQ(c.last(3), 7u);
  EXPECT_FALSE(c.nodes.at(3).snap);
}

TEST(raft_snapshots, a_snapshot_carries_the_configuration_that_was_in_force) {
  cluster c(4);
  c.elect(1);
  c.isolate(4);
  error_code ec;
  c.change_members(1, {transition::simple, {{change_type::remove, 3, ""}}}, ec);
  commit(c, 1, 3);
  c.compact(1);
  c.change_members(1, {transition::simple, {{change_type::add_learner, 3, ""}}}, ec);
  c.settle();
  c.heal();
  EXPECT_TRUE(catches_up(c, 4));
  ASSERT_TRUE(c.nodes.at(4).snap);
  EXPECT_FALSE(c.nodes.at(4).snap->config.is_member(3));
  EXPECT_EQ(c[4].members(), c[1].members());
}

TEST(raft_snapshots, a_snapshot_replaces_uncommitted_configurations) {
  cluster c(3);
  c.elect(3);
  c.isolate(3);
  error_code ec;
  c.change_members(3, {transition::simple, {{change_type::remove, 2, ""}}}, ec);
  c.sync(3);
  ASSERT_TRUE(c.run_until([&] { return c.leader() != 0 && c.leader() != 3; }));
  const node_id leader = c.leader();
  commit(c, leader, 10);
  c.compact(leader);
  c.heal();
  EXPECT_TRUE(catches_up(c, 3));
  ASSERT_TRUE(c.nodes.at(3).snap);
  EXPECT_EQ(c[3].members(), cluster::first_voters(3));
}

TEST(raft_snapshots, installing_a_snapshot_ends_a_campaign) {
  cluster c(3);
  c.elect(1);
  c.isolate(3);
  error_code ec;
  c.change_members(1, {transition::simple, {{change_type::add_learner, 3, ""}}}, ec);
  commit(c, 1, 3);
  c.compact(1);
  c.installs_at_once = false;
  c.heal();
  ASSERT_TRUE(c.run_until([&] { return c[1].progress_of(3)->state() == progress::state_t::snapshot; }));
  c.wake(3);
  ASSERT_EQ(c[3].role(), role::pre_candidate);
  c.install(3);
  EXPECT_EQ(c[3].role(), role::follower);
  message promise = c.made(message_type::vote_response, 2, 3);
  promise.term = c[3].term() + 1;
  promise.pre = promise.granted = true;
  c.receive(promise);
  EXPECT_EQ(c[3].role(), role::follower);
}

TEST(raft_snapshots, a_node_that_restarts_from_a_snapshot_continues_after_it) {
  cluster c(3);
  c.elect(1);
  commit(c, 1, 5);
  for (const node_id id : id_set{1, 2, 3}) {
    c.compact(id);
    c.crash(id);
    c.start(id);
    EXPECT_EQ(c[id].commit(), 6u);
  }
  const node_id leader = c.elect();
  commit(c, leader, 5);
  EXPECT_EQ(c[leader].commit(), 12u);
}

}  // namespace
}  // namespace lockstep::raft::test
