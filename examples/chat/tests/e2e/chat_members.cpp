// Nodes join and leave a chat on Raft.
#include "support/chat_clients.hpp"
#include "support/own_network.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace lockstep::e2e {
namespace {

using testing::ContainsRegex;
using testing::HasSubstr;

run_result run_with_config(const std::string& config, std::vector<std::string> words) {
  words.insert(words.begin(), chat_group::program("chat_node"));
  words.insert(words.end(), {"--config", config});
  return run(std::move(words));
}

/// Retries while a restarted node is not connected yet.
void change_chat(const std::string& config, std::vector<std::string> words) {
  words.insert(words.begin(), "members");
  run_result done;
  ASSERT_TRUE(eventually([&] { return (done = run_with_config(config, words)).code == 0; }, default_deadline))
      << done.err;
  EXPECT_THAT(done.out, ContainsRegex("^OK index=[0-9]+ term=[0-9]+\n$"));
}

void expect_health(const std::string& config, int code, const std::string& text) {
  run_result told;
  const auto says_it = [&] { return (told = run_with_config(config, {"health"})).out.find(text) != std::string::npos; };
  EXPECT_TRUE(eventually(says_it, default_deadline)) << told.out << told.err;
  EXPECT_EQ(told.code, code);
}

TEST(chat_members, a_new_node_serves_clients_and_leads_after_the_founders) {
  chat_group group(3, 600ms);
  const std::vector<std::string> founder{"--election", "raft"};
  const std::vector<std::string> joiner{"--election", "raft", "--join"};
  group.start_all(founder);
  chat_client ann(101);
  (void)ann.say(group.address(1), {"before"});

  const std::uint16_t port = group.free_port();
  const std::string fourth = group.host() + ":" + std::to_string(port);
  group.write_config(4, 4, port, group.log_dir());  // its seed_nodes are the founders
  (void)group.start(4, joiner).wait_ready();
  expect_health(group.config(4), 1, "this node belongs to no group yet");
  change_chat(group.config(4), {"add", "4", fourth});
  EXPECT_THAT(run_with_config(group.config(2), {"members"}).out, ContainsRegex("\n4 +" + fourth + " +learner"));
  group.shows(4, "[seq=1] node_101: before");
  (void)ann.say(fourth, {"at the learner"});
  change_chat(group.config(4), {"promote", "4"});

  for (const std::string each : {"1", "2", "3"}) change_chat(group.config(1), {"remove", each});
  expect_health(group.config(4), 0, "leader=node_4");
  expect_health(group.config(1), 1, "this node was removed from its group");
  (void)group.log(2, "membership", "WARNING", "this node was removed from its group");
  const run_result moved_on = run(client_at(group, 3, 102), "from a removed node\n");
  EXPECT_EQ(moved_on.code, 0) << moved_on.err;

  // Node 1 forwards to a leader that its file does not name.
  change_chat(group.config(4), {"add", "1", group.address(1)});
  expect_health(group.config(1), 0, "leader=node_4");
  (void)group.start(1, founder).wait_ready();
  (void)group.start(4, joiner).wait_ready();
  EXPECT_EQ(ann.say(group.address(1), {"after"}), std::vector<index_t>{4});
  EXPECT_EQ(ann.status().members.size(), 2u);
  group.shows(4, "[seq=4] node_101: after");
  EXPECT_THAT(group.node(4).err().text(), testing::Not(HasSubstr("seed_nodes differ")));
}

TEST(chat_members, the_bully_election_has_fixed_members) {
  chat_group group(1);
  const run_result joining = run_with_config(group.config(1), {"--join"});
  EXPECT_EQ(joining.code, 2);
  EXPECT_THAT(joining.err, HasSubstr("--join is for --election raft"));
  EXPECT_EQ(run_with_config(group.config(1), {"members"}).code, 3);
  group.start_all();
  const run_result removing = run_with_config(group.config(1), {"members", "remove", "1"});
  EXPECT_EQ(removing.code, 2);
  EXPECT_THAT(removing.err, HasSubstr("runs without --election raft"));
}

TEST(chat_members, nodes_on_all_addresses_find_names_that_resolve_late) {
  const own_network network;
  if (!network.exists()) GTEST_SKIP() << "this system does not allow namespaces";
  const temp_dir dir;
  const auto chat_node = [&](const std::string& id, std::vector<std::string> words) {
    words.insert(words.begin(), {chat_group::program("chat_node"), "--config", dir / id});
    return network.inside(std::move(words));
  };
  for (const std::string id : {"1", "2", "3"}) {
    std::ofstream(dir / id) << "node_id: " << id << "\nhost: 0.0.0.0\nport: 500" << id << "\nlog_dir: " << dir / "logs"
                            << "\nheartbeat_interval_ms: 100\nleader_timeout_ms: 600\n"
                            << "seed_nodes:\n  1: one.test:5001\n  2: two.test:5002\n"
                            << (id == "3" ? "  3: three.test:5003\n" : "");
  }
  const process first(chat_node("1", {"--election", "raft"}));
  const process second(chat_node("2", {"--election", "raft"}));
  const process third(chat_node("3", {"--election", "raft", "--join"}));
  for (const process* const each : {&first, &second}) (void)each->err().wait_for("Failed to connect to node");
  network.name("one.test two.test");
  EXPECT_EQ(run(chat_node("3", {"members", "add", "3", "three.test:5003", "--timeout", "25s"})).code, 0);
  network.name("three.test");
  const run_result said =
      run(network.inside({chat_group::program("chat_client_tui"), "--port", "5003", "--patience", "25s"}), "Hello\n");
  EXPECT_EQ(said.code, 0) << said.err;
  (void)first.out().wait_for("Hello");
}

}  // namespace
}  // namespace lockstep::e2e
