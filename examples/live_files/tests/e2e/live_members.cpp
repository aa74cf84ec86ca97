// Nodes join and leave a group of live_nodes.
#include "paths.hpp"
#include "support/live_group.hpp"
#include "support/own_network.hpp"
#include "support/web.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

using testing::ContainsRegex;
using testing::HasSubstr;

/// Three founders, and nodes that join them.
class growing_group : public live_group {
 public:
  const std::string& address(id of) {
    if (of <= 3 && !places_.contains(of)) places_[of] = status(of)["endpoint"].get<std::string>();
    if (!places_.contains(of)) places_[of] = host() + ":" + std::to_string(free_port(host()));
    return places_[of];
  }
  /// Kills the node first if it runs.
  process& join(id of) {
    joined_[of].reset();
    joined_[of] = std::make_unique<process>(std::vector<std::string>{program("live_node"), "--id", std::to_string(of),
                                                                     "--listen", address(of), "--folder", folder(of),
                                                                     "--join", "--http", "0"});
    (void)joined_[of]->wait_ready();
    return *joined_[of];
  }
  http_answer readiness(id of) { return http_get(host(), joined_.at(of)->wait_ready().port("http"), "/readyz"); }

  void change(const std::vector<std::string>& words) const {
    const run_result done = ctl(words);
    ASSERT_EQ(done.code, 0) << done.err;
    EXPECT_THAT(done.out, ContainsRegex("^OK index=[0-9]+ term=[0-9]+\n$"));
  }
  void expect_refusal(const std::vector<std::string>& words, int code, const std::string& text) const {
    const run_result done = ctl(words);
    EXPECT_EQ(done.code, code) << done.err;
    EXPECT_THAT(done.err, HasSubstr(text));
  }
  void expect_copy(id from, id to, const std::string& path) const {
    EXPECT_TRUE(comes_true([&] { return read(from, path) == read(to, path); })) << path << " at node " << to;
  }

  static std::string program(const std::string& name) { return test::bin_directory() + "/" + name; }

 private:
  std::map<id, std::string> places_;
  std::map<id, std::unique_ptr<process>> joined_;
};

TEST(live_members, a_new_node_gets_and_sends_files_and_outlasts_the_founders) {
  growing_group group;
  group.start_all();
  group.settle("echo small > node1/small; head -c 600000 /dev/urandom > node2/large");
  group.join(4);
  EXPECT_EQ(group.readiness(4).status, 503);
  EXPECT_THAT(group.readiness(4).body, HasSubstr("belongs to no group yet"));
  group.expect_refusal({"add", "5", group.address(4)}, 1, "is node 4, not 5");
  group.expect_refusal({"add", "4", "0.0.0.0:8004"}, 2, "at which the others reach the node");
  group.expect_refusal({"promote", "4"}, 1, "node 4 is not a member");

  group.change({"add", "4", group.address(4)});
  group.expect_refusal({"add", "4", group.address(4)}, 1, "node 4 is a member already");
  EXPECT_THAT(group.ctl({"members"}).out, ContainsRegex("\n4 +" + group.address(4) + " +learner"));
  group.change({"promote", "4", "--timeout", "60s"});
  EXPECT_EQ(group.readiness(4).status, 200);
  group.expect_copy(2, 4, "large");
  group.expect_copy(1, 4, "small");

  group.start(1);
  group.join(4);
  group.shell("head -c 600000 /dev/urandom > node4/reply");
  for (const live_group::id each : live_group::all) group.expect_copy(4, each, "reply");

  for (const std::string each : {"1", "2", "3"}) {
    // A restarted node may not be connected yet.
    EXPECT_TRUE(live_group::comes_true([&] { return group.ctl({"remove", each}).code == 0; }));
  }
  (void)group.node(1).err().wait_for("this node was removed from its group");
  EXPECT_THAT(group.ctl_of(1, {"status"}).out, HasSubstr("this node was removed from its group"));
  group.expect_refusal({"remove", "4"}, 1, "No voters would be left");

  group.start(1);
  group.shell("head -c 600000 /dev/urandom > node4/late");
  group.change({"add", "1", group.address(1)});
  group.expect_copy(4, 1, "late");
}

TEST(live_members, a_learner_without_the_contents_gets_no_vote) {
  growing_group group;
  group.start_all();
  group.settle("head -c 600000 /dev/urandom > node1/large");
  group.join(4);
  group.shell("cd .replication/node4; mv stage away; touch stage");  // now it cannot store a content
  group.change({"add", "4", group.address(4)});
  EXPECT_TRUE(live_group::comes_true([&] { return group.readiness(4).status == 200; }));
  group.expect_refusal({"promote", "4", "--timeout", "4s"}, 1, "node 4 still lacks 1 of the files, such as large");
  group.shell("cd .replication/node4; rm stage; mv away stage");
  group.change({"promote", "4", "--timeout", "60s"});
}

TEST(live_members, a_learner_is_no_part_of_a_majority_and_sends_nothing_once_it_is_removed) {
  growing_group group;
  group.start_all();
  for (const live_group::id each : {4u, 5u, 6u}) group.change({"add", std::to_string(each), group.address(each)});
  group.settle("head -c 600000 /dev/urandom > node1/large");  // although half of the members do not run

  process& learner = group.join(4);
  group.expect_copy(1, 4, "large");
  group.change({"remove", "4"});
  group.shell("rm node4/large");
  (void)learner.err().wait_for("this node was removed from its group");
  EXPECT_EQ(group.readiness(4).status, 503);
  (void)group.join(4).err().wait_for("this node was removed from its group");
  group.expect_equal();
  EXPECT_EQ(group.read(1, "large").size(), 600000u);
}

TEST(live_members, nodes_on_all_addresses_find_names_that_resolve_late) {
  const own_network network;
  if (!network.exists()) GTEST_SKIP() << "this system does not allow namespaces";
  const growing_group group;
  const auto node = [&](live_group::id of, const std::string& flag) {
    return network.inside({group.program("live_node"), "--id", std::to_string(of), "--listen",
                           "0.0.0.0:800" + std::to_string(of), "--folder", group.folder(of), flag});
  };
  const auto ctl = [&](std::vector<std::string> words) {
    words.insert(words.begin(), {group.program("live_ctl"), "--endpoints", "127.0.0.1:8001"});
    return run(network.inside(std::move(words)));
  };
  const std::string peers = "--peer=1=one.test:8001,2=two.test:8002,3=three.test:8003";
  const process first(node(1, peers));
  const process second(node(2, peers));
  const process fourth(node(4, "--join"));
  for (const process* const each : {&first, &second, &fourth}) (void)each->wait_ready();
  EXPECT_EQ(ctl({"add", "4", "four.test:8004", "--timeout", "500ms"}).code, 3);
  network.name("one.test two.test");
  EXPECT_EQ(ctl({"add", "4", "four.test:8004", "--timeout", "25s"}).code, 0);
  EXPECT_THAT(ctl({"remove", "2"}).err, HasSubstr("No majority of the remaining voters can be reached"));
  network.name("four.test");
  group.shell("head -c 600000 /dev/urandom > node4/large");
  group.expect_copy(4, 2, "large");
}

}  // namespace
}  // namespace lockstep::e2e
