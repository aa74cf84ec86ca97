// raft_ctl against real nodes: exit codes, output and membership commands.
#include "paths.hpp"
#include "support/own_terminal.hpp"
#include "support/raft_group.hpp"

namespace lockstep::e2e {
namespace {

TEST(raft_ctl_program, exit_codes_report_the_outcome) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  EXPECT_EQ(group.ctl({"get", "k"}).code, 1);
  const run_result put = group.ctl({"put", "k", "two words"});
  EXPECT_EQ(put.code, 0) << put.err;
  EXPECT_THAT(put.out, StartsWith("OK index="));
  EXPECT_EQ(group.ctl({"get", "k"}).out, "two words\n");
  const json got = json::parse(group.ctl({"-o", "json", "get", "k"}).out);
  EXPECT_EQ(got["outcome"], "ok");
  EXPECT_EQ(got["value"], "two words");
  EXPECT_EQ(group.ctl({"get", "--stale", "nothing"}).code, 1);
  EXPECT_EQ(group.ctl({"cas", "k", "one", "three"}).code, 1);
  EXPECT_EQ(group.ctl({"cas", "k", "two words", "three"}).code, 0);
  EXPECT_EQ(group.ctl({"cas", "--absent", "k", "four"}).code, 1);
  EXPECT_EQ(group.ctl({"del", "k"}).code, 0);
  EXPECT_EQ(group.ctl({"del", "k"}).code, 1);
  EXPECT_EQ(group.ctl({"cas", "--absent", "k", "four"}).code, 0);
  EXPECT_EQ(group.ctl({"remove", "9"}).code, 1);
  EXPECT_EQ(group.ctl({"snapshot"}).code, 0);
  EXPECT_EQ(json::parse(group.ctl({"members", "-o", "json"}).out).size(), 3U);
  EXPECT_EQ(group.ctl({"frob"}).code, 2);
  EXPECT_EQ(group.ctl({"cas", "k", "one"}).code, 2);
  for (const char* const wrong : {"x", "127.0.0.1:0"}) {
    const run_result refused = group.ctl({"add", "4", wrong});
    EXPECT_EQ(refused.code, 2) << refused.err;
    EXPECT_THAT(refused.err, HasSubstr("address: '" + std::string(wrong) + "'"));
  }
  EXPECT_EQ(group.ctl({"-o", "xml", "status"}).code, 2);
  EXPECT_EQ(run({test::bin_directory() + "/raft_ctl", "status"}).code, 2);

  group.node(1).kill();
  EXPECT_EQ(group.ctl({"get", "k"}).out, "four\n") << "the next endpoint is asked";
  const run_result status = group.ctl({"status"});
  EXPECT_EQ(status.code, 0);
  EXPECT_THAT(status.out, AllOf(StartsWith("ENDPOINT"), HasSubstr("leader"), HasSubstr("cannot connect")));
  group.node(2).kill();
  EXPECT_EQ(group.ctl({"--timeout", "1s", "get", "k"}).code, 3) << "no leader";
  group.node(3).kill();
  EXPECT_EQ(group.ctl({"get", "k"}).code, 3);
  EXPECT_EQ(group.ctl({"status"}).code, 3);
}

TEST(raft_ctl_program, text_from_a_peer_is_escaped_on_standard_error_too) {
  raft_group group(1, {"--cluster", "\x1b[31mred"});
  group.start_all();
  const run_result refused = group.ctl({"get", "k"});
  EXPECT_EQ(refused.code, 3);
  EXPECT_THAT(refused.err, AllOf(HasSubstr("'\\x1b[31mred'"), testing::Not(HasSubstr("\x1b"))));
  EXPECT_THAT(group.ctl({"status"}).out, AllOf(HasSubstr("'\\x1b[31mred'"), testing::Not(HasSubstr("\x1b"))));
}

TEST(raft_ctl_program, members_are_added_promoted_given_the_lead_and_removed) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  group.add_address(4);
  group.start(4);
  const run_result added = group.ctl({"add", "4", group.address(4)});
  EXPECT_EQ(added.code, 0) << added.err;
  EXPECT_THAT(added.out, StartsWith("OK index="));
  EXPECT_EQ(group.ctl({"add", "4", group.address(4)}).code, 1);
  EXPECT_EQ(group.ctl({"put", "k", "v"}).code, 0);
  EXPECT_EQ(raft_group::ctl_at(group.address(4), {"get", "k"}).out, "v\n");
  EXPECT_EQ(group.ctl({"transfer", "4"}).code, 1) << "it has no vote yet";
  const run_result promoted = group.ctl({"promote", "4"});
  EXPECT_EQ(promoted.code, 0) << promoted.err;
  const run_result led = group.ctl({"transfer", "4"});
  EXPECT_EQ(led.code, 0) << led.err;
  EXPECT_THAT(led.out, StartsWith("OK node 4 leads term "));
  const run_result removed = group.ctl({"remove", "4"});
  EXPECT_EQ(removed.code, 0) << removed.err;
  (void)group.leader(all_three);
  EXPECT_EQ(json::parse(group.ctl({"members", "-o", "json"}).out).size(), 3U);
  EXPECT_EQ(raft_group::ctl_at(group.address(4) + "," + group.address(1), {"get", "k"}).out, "v\n")
      << "a node without a group is skipped";
}

