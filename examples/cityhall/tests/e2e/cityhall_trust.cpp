// CityHall under operator mistakes and machine faults: a leader on an empty or old directory, frozen hosts, slow
// readers, and directories of other programs.
#include "paths.hpp"
#include "support/cityhall_nodes.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

using namespace city;
using testing::AllOf;
using testing::HasSubstr;

const arguments on_own_host{"--host", own_host()};
// Makes twenty keys behave like millions.
const arguments compacting{"--snapshot-every", "5", "--retain-bytes", "1", "--log-segment-bytes", "1"};

std::size_t keys_at(const std::string& address) {
  const std::string all = client(address, {"scan"}).out;
  return static_cast<std::size_t>(std::count(all.begin(), all.end(), '\n'));
}

// --- admitting a leader

struct replica_with_20_keys {
  const temp_dir dir;
  node leader{leader_on(dir / "leader", joined(compacting, on_own_host))};
  node replica{replica_of(leader, dir / "replica", joined(compacting, {"--port", "0"}))};

  replica_with_20_keys() {
    written last;
    for (int i = 1; i <= 20; ++i) last = put(leader.clients(), "key" + std::to_string(i), "value");
    EXPECT_EQ(get_at(replica.clients(), "key20", last).code, 0);
  }
};

TEST(cityhall_foreign_leader, a_replica_keeps_its_data_and_both_sides_log_why) {
  replica_with_20_keys with;
  with.leader.program().kill();
  node empty(leader_in_place_of(with.leader, with.dir / "mistyped"));
  const std::string why = "this replica keeps its 20 keys: the leader's history has nothing in common with it";
  with.replica.log().wait_for(why);
  empty.log().wait_for(why + ".*--on-divergence replace");
  EXPECT_EQ(keys_at(with.replica.clients()), 20U);
  const run_result status = cityhall({"replica", "status", "--data-dir", with.dir / "replica"});
  EXPECT_EQ(status.code, 1);
  EXPECT_THAT(status.out, HasSubstr("keeps its 20 keys"));
  EXPECT_EQ(client(with.replica.clients(), {"status"}).code, 1);
  empty.program().kill();

  // The right leader is back.
  node right(leader_in_place_of(with.leader, with.dir / "leader"));
  const written more = put(right.clients(), "more", "x");
  EXPECT_EQ(get_at(with.replica.clients(), "more", more).out, "x\n");
  EXPECT_EQ(keys_at(with.replica.clients()), 21U);
}

TEST(cityhall_foreign_leader, data_that_was_set_aside_is_recovered_by_the_logged_command) {
  replica_with_20_keys with;
  EXPECT_EQ(with.replica.interrupt(), 0);
  node other(leader_on(with.dir / "other"));
  const written last = put(other.clients(), "other", "x");
  node replica(replica_of(other, with.dir / "replica", {"--port", "0", "--on-divergence", "replace"}));
  const auto told =
      replica.log().wait_for("the 20 keys that it held are set aside in .*cityhall (leader --data-dir .*)$");
  replica.log().wait_for("caught up", told.number + 1);
  EXPECT_EQ(get_at(replica.clients(), "other", last).out, "x\n");
  EXPECT_EQ(keys_at(replica.clients()), 1U);

  std::istringstream words(told.groups[1]);
  arguments named{std::istream_iterator<std::string>(words), {}};
  node restored(joined(named, {"--port", "0", "--replication-port", "0"}));
  EXPECT_EQ(keys_at(restored.clients()), 20U);
}

TEST(cityhall_older_leader, one_restored_from_a_backup_is_refused_alike_however_often_it_is_started) {
  const temp_dir dir;
  {
    node leader(leader_on(dir / "leader"));
    put(leader.clients(), "a", "1");
    EXPECT_EQ(leader.interrupt(), 0);
  }
  std::filesystem::copy(dir / "leader", dir / "backup", std::filesystem::copy_options::recursive);
  {
    node leader(leader_on(dir / "leader"));
    put(leader.clients(), "b", "2");
    EXPECT_EQ(leader.interrupt(), 0);
  }
  node leader(leader_on(dir / "leader", on_own_host));
  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  replica.log().wait_for("caught up");
  leader.program().kill();
  std::size_t seen = 0;
  for (int start = 0; start < 3; ++start) {
    node restored(leader_in_place_of(leader, dir / "backup"));
    put(restored.clients(), "c", "3");
    const auto told = replica.log().wait_for("that the leader lacks.*--on-divergence replace", seen);
    seen = told.number + 1;
    EXPECT_EQ(get(replica.clients(), "b"), "2\n");
    EXPECT_EQ(restored.interrupt(), 0);
    seen = replica.log().wait_for("connection refused|Connection refused", seen).number + 1;
  }
  EXPECT_EQ(replica.interrupt(), 0);
  node restored(leader_on(dir / "backup"));
  node told(replica_of(restored, dir / "replica", {"--port", "0", "--on-divergence", "replace"}));
  told.log().wait_for("the 2 keys that it held are set aside in ");
  EXPECT_EQ(get_at(told.clients(), "c", put(restored.clients(), "c", "4")).out, "4\n");
}

// --- time limits

