// Separately founded groups stay separate, and committed records stay committed.
#include "raft/node_group.hpp"

namespace lockstep::raft::test {
namespace {

/// Starts the nodes again, those named by `elsewhere` in another folder.
void restart_in(group& of, std::vector<std::size_t> restarted, const std::string& folder) {
  for (const std::size_t i : restarted) {
    if (of.nodes[i]) of.world.nodes()[i]->crash();
    of.folders[i] = folder;
  }
  for (const std::size_t i : restarted) of.world.nodes()[i]->start();
}

bool has(const group& of, std::size_t i, const std::string& command) {
  const std::vector<std::string>& applied = of.machines[i]->applied;
  return std::find(applied.begin(), applied.end(), command) != applied.end();
}

TEST(raft_identity, all_nodes_know_the_group_that_their_first_leader_has_founded) {
  group of(1);
  ASSERT_TRUE(of.goes_on(20));
  const auto all_know = [&] {
    return std::all_of(of.nodes.begin(), of.nodes.end(),
                       [](const node_type* each) { return each && each->status().group != 0; });
  };
  ASSERT_TRUE(of.world.run_until(all_know, 10s));
  const group_id first = of.nodes[0]->status().group;
  for (const node_type* const each : of.nodes) EXPECT_EQ(each->status().group, first);
  EXPECT_TRUE(of.nodes[0]->status().is_new);

  for (const auto& each : of.world.nodes()) each->lose_power(sim::power_cut::seeded(7));
  for (const auto& each : of.world.nodes()) each->start();
  ASSERT_TRUE(of.goes_on(20));
  for (const node_type* const each : of.nodes) EXPECT_EQ(each->status().group, first);
  EXPECT_FALSE(of.nodes[0]->status().is_new);
}

// An operator starts two of three nodes in the wrong folder.
TEST(raft_identity, a_majority_that_starts_empty_takes_nothing_from_a_node_that_has_data) {
  for (std::uint64_t seed = 1; seed <= 2; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    group of(seed);
    ASSERT_TRUE(of.goes_on(20));
    const std::vector<std::string> paid = of.acknowledged;
    const auto all_have = [&] {
      return std::all_of(of.machines.begin(), of.machines.end(),
                         [&](const auto& each) { return each->applied.size() >= paid.size(); });
    };
    ASSERT_TRUE(of.world.run_until(all_have, 10s));

    of.world.nodes()[2]->crash();
    restart_in(of, {0, 1}, "/other");
    ASSERT_TRUE(of.goes_on(5));
    restart_in(of, {0, 1}, "/other");
    of.world.nodes()[2]->start();
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[2] && !of.nodes[2]->status().refused.empty(); }, 30s));
    EXPECT_NE(of.nodes[2]->status().refused.find("founded apart"), std::string::npos);
    ASSERT_TRUE(of.goes_on(20)) << "the other two are a group of their own";
    EXPECT_TRUE(has(of, 2, paid.back()));
    EXPECT_EQ(of.nodes[2]->core().leader(), 0U);

    restart_in(of, {0, 1}, "/data");
    ASSERT_TRUE(of.goes_on(20));
    for (std::size_t i = 0; i < of.size; ++i) {
      ASSERT_TRUE(of.world.run_until([&] { return has(of, i, of.acknowledged.back()); }, 30s));
      for (const std::string& each : paid) EXPECT_TRUE(has(of, i, each)) << each;
    }
  }
}

TEST(raft_identity, founders_with_different_lists_report_both) {
  group of(4);
  for (const auto& each : of.world.nodes()) each->crash();
  of.named[1] = {{1, "n1:7000"}, {2, "n2.example:7000"}, {3, "n3:7000"}};
  of.folders.assign(of.size, "/fresh");
  std::string told;
  for (const auto& each : of.world.nodes()) {
    each->on_end = [&told](sim::node& ended) { told += ended.failure_text(); };
    each->start();
  }
  ASSERT_TRUE(of.world.run_until([&] { return !told.empty(); }, 60s));
  EXPECT_NE(told.find("1=n1:7000, 2=n2.example:7000, 3=n3:7000"), std::string::npos) << told;
  EXPECT_NE(told.find("1=n1:7000, 2=n2:7000, 3=n3:7000"), std::string::npos) << told;
}

TEST(raft_identity, a_group_of_one_is_not_started_again_with_founders_that_are_new) {
  group of(3, node_options(), 3);
  for (const auto& each : of.world.nodes()) each->crash();
  of.folders[0] = "/alone";
  of.named[0] = {{1, "n1:7000"}};
  of.world.nodes()[0]->start();
  ASSERT_TRUE(of.goes_on(5));
  of.world.nodes()[0]->crash();
  of.named.clear();
  for (const auto& each : of.world.nodes()) each->start();
  ASSERT_TRUE(of.world.run_until([&] { return !of.world.nodes()[0]->running(); }, 30s));
  const std::string why = of.world.nodes()[0]->failure_text();
  EXPECT_NE(why.find("its group has the members 1, and 2, 3 would found another one"), std::string::npos) << why;

  of.named[0] = {{1, "n1:7000"}};
  of.world.nodes()[0]->start();
  ASSERT_TRUE(of.goes_on(5)) << "as before";
}

