// A CityHall replica catches up: from a snapshot, after a restart of its leader, and after their histories diverged.
#include "support/cityhall_nodes.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

using namespace city;
using testing::HasSubstr;
using testing::StartsWith;

TEST(cityhall_catchup, a_replica_that_retention_passed_by_is_given_an_announced_snapshot) {
  const temp_dir dir;
  node leader(
      leader_on(dir / "leader", {"--snapshot-every", "5", "--retain-bytes", "1", "--log-segment-bytes", "4KiB"}));
  const std::string value(1500, 'x');
  {
    node replica(replica_of(leader, dir / "replica"));
    put(leader.clients(), "before", "1");
    replica.log().wait_for("synced segment 1");
    EXPECT_EQ(replica.interrupt(), 0);
  }
  written last;
  for (int i = 0; i < 30; ++i) last = put(leader.clients(), "key" + std::to_string(i), value);

  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  replica.log().wait_for("no longer keeps what is missing here: taking its snapshot");
  replica.log().wait_for("snapshot installed");
  replica.log().wait_for("caught up");
  EXPECT_EQ(get_at(replica.clients(), "key29", last).out, value + "\n");
  EXPECT_EQ(get(replica.clients(), "before"), "1\n");
  expect_totals(dir / "replica", 31, 31);

  // The replica continues from the snapshot, also after it is killed.
  put(leader.clients(), "after", "2");
  replica.log().wait_for("synced segment 32");
  replica.program().kill();
  expect_totals(dir / "replica", 32, 32);
  last = put(leader.clients(), "at the end", "3");
  node again(replica_of(leader, dir / "replica", {"--port", "0"}));
  EXPECT_EQ(get_at(again.clients(), "before", last).out, "1\n");
  EXPECT_EQ(get(again.clients(), "after"), "2\n");
  expect_totals(dir / "replica", 33, 33);
  EXPECT_EQ(again.interrupt(), 0);
  EXPECT_EQ(leader.interrupt(), 0);
  const run_result verified = cityhall({"verify", dir / "leader", dir / "replica"});
  EXPECT_EQ(verified.code, 0) << verified.out << verified.err;
}

TEST(cityhall_catchup, a_leader_that_comes_back_is_found_without_a_restart) {
  const temp_dir dir;
  const arguments host{"--host", own_host()};
  node leader(leader_on(dir / "leader", host));
  node replica(replica_of(leader, dir / "replica"));
  put(leader.clients(), "city", "Nairobi");
  replica.log().wait_for("synced segment 1");
  leader.program().kill();
  replica.log().wait_for("disconnected from leader " + literal(leader.replication()) + ".*next attempt in [0-9]+ ms");
  EXPECT_THAT(status_of(dir / "replica")["health"].get<std::string>(), StartsWith("disconnected"));

  node again(leader_in_place_of(leader, dir / "leader"));
  again.log().wait_for("leading with epoch 2");
  EXPECT_EQ(get(again.clients(), "city"), "Nairobi\n");
  put(again.clients(), "country", "Kenya");
  replica.log().wait_for("synced segment 2");
  expect_totals(dir / "replica", 2, 2);
}

/// Creates two histories: leader A and the replica have two entries, and the copy B has only the first.
/// @return the second entry.
written make_two_histories(const temp_dir& dir) {
  {
    node leader(leader_on(dir / "A"));
    node replica(replica_of(leader, dir / "replica"));
    put(leader.clients(), "city", "Nairobi");
    replica.log().wait_for("synced segment 1");
    EXPECT_EQ(replica.interrupt(), 0);
    EXPECT_EQ(leader.interrupt(), 0);
  }
  std::filesystem::copy(dir / "A", dir / "B", std::filesystem::copy_options::recursive);
  node leader(leader_on(dir / "A"));
  node replica(replica_of(leader, dir / "replica"));
  const written only_in_a = put(leader.clients(), "only in A", "x");
  replica.log().wait_for("synced segment 2");
  EXPECT_EQ(replica.interrupt(), 0);
  return only_in_a;
}

