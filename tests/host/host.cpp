#include "lockstep/raft/host.hpp"

#include "host/hosts.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace lockstep::test {
namespace {

using testing::HasSubstr;

std::uint64_t events_while_idle(hosts& c) {
  c.world.run_for(11s);  // the members compare their states 10 s after the last record
  const std::uint64_t before = c.world.events();
  c.world.run_for(60s);
  return c.world.events() - before;
}

TEST(host, each_pair_of_machines_has_one_connection) {
  hosts c(3, 20);
  c.start_all();
  c.commit_everywhere("a");
  EXPECT_EQ(c.world.net().open_connections(), 3U);
  for (const mux::machine_status& each : c[2].machines()) EXPECT_TRUE(each.connected) << each.trouble;
}

TEST(host, idle_groups_cause_no_events_even_while_a_machine_is_down) {
  hosts one(3, 1), many(3, 30);
  for (hosts* const c : {&one, &many}) {
    c->start_all();
    c->commit_everywhere("a");
  }
  EXPECT_LT(events_while_idle(many), events_while_idle(one) * 3 / 2);
  for (hosts* const c : {&one, &many}) c->machines[3].node->lose_power({});
  EXPECT_LT(events_while_idle(many), events_while_idle(one) * 3 / 2);
}

TEST(host, a_machine_that_returns_to_quiet_groups_catches_up) {
  hosts c(3, 5);
  c.start_all();
  c.commit_everywhere("a");
  c.machines[1].node->lose_power({});
  c.commit_everywhere("b");
  c.world.run_for(60s);
  c.start_machine(1);
  c.world.run_for(1s);
  for (raft::group_number group = 0; group < 5; ++group) EXPECT_EQ(c.text_of(1, group), "ab");
}

std::vector<int> leaders_by_machine(hosts& c, raft::group_number groups) {
  std::vector<int> counts(c.machines.size());
  for (raft::group_number group = 0; group < groups; ++group) ++counts[c.commit(group, "x") - 1];
  return counts;
}

TEST(host, spreads_its_leaders_after_each_start_and_loss_of_a_machine) {
  hosts c(3, 12);
  c.start_all();
  c.world.run_for(10s);
  EXPECT_THAT(leaders_by_machine(c, 12), testing::ElementsAre(4, 4, 4));
  c.machines[1].node->lose_power({});
  c.world.run_for(10s);
  EXPECT_THAT(leaders_by_machine(c, 12), testing::ElementsAre(0, 6, 6));
  c.start_machine(1);
  c.world.run_for(10s);
  EXPECT_THAT(leaders_by_machine(c, 12), testing::ElementsAre(4, 4, 4));

  const hosts::work move = [](hosts::host::node_type& node, tape&) -> awaitable<void> {
    (void)co_await node.transfer(2);
  };
  EXPECT_FALSE(c.on(1, c[1].with(0, move)));
  c.world.run_for(60s);
  EXPECT_EQ(c.commit(0, "x"), 2U) << "a transfer by hand lasts";
}

TEST(host, a_machine_with_a_lower_priority_gets_no_turn) {
  hosts c(3, 12);
  c.start_machine(1);
  c.start_machine(2);
  c.options.group.core.priority = 50;
  c.start_machine(3);
  c.world.run_for(10s);
  EXPECT_THAT(leaders_by_machine(c, 12), testing::ElementsAre(6, 6, 0));
}

TEST(host, its_groups_have_new_leaders_within_150_ms_of_a_kill) {
  for (const node_id killed : {1U, 3U}) {  // the machine that dials, and one that is dialled
    hosts c(3, 6);
    c.start_all();
    c.world.run_for(10s);
    c.machines[killed].node->crash();
    c.world.run_for(130ms);
    const duration before = c.world.elapsed();
    c.commit(static_cast<raft::group_number>(killed - 1), "a");
    EXPECT_LT(c.world.elapsed() - before, 20ms);
  }
}

TEST(host, groups_that_wait_together_share_a_sync) {
  hosts c(1, 30);
  c.start_all();
  c.commit_everywhere("a");
  const sim::disk& disk = c.machines[1].node->storage;
  const std::uint64_t before = disk.operations(sim::op_kind::datasync);
  std::vector<started<raft::outcome>> proposals;
  for (raft::group_number group = 0; group < 30; ++group) {
    proposals.push_back(start(c.machines[1].env->get_executor(), c[1].propose(group, as_bytes("b"), 5s)));
  }
  c.world.run_for(1s);
  for (started<raft::outcome>& each : proposals) EXPECT_TRUE(each.result().ok());
  // The first group may begin one alone, and one is for the journal's watermark.
  EXPECT_LE(disk.operations(sim::op_kind::datasync) - before, 3U);

  c.machines[1].node->lose_power({});
  c.start_machine(1);
  c.commit_everywhere("c");
  for (raft::group_number group = 0; group < 30; ++group) EXPECT_EQ(c.text_of(1, group), "abc");
}

TEST(host, a_new_machine_joins_a_group_by_a_snapshot_larger_than_the_window) {
  hosts c(3, 1);
  c.options.group.snapshot_after_bytes = c.options.group.log.segment_bytes = 64 << 10;
  c.options.group.keep_log_bytes = 0;
  c.start_all();
  node_id leader = 0;
  for (int i = 0; i < 8; ++i) leader = c.commit(0, std::string(200'000, 'x'));
  c.options.machines[4] = hosts::address_of(4);
  c.start_machine(4);
  c.on(4, c[4].add(0, {}));
  for (const node_id id : {1U, 2U, 3U}) c[id].set_machine(4, hosts::address_of(4));
  const hosts::work add = [](hosts::host::node_type& node, tape&) -> awaitable<void> {
    raft::change_error why{};
    EXPECT_GT(node.log().base().index, 0U);
    const error_code failed = co_await node.add(4, "host", 5s, why);
    EXPECT_FALSE(failed);
  };
  EXPECT_FALSE(c.on(leader, c[leader].with(0, add)));
  c.world.run_for(5s);
  EXPECT_EQ(c.text_of(4, 0).size(), 1'600'000U);

  c[1].forget_machine(4);
  c.world.run_for(5s);
  EXPECT_EQ(c.world.net().open_connections(), 5U);
}

TEST(host, a_removed_leader_is_replaced_and_can_be_added_again) {
  hosts c(3, 2);
  c.start_all();
  const node_id first = c.commit(1, "a");
  c.world.run_for(10s);
  c.on(first, c[first].remove(1));
  EXPECT_EQ(c.on(first, c[first].propose(1, as_bytes("x"), 1s)).error, errc::closed);
  EXPECT_NE(c.commit(1, "b"), first);
  c.on(first, c[first].add(1, {1, 2, 3}));
  c.world.run_for(3s);
  EXPECT_EQ(c.text_of(first, 1), "ab");
  EXPECT_EQ(error_of([&] { c.on(first, c[first].add(1, {})); }), std::errc::invalid_argument);
}

TEST(host, a_damaged_member_is_rebuilt_from_its_group) {
  hosts c(3, 2);
  c.start_all();
  c.commit_everywhere("a");
  c.commit_everywhere("b");
  c.world.run_for(1s);
  sim::node& damaged = *c.machines[2].node;
  const auto closing = start(c.machines[2].env->get_executor(), c[2].close());
  ASSERT_TRUE(c.world.run_until([&] { return !damaged.running(); }, 10s));
  damaged.storage.flip_bit("/data/group-1/log/" + log_files::segment_name(1), log_format::segment_header_bytes + 40);
  c.start_machine(2);
  c.world.run_for(5s);
  EXPECT_TRUE(damaged.storage.exists("/data/group-1/refill"));
  EXPECT_EQ(c.text_of(2, 1), "ab");
}

TEST(host, warns_of_the_torn_tail_of_its_journal) {
  std::string warnings;
  hosts c(1, 1);
  c.options.on_damage = [&](raft::group_number, const std::string& text) { warnings += text; };
  c.start_all();
  c.commit(0, "a");
  c.machines[1].node->crash();
  sim::disk& disk = c.machines[1].node->storage;
  const std::string path = "/data/journal/" + log_files::segment_name(1);
  disk.flip_bit(path, disk.bytes(path)->size() - 1);
  c.start_machine(1);
  EXPECT_THAT(warnings, testing::StartsWith("/data/journal: cut off a torn tail from record"));
  EXPECT_THAT(warnings, testing::EndsWith("A copy is in /data/journal/1.torn"));
  EXPECT_TRUE(disk.exists("/data/journal/1.torn"));
}

TEST(host, a_member_whose_folder_is_gone_does_not_vote_until_it_is_refilled) {
  std::string warnings;
  hosts c(3, 2);
  c.options.on_damage = [&](raft::group_number group, const std::string& text) {
    warnings += std::to_string(group) + ": " + text;
  };
  c.start_all();
  c.commit_everywhere("a");
  c.world.run_for(1s);
  c.machines[3].node->crash();
  c.commit_everywhere("b");
  c.machines[1].node->crash();
  c.machines[2].node->crash();
  c.machines[2].node->storage.lose("/data/group-1");
  c.start_machine(2);
  c.start_machine(3);
  c.world.run_for(20s);
  EXPECT_THAT(warnings, testing::StartsWith("1: /data/group-1 is gone"));
  for (const node_id id : {2U, 3U}) EXPECT_EQ(c.on(id, c[id].propose(1, as_bytes("x"), 1s)).error, errc::not_leader);
  c.start_machine(1);
  c.commit(1, "c");
  c.machines[1].node->crash();
  c.start_machine(1);
  c.world.run_for(10s);
  EXPECT_EQ(c.text_of(2, 1), "abc");
}

TEST(host, a_host_without_its_journal_does_not_start) {
  for (const char* also_lost : {"/data/known", "/data/parts"}) {
    hosts c(1, 2);
    c.start_all();
    c.commit_everywhere("a");
    sim::node& machine = *c.machines[1].node;
    machine.crash();
    machine.storage.lose("/data/journal");
    machine.storage.lose(also_lost);
    EXPECT_THROW(c.start_machine(1), std::runtime_error);
    EXPECT_THAT(machine.failure_text(), HasSubstr("/data/journal is missing or empty"));
    EXPECT_FALSE(machine.storage.exists("/data/journal"));
  }
}

TEST(host, the_only_member_is_founded_again_only_after_remove) {
  hosts c(1, 2);
  c.start_all();
  c.commit_everywhere("a");
  c.on(1, c[1].remove(0));
  sim::node& machine = *c.machines[1].node;
  machine.crash();
  machine.storage.lose("/data/group-0");
  c.start_machine(1);
  EXPECT_EQ(c.text_of(1, 0), "");
  machine.crash();
  machine.storage.lose("/data/group-1");
  EXPECT_THROW(c.start_machine(1), std::runtime_error);
  EXPECT_THAT(machine.failure_text(), HasSubstr("/data/known/1 lists it"));
}

TEST(host, a_failure_ends_run_and_names_the_group) {
  hosts c(1, 3);
  c.start_all();
  c.commit_everywhere("a");
  sim::node& failing = *c.machines[1].node;
  failing.storage.inject({.kinds = {sim::op_kind::pwrite}, .path_contains = "group-2/log"});
  const auto proposal = start(c.machines[1].env->get_executor(), c[1].propose(2, as_bytes("b"), 1s));
  ASSERT_TRUE(c.world.run_until([&] { return !failing.running(); }, 10s));
  EXPECT_THAT(failing.failure_text(), HasSubstr("group 2: "));
}

TEST(host, a_second_process_with_a_connected_id_is_refused) {
  hosts c(2, 1);
  c.start_all();
  c.commit(0, "a");
  peer_info twin;
  twin.node = 1;
  twin.purpose = raft::host_purpose;
  twin.features = 12345;
  const std::optional<refusal> refused = c[2].hello().admit(twin);
  ASSERT_TRUE(refused);
  EXPECT_THAT(refused->reason, HasSubstr("another process is connected as node 1"));
}

}  // namespace
}  // namespace lockstep::test
