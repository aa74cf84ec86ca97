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
  EXPECT_EQ(raft_group::ctl_at(endpoints, {"get", "k"}).out, "before\n");
  EXPECT_EQ(raft_group::ctl_at(endpoints, {"put", "k", "after"}).code, 0);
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