constexpr const char* where_the_histories_part =
    "diverged from the leader after index 2 \\(epoch 1\\): records 3 to 4 are not the leader's";

TEST(cityhall_divergence, a_diverged_replica_saves_its_records_aside_and_ends_equal) {
  const temp_dir dir;
  (void)make_two_histories(dir);
  node leader(leader_on(dir / "B"));
  const written last = put(leader.clients(), "only in B", "y");
  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  const auto told = replica.log().wait_for(std::string(where_the_histories_part) + ", saved to (.*) and cut off");
  EXPECT_TRUE(std::filesystem::exists(told.groups[1])) << told.text;
  EXPECT_EQ(get_at(replica.clients(), "only in B", last).out, "y\n");
  EXPECT_EQ(client(replica.clients(), {"get", "only in A"}).code, 1);
  EXPECT_EQ(get(replica.clients(), "city"), "Nairobi\n");
  EXPECT_EQ(replica.interrupt(), 0);
  EXPECT_EQ(leader.interrupt(), 0);
  expect_totals(dir / "replica", 2, 2);
  const run_result verified = cityhall({"verify", dir / "B", dir / "replica"});
  EXPECT_EQ(verified.code, 0) << verified.out << verified.err;
  EXPECT_THAT(cityhall({"verify", dir / "A", dir / "replica"}).out, HasSubstr("different from index 3 on"));
}

TEST(cityhall_divergence, an_unrelated_replica_starts_over_on_request_and_ends_equal) {
  const temp_dir dir;
  (void)make_two_histories(dir);
  // Its epoch rises with each start: it is not older than what the replica knows.
  for (int incarnation = 0; incarnation < 2; ++incarnation) EXPECT_EQ(node(leader_on(dir / "C")).interrupt(), 0);
  node leader(leader_on(dir / "C"));
  const written last = put(leader.clients(), "only in C", "z");
  node replica(replica_of(leader, dir / "replica", {"--port", "0", "--on-divergence", "replace"}));
  replica.log().wait_for("the 2 keys that it held are set aside in ");
  EXPECT_EQ(get_at(replica.clients(), "only in C", last).out, "z\n");
  EXPECT_EQ(client(replica.clients(), {"get", "city"}).code, 1);
  EXPECT_EQ(replica.interrupt(), 0);
  EXPECT_EQ(leader.interrupt(), 0);
  expect_totals(dir / "replica", 1, 1);
  const run_result verified = cityhall({"verify", dir / "C", dir / "replica"});
  EXPECT_EQ(verified.code, 0) << verified.out << verified.err;
}

// The replica has another leader's record at that index. A read of B's write must wait for B's record.
TEST(cityhall_divergence, a_read_does_not_take_a_dead_leaders_record_for_the_one_it_names) {
  const temp_dir dir;
  (void)make_two_histories(dir);
  node leader(leader_on(dir / "B", {"--host", own_host()}));
  const written here = put(leader.clients(), "only in B", "y");
  EXPECT_EQ(leader.interrupt(), 0);

  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  EXPECT_EQ(get(replica.clients(), "only in A"), "x\n");
  EXPECT_EQ(get_at(replica.clients(), "only in B", here, "2s").code, 4);
  node again(leader_in_place_of(leader, dir / "B"));
  const run_result read = get_at(replica.clients(), "only in B", here);
  EXPECT_EQ(read.out, "y\n") << read.err;
}

TEST(cityhall_divergence, a_read_of_a_write_that_a_later_leader_lost_is_refused_with_1) {
  const temp_dir dir;
  const written gone = make_two_histories(dir);
  EXPECT_EQ(node(leader_on(dir / "B")).interrupt(), 0);
  node leader(leader_on(dir / "B"));  // of epoch 3
  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  replica.log().wait_for("caught up");  // until it truncates, the replica serves its own history
  for (const std::string& at : {leader.clients(), replica.clients()}) {
    const run_result refused = get_at(at, "only in A", gone);
    EXPECT_EQ(refused.code, 1);
    EXPECT_THAT(refused.err, HasSubstr("the record of epoch 2 at index 4 is lost: the history goes on without it"));
  }
}