TEST(cityhall_time_limits, a_scan_may_take_longer_than_its_limit_while_its_reader_takes_its_time) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  const std::string value(100'000, 'v');
  for (int i = 0; i < 30; ++i) put(leader.clients(), "key" + std::to_string(i), value);
  for (const std::string limit : {"2s", "0"}) {
    const std::string scan =
        test::bin_directory() + "/cityhall client --timeout " + limit + " --addr " + leader.clients() + " scan";
    const run_result read = run({"/bin/sh", "-c", scan + " | (dd bs=1 count=1 2>/dev/null; sleep 3; cat) | wc -l"});
    EXPECT_EQ(std::stoi(read.out), 30) << limit << read.err;
  }
}

TEST(cityhall_time_limits, a_watch_of_a_host_that_froze_ends_with_3) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  process watch(command({"client", "--addr", leader.clients(), "--timeout", "2s", "watch"}));
  bool seen = false;
  for (int i = 0; i < 100 && !seen; ++i) {
    put(leader.clients(), "key", "1");
    seen = watch.out().try_wait_for("put key", 0, 300ms).has_value();
  }
  ASSERT_TRUE(seen) << watch.describe();
  leader.program().signal(SIGSTOP);
  EXPECT_EQ(watch.wait_exit(), 3) << watch.describe();
  leader.program().signal(SIGCONT);
}

// --- values

TEST(cityhall_values, any_bytes_come_back_from_a_file_and_from_standard_input) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  std::string bytes;
  for (int i = 0; i < 300'000; ++i) bytes += static_cast<char>(i * 7 + i / 256);
  std::ofstream(dir / "in", std::ios::binary) << bytes;
  const std::string at = leader.clients();
  EXPECT_EQ(client(at, {"put", "file", "--file", dir / "in"}).code, 0);
  EXPECT_EQ(client(at, {"get", "file", "--file", dir / "out"}).out, "");
  std::ifstream out(dir / "out", std::ios::binary);
  EXPECT_TRUE(std::string(std::istreambuf_iterator<char>(out), {}) == bytes);
  EXPECT_EQ(run(command({"client", "--addr", at, "put", "input", "-"}), bytes).code, 0);
  EXPECT_TRUE(client(at, {"get", "input", "--file", "-"}).out == bytes);
  EXPECT_EQ(client(at, {"put", "neither"}).code, 2);
}

TEST(cityhall_values, words_that_look_like_options_are_stored_or_refused_never_dropped) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  const std::string at = leader.clients();
  for (const std::string value : {"-5", "-.5", "-x", "--fast", "++", "-h", "--version", "[a,b]"}) {
    const run_result typed = client(at, {"put", "key", value});
    if (typed.code == 0) {
      EXPECT_EQ(get(at, "key"), value + "\n");
    } else {
      EXPECT_EQ(typed.code, 2) << value;
      EXPECT_THAT(typed.err, HasSubstr("--")) << value;
    }
    EXPECT_EQ(client(at, {"put", "key", "--", value}).code, 0) << value;
    EXPECT_EQ(get(at, "key"), value + "\n");
  }
  EXPECT_EQ(client(at, {"scan", "++"}).out, "");
}

// --- status

TEST(cityhall_status, tells_a_replicas_directory_from_others_and_a_well_one_from_a_dead_one) {
  const temp_dir dir;
  const auto status = [&](const std::string& of) { return cityhall({"replica", "status", "--data-dir", of}); };
  node leader(leader_on(dir / "leader"));
  {
    node replica(replica_of(leader, dir / "replica"));
    replica.log().wait_for("caught up");
    EXPECT_EQ(status(dir / "replica").code, 0);
    EXPECT_EQ(replica.interrupt(), 0);
    EXPECT_EQ(status(dir / "replica").code, 0);
  }
  node(replica_of(leader, dir / "replica")).program().kill();
  EXPECT_EQ(status(dir / "replica").code, 1);

  const run_result of_leader = status(dir / "leader");
  EXPECT_EQ(of_leader.code, 1);
  EXPECT_THAT(of_leader.err, HasSubstr("is a leader's directory"));
  for (const std::string& other : {std::string("/usr"), (dir / "replica") + "/log"}) {
    const run_result none = status(other);
    EXPECT_EQ(none.code, 1) << other;
    EXPECT_THAT(none.err, HasSubstr("holds no CityHall data"));
  }
  // After a promotion the replica's note no longer applies.
  node promoted(leader_on(dir / "replica"));
  EXPECT_THAT(status(dir / "replica").err, HasSubstr("is a leader's directory"));
}

// --- the host and its ports

TEST(cityhall_addresses, a_host_with_a_port_is_refused_and_one_in_brackets_is_taken) {
  const temp_dir dir;
  const run_result with_port = cityhall(leader_on(dir / "leader", {"--host", "127.0.0.1:7000"}));
  EXPECT_EQ(with_port.code, 2);
  EXPECT_THAT(with_port.err, AllOf(HasSubstr("127.0.0.1:7000"), HasSubstr("port")));
  EXPECT_FALSE(std::filesystem::exists(dir / "leader"));
}

TEST(cityhall_addresses, a_replica_names_an_address_where_a_leader_that_listens_everywhere_is_found) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader", {"--host", "0.0.0.0"}));
  const std::string port = std::to_string(leader.ready().port("replication"));
  node replica({"replica", "--leader", "127.0.0.1:" + port, "--data-dir", dir / "replica", "--port", "0"});
  replica.log().wait_for("caught up");
  const std::string clients = "127.0.0.1:" + std::to_string(leader.ready().port("clients"));
  EXPECT_THAT(client(replica.clients(), {"put", "a", "b"}).err, HasSubstr("write to the leader at " + clients));
}

}  // namespace
}  // namespace lockstep::e2e
