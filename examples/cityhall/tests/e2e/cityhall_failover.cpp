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

/// Two nodes that keep their addresses and their first command lines.
struct cityhall_pair : testing::Test {
  const temp_dir dir;
  std::optional<node> first{leader_on(dir / "first", {"--host", own_host()})};
  std::optional<node> second{
      replica_of(*first, dir / "second", {"--host", own_host(), "--port", "0", "--replication-port", "0"})};
  const arguments as_leader = joined({"leader", "--data-dir", dir / "first"}, ports_of(*first));
  const arguments as_replica = replica_of(*first, dir / "second", ports_of(*second));

  cityhall_pair() { expect_to_follow(*second, *first); }
  static arguments ports_of(const node& of) {
    return {"--host",
            own_host(),
            "--port",
            std::to_string(of.ready().port("clients")),
            "--replication-port",
            std::to_string(of.ready().port("replication"))};
  }
  static void expect_to_follow(const node& follower, const node& leader, const std::string& key = "key") {
    EXPECT_EQ(get_at(follower.clients(), key, put(leader.clients(), key, "value")).out, "value\n");
  }
};

TEST_F(cityhall_pair, both_keep_their_new_roles_under_their_old_command_lines) {
  ASSERT_EQ(client(second->clients(), {"promote"}).code, 0);
  expect_to_follow(*first, *second);
  first.emplace(as_leader);
  second.emplace(as_replica);
  expect_to_follow(*first, *second);
  EXPECT_EQ(client(first->clients(), {"put", "late", "x"}).code, 3);
  const node referred(replica_of(*first, dir / "third", {"--port", "0"}));
  expect_to_follow(referred, *second);
}

TEST_F(cityhall_pair, an_emptied_leader_stops_when_its_successor_calls) {
  ASSERT_EQ(client(second->clients(), {"promote"}).code, 0);
  expect_to_follow(*first, *second);
  first.reset();
  std::filesystem::remove_all(dir / "first");
  first.emplace(as_leader);
  first->log().wait_for("leads another database, so this node stops");
  EXPECT_EQ(client(first->clients(), {"put", "late", "x"}).code, 3);

  first.reset();
  std::filesystem::remove_all(dir / "first");
  first.emplace(replica_of(*second, dir / "first", {"--port", "0"}));
  expect_to_follow(*first, *second, "later");
  EXPECT_EQ(get(first->clients(), "key"), "value\n");
}

TEST_F(cityhall_pair, a_leader_whose_log_was_cut_short_is_repaired) {
  const std::string segment = dir / "first/log/00000000000000000001.seg";
  for (const char* const key : {"kept", "halved", "gone"}) expect_to_follow(*second, *first, key);
  ASSERT_EQ(first->interrupt(), 0);
  std::ifstream whole(segment);
  std::filesystem::resize_file(segment, std::string(std::istreambuf_iterator<char>(whole), {}).find("halved"));
  first.emplace(as_leader);
  for (const char* const key : {"kept", "halved", "gone"}) EXPECT_EQ(get(first->clients(), key), "value\n");
  expect_to_follow(*second, *first, "later");
}

TEST_F(cityhall_pair, a_leader_on_an_older_copy_fetches_what_it_has_lost) {
  first.reset();
  std::filesystem::copy(dir / "first", dir / "older", std::filesystem::copy_options::recursive);
  first.emplace(as_leader);
  expect_to_follow(*second, *first, "later");
  first.reset();
  std::filesystem::remove_all(dir / "first");
  std::filesystem::rename(dir / "older", dir / "first");
  first.emplace(as_leader);
  first->log().wait_for("leading with epoch 1000");
  EXPECT_EQ(get(first->clients(), "later"), "value\n");
}

TEST_F(cityhall_pair, an_old_leader_saves_its_last_writes_before_it_takes_a_snapshot) {
  second.reset();
  (void)put(first->clients(), "invoice", "only here");
  for (int starts = 0; starts < 2; ++starts) first.emplace(as_leader);
  first.reset();
  second.emplace(joined(as_replica, {"--snapshot-every", "5", "--retain-bytes", "1", "--log-segment-bytes", "1"}));
  ASSERT_EQ(client(second->clients(), {"promote"}).code, 0);
  for (int i = 0; i < 20; ++i) (void)put(second->clients(), "key", "value");
  first.emplace(as_leader);
  std::ifstream saved(first->log().wait_for("saved to (.*) and cut off").groups[1]);
  EXPECT_THAT(std::string(std::istreambuf_iterator<char>(saved), {}), testing::HasSubstr("only here"));
  expect_to_follow(*first, *second);
}

TEST_F(cityhall_pair, a_replica_without_a_copy_answers_no_read) {
  first.reset();
  second.reset();
  std::filesystem::remove_all(dir / "second");
  second.emplace(as_replica);
  EXPECT_EQ(client(second->clients(), {"get", "key"}).code, 3);
  EXPECT_EQ(client(second->clients(), {"scan"}).code, 3);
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