TEST(raft_ctl_program, no_vote_is_given_to_a_node_that_is_not_there) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  group.add_address(4);
  EXPECT_EQ(group.ctl({"add", "4", group.address(4)}).code, 0);
  const run_result promoted = group.ctl({"promote", "4"});
  EXPECT_EQ(promoted.code, 1) << promoted.out;
  EXPECT_THAT(promoted.err, HasSubstr("cannot be reached"));
  EXPECT_EQ(group.ctl({"remove", "4"}).code, 0);
}

TEST(raft_ctl_program, prints_bytes_as_they_are_and_changes_as_json) {
  raft_group group(1);
  group.start(1);
  const std::string bytes = "a\x01\xff\\b";
  EXPECT_EQ(group.ctl({"put", "k", bytes}).code, 0);
  EXPECT_EQ(group.ctl({"get", "k"}).out, bytes + "\n");
  EXPECT_EQ(group.ctl({"--raw", "get", "k"}).out, bytes);
  own_terminal shown({test::bin_directory() + "/raft_ctl", "--endpoints", group.address(1), "get", "k"});
  EXPECT_EQ(shown.wait_exit(), 0);
  EXPECT_EQ(shown.screen().text(), "a\\x01\\xff\\\\b\r\n") << "on a terminal alone";
  EXPECT_EQ(json::parse(group.ctl({"-o", "json", "get", "k"}).out)["value"]["hex"], "6101ff5c62");

  const process watching(
      {test::bin_directory() + "/raft_ctl", "--endpoints", group.address(1), "-o", "json", "watch", "k"});
  write_until_noticed(group, watching, "k");
  EXPECT_EQ(group.ctl({"del", "k"}).code, 0);
  const json set = json::parse(watching.out().wait_for("\"ok\"").text);
  EXPECT_EQ(set["key"], "k");
  EXPECT_EQ(set["value"], "seen");
  EXPECT_GT(set["index"], 0);
  const json gone = json::parse(watching.out().wait_for("\"absent\"").text);
  EXPECT_FALSE(gone.contains("value")) << gone;
  watching.signal(SIGINT);
  EXPECT_EQ(watching.wait_exit(), 0) << watching.describe();
}

TEST(raft_ctl_program, a_write_that_no_quorum_takes_has_an_unknown_outcome) {
  raft_group group(3, {"--election-timeout", "3s"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  EXPECT_EQ(raft_group::ctl_at(group.address(leader), {"put", "k", "1"}).code, 0);
  for (const raft_group::id follower : without(leader)) group.node(follower).kill();
  // It leads until it has missed them for an election timeout.
  const run_result put = raft_group::ctl_at(group.address(leader), {"--timeout", "2s", "put", "k", "2"});
  EXPECT_EQ(put.code, 4) << put.out << put.err;
  EXPECT_THAT(put.err, HasSubstr("outcome unknown"));
  for (const raft_group::id follower : without(leader)) group.start(follower);
  EXPECT_THAT(group.ctl({"get", "k"}).out, testing::AnyOf("1\n", "2\n"));
}

TEST(raft_ctl_program, a_frozen_endpoint_is_passed_over) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  group.node(1).signal(SIGSTOP);
  EXPECT_EQ(group.ctl({"put", "k", "1"}).code, 0);
  group.node(1).signal(SIGCONT);
}

}  // namespace
}  // namespace lockstep::e2e