TEST(raft_identity, founders_that_were_all_replaced_may_still_be_named) {
  group of(5, node_options(), 4);
  of.founders = 1;
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[0] && of.nodes[0]->core().role() == role::leader; }, 30s));
  of.run_on(0, [](sim::env&, node_type& node) -> awaitable<void> {
    change_list all;
    for (const node_id id : {2U, 3U, 4U})
      all.changes.push_back({change_type::add_voter, id, "n" + std::to_string(id) + ":7000"});
    all.changes.push_back({change_type::remove, 1, ""});
    all.how = transition::joint_auto_leave;
    change_error why{};
    (void)co_await node.change_members(all, 10s, why);
  });
  const auto removed = [&] { return !of.nodes[0]->core().members().is_member(1); };
  ASSERT_TRUE(of.world.run_until(removed, 30s));
  of.world.nodes()[0]->crash();
  of.world.nodes()[0]->start();
  EXPECT_TRUE(of.world.run_until([&] { return of.nodes[0] != nullptr; }, 10s));
}

// An operator gives a wrong port to ADD.
TEST(raft_identity, a_node_of_another_group_that_is_added_goes_on_as_it_was) {
  group of(2, node_options(), 2);
  for (const auto& each : of.world.nodes()) each->crash();
  for (std::size_t i = 0; i < of.size; ++i) {
    of.folders[i] = "/alone";
    of.named[i] = {{i + 1, "n" + std::to_string(i + 1) + ":7000"}};
    of.world.nodes()[i]->start();
  }
  const auto both_lead = [&] {
    return std::all_of(of.nodes.begin(), of.nodes.end(),
                       [](const node_type* each) { return each && each->core().role() == role::leader; });
  };
  ASSERT_TRUE(of.world.run_until(both_lead, 30s));
  ASSERT_TRUE(of.goes_on(20));
  error_code added;
  of.run_on(0, [&](sim::env&, node_type& node) -> awaitable<void> {
    change_error why{};
    added = co_await node.add(2, "n2:7000", 5s, why);
  });
  EXPECT_FALSE(added) << added.message();
  const auto both_say_why = [&] {
    return std::all_of(of.nodes.begin(), of.nodes.end(),
                       [](const node_type* each) { return each && !each->status().refused.empty(); });
  };
  ASSERT_TRUE(of.world.run_until(both_say_why, 10s));
  EXPECT_NE(of.nodes[0]->status().members[0].trouble.find("belongs to group"), std::string::npos)
      << of.nodes[0]->status().members[0].trouble;
  of.world.run_for(10s);
  EXPECT_TRUE(both_lead());
  const std::size_t before = of.machines[1]->applied.size();
  EXPECT_TRUE(of.world.run_until([&] { return of.machines[1]->applied.size() > before + 10; }, 30s));
}

TEST(raft_identity, a_node_knows_after_a_restart_what_was_committed_before) {
  group of(4);
  ASSERT_TRUE(of.goes_on(50));
  const std::size_t alone = (of.leader() + 1) % 3;
  const index_t applied = of.nodes[alone]->applied();
  ASSERT_GE(applied, 20U);
  for (const auto& each : of.world.nodes()) each->crash();
  of.world.nodes()[alone]->start();
  EXPECT_TRUE(of.world.run_until([&] { return of.nodes[alone] && of.nodes[alone]->applied() >= applied; }, 1s))
      << "without help from another node";
}

// The disks of a majority are restored from older copies, and new records reuse the indexes of committed ones.
TEST(raft_identity, a_leader_that_lacks_what_is_committed_here_is_refused) {
  for (std::uint64_t seed = 1; seed <= 2; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    node_options options;
    options.log.segment_bytes = 64 << 10;  // copied below
    group of(seed, options);
    ASSERT_TRUE(of.goes_on(20));
    for (const auto& each : of.world.nodes()) each->crash();
    std::map<std::string, std::vector<std::byte>> copies[2];
    for (std::size_t i = 0; i < 2; ++i) {
      sim::disk& disk = of.world.nodes()[i]->storage;
      for (const std::string& path : disk.files()) copies[i][path] = *disk.bytes(path);
    }
    for (const auto& each : of.world.nodes()) each->start();
    ASSERT_TRUE(of.goes_on(20));
    const std::string last = of.acknowledged.back();
    ASSERT_TRUE(of.world.run_until([&] { return has(of, 2, last); }, 10s));
    for (const auto& each : of.world.nodes()) each->crash();
    for (std::size_t i = 0; i < 2; ++i) {
      sim::disk& disk = of.world.nodes()[i]->storage;
      for (const auto& [path, bytes] : copies[i]) disk.replace("/older" + path, bytes);
      of.folders[i] = "/older/data";
      of.world.nodes()[i]->start();
    }
    ASSERT_TRUE(of.goes_on(30));
    of.world.nodes()[2]->start();
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[2] && !of.nodes[2]->status().refused.empty(); }, 30s));
    EXPECT_NE(of.nodes[2]->status().refused.find("knows to be committed"), std::string::npos);
    of.world.run_for(3s);
    EXPECT_TRUE(has(of, 2, last));
    ASSERT_TRUE(of.nodes[2]);
    EXPECT_EQ(of.nodes[2]->core().leader(), 0U);
  }
}

}  // namespace
}  // namespace lockstep::raft::test