/// A replica with a short log must start over if its snapshot includes records that its leader lacks.
void start_over(std::size_t shared_bytes) {
  const temp_dir dir;
  const arguments compacting{"--port",         "0", "--snapshot-every", "3", "--log-segment-bytes", "16KiB",
                             "--retain-bytes", "1"};
  const auto follow = [&](const node& leader, int writes, const std::string& key, std::size_t bytes) {
    node replica(replica_of(leader, dir / "replica", compacting));
    for (int i = 0; i < writes; ++i) {
      const written at = put(leader.clients(), key + std::to_string(i), std::string(bytes, 'x'));
      EXPECT_EQ(get_at(replica.clients(), key + "0", at).code, 0) << replica.program().describe();
    }
    EXPECT_EQ(replica.interrupt(), 0);
  };
  {
    node leader(leader_on(dir / "A"));
    follow(leader, 20, "shared", shared_bytes);
    EXPECT_EQ(leader.interrupt(), 0);
  }
  std::filesystem::copy(dir / "A", dir / "B", std::filesystem::copy_options::recursive);
  follow(node(leader_on(dir / "A")), 6, "only in A", 2000 - shared_bytes);
  EXPECT_EQ(node(leader_on(dir / "B")).interrupt(), 0);
  node leader(leader_on(dir / "B"));
  follow(leader, 1, "only in B", 1);
  node replica(replica_of(leader, dir / "replica", compacting));
  replica.log().wait_for("caught up");
  EXPECT_EQ(client(replica.clients(), {"get", "only in A0"}).code, 1);
  EXPECT_EQ(client(replica.clients(), {"scan"}).out, client(leader.clients(), {"scan"}).out);
  EXPECT_EQ(replica.interrupt(), 0);
  EXPECT_EQ(leader.interrupt(), 0);
  expect_totals(dir / "replica", 21, 21);
  EXPECT_EQ(cityhall({"verify", dir / "B", dir / "replica"}).code, 0);
}

TEST(cityhall_divergence, a_replica_that_must_truncate_into_its_snapshot_starts_over) { start_over(1900); }

TEST(cityhall_divergence, a_replica_whose_log_begins_after_the_common_prefix_starts_over) { start_over(100); }

TEST(cityhall_divergence, a_replica_set_to_stop_on_divergence_ends_with_1_and_keeps_its_records) {
  const temp_dir dir;
  (void)make_two_histories(dir);
  node leader(leader_on(dir / "B"));
  put(leader.clients(), "only in B", "y");
  const run_result stopped = cityhall(replica_of(leader, dir / "replica", {"--on-divergence", "stop"}));
  EXPECT_EQ(stopped.code, 1) << stopped.err;
  EXPECT_THAT(stopped.err, HasSubstr("diverged from the leader after index 2 (epoch 1): records 3 to 4"));
  expect_totals(dir / "replica", 2, 2);
  EXPECT_EQ(cityhall({"verify", dir / "A", dir / "replica"}).code, 0);
}

TEST(cityhall_divergence, a_leader_of_an_older_epoch_is_refused_until_the_right_one_is_back) {
  const temp_dir dir;
  (void)make_two_histories(dir);  // the replica knows epoch 2
  node wrong(leader_on(dir / "new", {"--host", own_host()}));
  put(wrong.clients(), "only here", "x");
  node replica(replica_of(wrong, dir / "replica"));
  replica.log().wait_for("disconnected from leader .*epoch is older than one already seen");
  expect_totals(dir / "replica", 2, 2);
  wrong.program().kill();

  node right(leader_in_place_of(wrong, dir / "A"));
  put(right.clients(), "more", "y");
  replica.log().wait_for("synced segment 3");
  expect_totals(dir / "replica", 3, 3);
  EXPECT_EQ(replica.interrupt(), 0);
  EXPECT_EQ(right.interrupt(), 0);
  EXPECT_EQ(cityhall({"verify", dir / "A", dir / "replica"}).code, 0);
}

}  // namespace
}  // namespace lockstep::e2e
