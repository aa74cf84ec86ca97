// `client promote`: a replica becomes the leader, with or without the old one.
#include "support/cityhall_nodes.hpp"
#include "support/eventually.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

using namespace city;

struct cityhall_failover : testing::Test {
  const temp_dir dir;
  node leader{leader_on(dir / "leader", {"--host", own_host()})};
  node heir{replica_of(leader, dir / "heir", {"--host", own_host(), "--port", "0", "--replication-port", "0"})};
  node other{{"replica", "--leader", leader.replication() + "," + heir.replication(), "--data-dir", dir / "other",
              "--port", "0"}};

  cityhall_failover() {
    const written first = put(leader.clients(), "first", "1");
    for (const node* const each : {&heir, &other}) EXPECT_EQ(get_at(each->clients(), "first", first).out, "1\n");
  }
  void expect_heir_to_lead() const {
    const written last = put(heir.clients(), "last", "3");
    EXPECT_EQ(get_at(other.clients(), "last", last).out, "3\n");
    EXPECT_EQ(get(other.clients(), "first"), "1\n");
  }
};

TEST_F(cityhall_failover, a_running_leader_hands_over_all_its_writes_and_takes_no_more) {
  (void)put(leader.clients(), "second", "2");
  const run_result promoted = client(heir.clients(), {"promote"});
  ASSERT_EQ(promoted.code, 0) << promoted.err;
  EXPECT_EQ(get(heir.clients(), "second"), "2\n");
  EXPECT_EQ(client(leader.clients(), {"put", "late", "x"}).code, 3);
  expect_heir_to_lead();

  ASSERT_EQ(leader.interrupt(), 0);
  node restarted(leader_in_place_of(leader, dir / "leader"));
  EXPECT_EQ(client(restarted.clients(), {"put", "late", "x"}).code, 3);
}

TEST_F(cityhall_failover, a_replica_succeeds_a_dead_leader_which_then_follows_it) {
  leader.program().kill();
  const run_result promoted = client(heir.clients(), {"promote"});
  ASSERT_EQ(promoted.code, 0) << promoted.err;
  heir.log().wait_for("promoted with a possible loss");
  expect_heir_to_lead();

  const node back(replica_of(heir, dir / "leader", {"--port", "0"}));
  EXPECT_EQ(get_at(back.clients(), "more", put(heir.clients(), "more", "4")).out, "4\n");
}

TEST_F(cityhall_failover, a_replica_without_a_replication_port_is_not_promoted) {
  const run_result refused = client(other.clients(), {"promote"});
  EXPECT_EQ(refused.code, 1);
  EXPECT_THAT(refused.err, testing::HasSubstr("--replication-port"));
  (void)put(leader.clients(), "second", "2");
}

TEST(cityhall_damaged_snapshot, a_whole_log_replaces_it) {
  const temp_dir dir;
  const std::string snapshot = dir / "leader/snapshot";
  for (const bool cuts : {false, true}) {
    {
      node leader(leader_on(dir / "leader", {"--snapshot-every", "5"}));
      for (int i = 0; i < 12; ++i) (void)put(leader.clients(), "key" + std::to_string(i), "value");
      ASSERT_TRUE(eventually([&] { return std::filesystem::exists(snapshot); }));
      ASSERT_EQ(leader.interrupt(), 0);
    }
    const auto middle = std::filesystem::file_size(snapshot) / 2;
    if (cuts) std::filesystem::resize_file(snapshot, middle);
    if (!cuts) std::fstream(snapshot, std::ios::in | std::ios::out).seekp(std::streamoff(middle)) << "damage";
    const node leader(leader_on(dir / "leader"));
    leader.log().wait_for("is damaged and was not used");
    for (int i = 0; i < 12; ++i) EXPECT_EQ(get(leader.clients(), "key" + std::to_string(i)), "value\n");
  }
}

}  // namespace
}  // namespace lockstep::e2e
