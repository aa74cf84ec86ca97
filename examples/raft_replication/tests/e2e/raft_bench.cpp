// raft_ctl bench against real nodes.
#include "paths.hpp"
#include "support/raft_group.hpp"

namespace lockstep::e2e {
namespace {

/// Waits until the exported pairs have changed repeatedly.
void wait_for_puts(const raft_group& group) {
  std::set<std::string> seen{""};
  EXPECT_TRUE(eventually([&] {
    seen.insert(group.ctl({"export"}).out);
    return seen.size() > 3;
  }));
}

/// Starts a long run of puts on one key, and waits until it measures.
std::unique_ptr<process> start_measuring(const raft_group& group) {
  auto bench = std::make_unique<process>(std::vector<std::string>{test::bin_directory() + "/raft_ctl", "--endpoints",
                                                                  group.endpoints(), "bench", "--duration", "1h",
                                                                  "--keys", "1", "--clients", "1", "--reads", "0"});
  wait_for_puts(group);
  return bench;
}

TEST(raft_bench, measures_at_the_leader_and_leaves_the_keys_as_they_were) {
  raft_group group(3);
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  ASSERT_EQ(group.ctl({"put", "bench/0", "mine"}).code, 0);
  const std::string before = group.ctl({"export"}).out;

  const run_result ran =
      raft_group::ctl_at(group.address(leader % 3 + 1) + "," + group.address(leader),
                         {"-o", "json", "bench", "--duration", "300ms", "--keys", "20", "--connections", "2"});
  ASSERT_EQ(ran.code, 0) << ran.err;
  EXPECT_EQ(ran.err, "") << "progress is only for a terminal";
  const json result = json::parse(ran.out);
  EXPECT_THAT(result["server"].get<std::string>(), testing::EndsWith(" (leader)"));
  EXPECT_GT(result["put"]["count"], 0);
  EXPECT_GT(result["get"]["count"], 0);
  EXPECT_EQ(result["misses"], 0);
  EXPECT_EQ(group.ctl({"export"}).out, before);

  for (const std::string wrong :
       {"--clients=0", "--reads=101", "--duration=0", "--value-size=4MiB", "--connections=17"}) {
    const run_result refused = group.ctl({"bench", wrong});
    EXPECT_EQ(refused.code, 2) << wrong;
    EXPECT_THAT(refused.err, HasSubstr(wrong.substr(0, wrong.find('=')) + ": "));
  }
}

TEST(raft_bench, ctrl_c_prints_the_result_so_far_and_removes_the_keys) {
  raft_group group(1);
  group.start_all();
  const auto bench = start_measuring(group);
  bench->signal(SIGINT);
  EXPECT_EQ(bench->wait_exit(), 0) << bench->err().text();
  EXPECT_THAT(bench->out().text(), AllOf(HasSubstr("(interrupted)"), HasSubstr("put latency")));
  EXPECT_EQ(group.ctl({"keys"}).out, "");
}

TEST(raft_bench, continues_after_errors_and_reports_them) {
  raft_group group(1);
  group.start_all();
  const auto bench = start_measuring(group);
  group.node(1).kill();
  group.start(1);
  wait_for_puts(group);
  bench->signal(SIGINT);
  EXPECT_THAT(bench->wait_exit(), testing::AnyOf(3, 4));
  EXPECT_THAT(bench->out().text(), testing::ContainsRegex("Errors: +[1-9]"));
  EXPECT_THAT(bench->err().text(), HasSubstr("requests failed"));
  EXPECT_EQ(group.ctl({"keys"}).out, "");
}

TEST(raft_bench, names_the_keys_that_it_cannot_remove) {
  raft_group group(1);
  group.start_all();
  const auto bench = start_measuring(group);
  const std::string key = group.ctl({"keys"}).out;
  group.node(1).kill();
  bench->signal(SIGINT);
  EXPECT_THAT(bench->wait_exit(), testing::AnyOf(3, 4));
  EXPECT_THAT(bench->err().text(), HasSubstr("'" + key.substr(0, key.rfind('/') + 1) + "' may remain"));
}

}  // namespace
}  // namespace lockstep::e2e
