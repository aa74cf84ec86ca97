// Operating a group of raft_nodes: changed addresses, a lost majority, and stopping the leader.
#include "support/raft_group.hpp"

#include <filesystem>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

/// A node's command with other addresses than the group was founded with.
std::vector<std::string> moved(const raft_group& group, raft_group::id id, const std::string& listen,
                               const std::string& peers) {
  return {raft_group::program(), "--no-shell", "--id", std::to_string(id), "--listen", listen, "--data-dir",
          group.directory(id),   "--peer",     peers};
}

TEST(raft_life, a_node_that_restarts_at_another_address_updates_the_group) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  EXPECT_EQ(group.ctl({"put", "k", "1"}).code, 0);
  group.node(3).kill();
  group.add_address(9);  // where it is from now on
  const std::string where = group.address(9);
  const process back(moved(group, 3, where, "1=" + group.address(1) + ",2=" + group.address(2) + ",3=" + where));
  (void)back.wait_ready();
  (void)group.wait_until({1, 2}, [&](const auto& told) {
    for (const auto& [each, status] : told) {
      for (const json& peer : status["peers"]) {
        if (peer["id"] == 3 && peer["address"] != where) return false;
      }
    }
    return true;
  });
  EXPECT_EQ(group.ctl({"transfer", "3"}).code, 0);
  for (const raft_group::id through : {1U, 2U}) {
    EXPECT_EQ(raft_group::ctl_at(group.address(through), {"put", "k", "2"}).code, 0) << "the leader is found there";
  }
}

TEST(raft_life, a_group_whose_nodes_have_all_moved_finds_itself_again) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  EXPECT_EQ(group.ctl({"put", "k", "before"}).code, 0);
  for (const raft_group::id each : all_three) group.node(each).kill();
  std::string peers;
  for (const raft_group::id each : all_three) {
    group.add_address(each + 10);
    peers += (peers.empty() ? "" : ",") + std::to_string(each) + "=" + group.address(each + 10);
  }
  std::vector<std::unique_ptr<process>> nodes;
  for (const raft_group::id each : all_three) {
    nodes.push_back(std::make_unique<process>(moved(group, each, group.address(each + 10), peers)));
    (void)nodes.back()->wait_ready();
  }
  const std::string endpoints = group.address(11) + "," + group.address(12) + "," + group.address(13);
  for (const raft_group::id each : {11U, 12U, 13U}) {
    EXPECT_TRUE(eventually([&] {
      const json status = group.status(each);
      return status.is_object() && status["ready"] == true && status["members_committed"] == true;
    })) << group.status(each).dump();
  }
  EXPECT_EQ(raft_group::ctl_at(endpoints, {"get", "k"}).out, "before\n");
  EXPECT_EQ(raft_group::ctl_at(endpoints, {"put", "k", "after"}).code, 0);
}

TEST(raft_life, two_nodes_that_have_moved_find_each_other_while_the_third_is_down) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  EXPECT_EQ(group.ctl({"put", "k", "before"}).code, 0);
  for (const raft_group::id each : all_three) group.node(each).kill();
  group.add_address(12);
  group.add_address(13);
  const std::string peers = "1=" + group.address(1) + ",2=" + group.address(12) + ",3=" + group.address(13);
  const process second(moved(group, 2, group.address(12), peers));
  const process third(moved(group, 3, group.address(13), peers));
  for (const raft_group::id each : {12U, 13U}) {
    EXPECT_TRUE(eventually([&] { return raft_group::ctl_at(group.address(each), {"put", "k", "after"}).code == 0; }));
  }
}

TEST(raft_life, a_survivor_begins_a_new_group_with_its_data) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  EXPECT_EQ(group.ctl({"put", "k", "v"}).code, 0);
  EXPECT_EQ(raft_group::ctl_at(group.address(3), {"get", "k"}).out, "v\n");
  const std::vector<std::string> recover{
      raft_group::program(), "recover", "--id", "3", "--listen", group.address(3), "--data-dir", group.directory(3)};
  EXPECT_EQ(run(recover).code, 6) << "it is running";
  for (const raft_group::id each : all_three) group.node(each).kill();
  std::vector<std::string> anywhere = recover;
  anywhere[5] = "0.0.0.0:7103";
  EXPECT_THAT(run(anywhere).err, HasSubstr("give one at which they reach this node"));
  const run_result done = run(recover);
  EXPECT_EQ(done.code, 0) << done.err;
  EXPECT_THAT(done.out, AllOf(StartsWith("OK node 3 is the only member"), HasSubstr("--peer 3=" + group.address(3))));
  const process alone({raft_group::program(), "--no-shell", "--id", "3", "--listen", group.address(3), "--data-dir",
                       group.directory(3), "--peer", "3=" + group.address(3)});
  (void)alone.wait_ready();
  EXPECT_EQ(raft_group::ctl_at(group.address(3), {"get", "k"}).out, "v\n");
  group.add_address(4);
  group.start(4);
  EXPECT_EQ(raft_group::ctl_at(group.address(3), {"add", "4", group.address(4)}).code, 0);
  EXPECT_EQ(raft_group::ctl_at(group.address(4), {"get", "k"}).out, "v\n");
}

