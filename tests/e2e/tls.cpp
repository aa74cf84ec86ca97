// The programs with encrypted connections: --tls-cert, --tls-key and --tls-ca.
#include "support/chat_clients.hpp"
#include "support/cityhall_nodes.hpp"
#include "support/live_group.hpp"
#include "support/raft_group.hpp"

#include "authority.hpp"
#include "paths.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <filesystem>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

using words = std::vector<std::string>;

words and_then(words first, const words& more) {
  first.insert(first.end(), more.begin(), more.end());
  return first;
}

std::string node_name(unsigned id) { return "node-" + std::to_string(id); }

TEST(tls_programs, a_raft_group_serves_those_with_a_certificate) {
  test::authority ours;
  raft_group group(3);
  for (const unsigned each : {1u, 2u, 3u}) group.start(each, ours.flags(node_name(each)));
  const words ann = ours.flags("ann");
  EXPECT_EQ(group.ctl(and_then(ann, {"put", "k", "v"})).code, 0);
  const run_result got = group.ctl(and_then(ann, {"get", "k"}));
  EXPECT_EQ(got.code, 0) << got.err;
  EXPECT_THAT(got.out, HasSubstr("v"));
  EXPECT_NE(group.ctl({"--timeout", "1s", "get", "k"}).code, 0);
  test::authority theirs;
  const run_result refused = group.ctl(and_then(theirs.flags("ann"), {"--timeout", "4s", "get", "k"}));
  EXPECT_NE(refused.code, 0);
  EXPECT_THAT(refused.err, HasSubstr("its certificate is refused: "));
}

TEST(tls_programs, a_raft_node_with_the_certificate_of_another_is_not_let_in) {
  test::authority ours;
  raft_group group(3);
  group.start(1, ours.flags("node-1"));
  group.start(2, ours.flags("node-2"));
  group.start(3, ours.flags("node-33"));
  (void)group.node(1).err().wait_for("claims to be node 3, and its certificate names 'node-33'");
  EXPECT_EQ(group.ctl(and_then(ours.flags("ann"), {"put", "k", "v"})).code, 0);
}

TEST(tls_programs, live_nodes_copy_a_large_file_and_refuse_a_client_without_a_certificate) {
  test::authority ours;
  live_group group;
  for (const unsigned each : live_group::all) group.start(each, ours.flags(node_name(each)));
  group.shell("head -c 1M /dev/urandom >node1/big");
  EXPECT_EQ(group.ctl(and_then(ours.flags("ann"), {"wait"})).code, 0);
  group.shell("cmp node1/big node3/big");
  EXPECT_NE(group.ctl({"history"}).code, 0);
}

TEST(tls_programs, cityhall_ships_its_log_and_answers_encrypted) {
  test::authority ours;
  const temp_dir dir;
  city::node leader(city::leader_on(dir / "leader", ours.flags("node-1")));
  const city::node replica(city::replica_of(leader, dir / "replica", and_then(ours.flags("node-2"), {"--port", "0"})));
  replica.log().wait_for("caught up");
  const words ann = ours.flags("ann");
  EXPECT_EQ(city::client(leader.clients(), and_then(ann, {"put", "city", "Nairobi"})).code, 0);
  replica.log().wait_for("synced segment 1");
  EXPECT_EQ(city::client(replica.clients(), and_then(ann, {"get", "city"})).out, "Nairobi\n");
  EXPECT_NE(city::client(leader.clients(), {"--timeout", "1s", "get", "city"}).code, 0);
}

TEST(tls_programs, the_chat_accepts_encrypted_messages) {
  test::authority ours;
  chat_group group(2, 1000ms);
  for (const unsigned each : {1u, 2u}) group.start(each, ours.flags(node_name(each)));
  for (const unsigned each : {1u, 2u}) (void)group.node(each).wait_ready();
  const run_result said = run(and_then(client_at(group, 1, 101), ours.flags("ann")), "Hello\n");
  EXPECT_EQ(said.code, 0) << said.err;
  group.shows(2, "[seq=1] node_101: Hello");
}

TEST(tls_programs, tickets_are_drawn_encrypted) {
  const std::string tickets = test::bin_directory() + "/tickets";
  if (!std::filesystem::exists(tickets)) GTEST_SKIP() << "not built with sanitizers";
  test::authority ours;
  const temp_dir dir;
  const std::string where = "unix:" + dir / "office";
  const process office(and_then({tickets, "office", dir / "log", where}, ours.flags("office")));
  const words visit = {tickets, "visit", where, "2"};
  run_result drawn;
  const auto deadline = std::chrono::steady_clock::now() + default_deadline;
  do drawn = run(and_then(visit, ours.flags("ann")));  // until the office is open
  while (drawn.code != 0 && std::chrono::steady_clock::now() < deadline);
  EXPECT_EQ(drawn.out, "1\n2\n") << drawn.err;
  EXPECT_NE(run(visit).code, 0);
}

TEST(tls_programs, a_flag_that_is_missing_or_names_no_file_is_a_usage_error) {
  test::authority ours;
  words flags = ours.flags("ann");
  const run_result no_such_file = raft_group::ctl_at(
      "127.0.0.1:1", {"--tls-cert", "missing.pem", flags[2], flags[3], flags[4], flags[5], "get", "k"});
  EXPECT_EQ(no_such_file.code, 2);
  EXPECT_THAT(no_such_file.err, HasSubstr("cannot use missing.pem: "));
  flags.resize(4);
  const run_result incomplete = raft_group::ctl_at("127.0.0.1:1", and_then(flags, {"get", "k"}));
  EXPECT_EQ(incomplete.code, 2);
  EXPECT_THAT(incomplete.err, HasSubstr("--tls-cert, --tls-key and --tls-ca belong together"));
}

}  // namespace
}  // namespace lockstep::e2e