TEST(raft_life, a_wrong_address_in_add_does_no_harm) {
  raft_group group(1);
  group.start_all();
  EXPECT_EQ(group.ctl({"put", "k", "v"}).code, 0);
  group.add_address(2);  // where another group of one lives
  const std::string other = group.address(2);
  const process neighbour(moved(group, 2, other, "2=" + other));
  (void)neighbour.wait_ready();
  EXPECT_EQ(raft_group::ctl_at(other, {"put", "invoice", "paid"}).code, 0);
  const run_result foreign = group.ctl({"add", "2", other});
  EXPECT_NE(foreign.code, 0) << foreign.out;
  EXPECT_THAT(foreign.err, HasSubstr("has data of another group"));
  const run_result misnamed = group.ctl({"add", "3", other});
  EXPECT_NE(misnamed.code, 0) << misnamed.out;
  EXPECT_THAT(misnamed.err, HasSubstr("is node 2, not 3"));
  EXPECT_EQ(raft_group::ctl_at(other, {"get", "invoice"}).out, "paid\n");
  EXPECT_EQ(raft_group::ctl_at(other, {"put", "invoice", "sent"}).code, 0);
}

TEST(raft_life, a_leader_that_is_stopped_hands_over_first) {
  raft_group group(3, {"--election-timeout", "4s"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  group.wait_until_connected(all_three);
  group.node(leader).signal(SIGTERM);
  EXPECT_EQ(group.node(leader).wait_exit(), 0);
  const run_result put = group.ctl({"--timeout", "3s", "put", "k", "v"});
  EXPECT_EQ(put.code, 0) << "the group must not wait for an election timeout: " << put.err;
}

TEST(raft_life, a_node_whose_log_was_removed_neither_votes_nor_exports_until_it_is_refilled) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  group.node(3).kill();
  (void)group.leader({1, 2});
  ASSERT_EQ(group.ctl({"put", "invoice", "paid"}).code, 0);
  const std::string backup = group.directory(1) + ".backup";
  ASSERT_EQ(group.ctl({"export", "--file", backup}).code, 0);
  group.node(1).kill();
  group.node(2).kill();
  std::filesystem::remove_all(group.directory(2) + "/log");

  group.start(2);
  group.start(3);
  EXPECT_EQ(group.ctl({"--timeout", "4s", "get", "invoice"}).code, 3);
  EXPECT_THAT(group.status(2)["not_ready"].dump(), HasSubstr("does not vote until a leader has repaired it"));
  EXPECT_EQ(raft_group::ctl_at(group.address(2), {"get", "--stale", "invoice"}).code, 3);
  EXPECT_EQ(raft_group::ctl_at(group.address(2), {"export", "--stale", "--file", backup}).code, 3);
  EXPECT_GT(std::filesystem::file_size(backup), 0U);

  group.start(1);
  (void)group.wait_until({2}, [](const auto& told) { return told.at(2)["ready"] == true; });
  group.wait_until_connected(all_three);
  group.node(1).kill();
  EXPECT_TRUE(eventually([&] { return group.ctl({"get", "invoice"}).out == "paid\n"; }));
}

TEST(raft_life, removing_a_running_node_while_another_is_down_is_refused) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  group.node(3).kill();
  const raft_group::id leader = group.leader({1, 2});
  (void)group.wait_until({leader}, [&](const auto& told) { return told.at(leader)["peers"][1]["connected"] == false; });
  const run_result slip = group.ctl({"remove", "2"});
  EXPECT_EQ(slip.code, 1);
  EXPECT_THAT(slip.out + slip.err, HasSubstr("No majority of the remaining voters can be reached"));
  EXPECT_EQ(group.ctl({"remove", "3"}).code, 0);
}

TEST(raft_life, a_killed_leader_is_replaced_without_waiting_for_the_election_timeout) {
  raft_group group(3, {"--election-timeout", "8s"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  group.wait_until_connected(all_three);
  group.node(leader).kill();
  const run_result put = group.ctl({"--timeout", "6s", "put", "k", "v"});
  EXPECT_EQ(put.code, 0) << put.err;
}

TEST(raft_life, a_read_goes_to_the_next_endpoint_when_its_node_stops) {
  raft_group group(3, {"--election-timeout", "4s"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three), asked = leader % 3 + 1;
  ASSERT_EQ(group.ctl({"put", "k", "v"}).code, 0);
  group.node(leader).signal(SIGSTOP);
  process reading({test::bin_directory() + "/raft_ctl", "--timeout", "60s", "--endpoints",
                   group.address(asked) + "," + group.address(asked % 3 + 1), "get", "k"});
  for (int i = 0; i < 5; ++i) (void)group.status(asked);  // so that the read usually arrives first
  group.node(asked).signal(SIGTERM);
  EXPECT_EQ(group.node(asked).wait_exit(), 0);
  group.node(leader).signal(SIGCONT);
  EXPECT_EQ(reading.wait_exit(), 0);
}

TEST(raft_life, a_removed_node_reports_its_removal) {
  raft_group group(3);
  group.start_all();
  const raft_group::id removed = group.leader(all_three) == 1 ? 2 : 1;
  EXPECT_EQ(group.ctl({"remove", std::to_string(removed)}).code, 0);
  (void)group.wait_until({removed}, [&](const auto& told) {
    const json& why = told.at(removed)["not_ready"];
    return why.is_string() && why.template get<std::string>().find("was removed from its group") != std::string::npos;
  });
  run_result refused;  // on a busy machine, the timeout may come before the node's first answer
  const auto names_the_removal = [&] {
    refused = raft_group::ctl_at(group.address(removed), {"--timeout", "1s", "get", "k"});
    return refused.err.find("was removed") != std::string::npos;
  };
  EXPECT_TRUE(eventually(names_the_removal)) << refused.err;
}

}  // namespace
}  // namespace lockstep::e2e
