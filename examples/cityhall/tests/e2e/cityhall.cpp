// CityHall, the real programs: the replication demo's document step by step, then what the programs promise beyond it.
#include "support/cityhall_nodes.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

using namespace city;
using testing::HasSubstr;
using testing::Not;
using testing::StartsWith;

// --- the document, step by step

TEST(cityhall_demo, the_whole_document_holds_step_by_step) {
  const temp_dir dir;
  const std::string leader_dir = dir / "leader";
  const std::string replica_dir = dir / "replica1";
  std::filesystem::create_directory(leader_dir);
  std::filesystem::create_directory(replica_dir);

  // Step 2: the leader starts.
  node leader(leader_on(leader_dir));
  leader.log().wait_for("leading with epoch 1");
  EXPECT_EQ(leader.ready().pid(), leader.pid());

  // Step 3: a replica of an empty leader is caught up.
  {
    node replica(replica_of(leader, replica_dir));
    replica.log().wait_for("caught up");
    expect_totals(replica_dir, 0, 0);

    // Steps 4 and 5: a write arrives.
    const run_result written = client(leader.clients(), {"put", "city", "Nairobi"});
    EXPECT_EQ(written.code, 0) << written.err;
    EXPECT_THAT(written.out, testing::MatchesRegex("OK epoch=1 index=2 chain=[0-9a-f]+ segment=1\n"));
    replica.log().wait_for("synced segment 1 \\(1 entry\\)");
    expect_totals(replica_dir, 1, 1);
    const run_result shown = cityhall({"replica", "status", "--data-dir", replica_dir});
    EXPECT_THAT(shown.out, HasSubstr("Last Synced Segment: 1\n"));
    EXPECT_THAT(shown.out, HasSubstr("Total Entries:       1\n"));
    EXPECT_THAT(shown.out, testing::ContainsRegex("Health: +caught up"));
    EXPECT_THAT(shown.out, HasSubstr(leader.replication()));

    // Step 6: Ctrl+C at the replica.
    EXPECT_EQ(replica.interrupt(), 0) << replica.program().describe();
    expect_totals(replica_dir, 1, 1);
    EXPECT_EQ(status_of(replica_dir)["health"], "stopped");
  }
  put(leader.clients(), "country", "Kenya");
  put(leader.clients(), "event", "RustAfrica");
  expect_totals(replica_dir, 1, 1);

  // Step 7: the same command again, and all that was missed arrives.
  node again(replica_of(leader, replica_dir));
  again.log().wait_for("behind by 2");
  const auto caught_up = again.log().wait_for("caught up at index 4");
  EXPECT_LT(again.log().wait_for("synced segment 3").number, caught_up.number);
  expect_totals(replica_dir, 3, 3);
  EXPECT_THAT(again.log().text(), HasSubstr("synced segment 2 "));
  EXPECT_THAT(again.log().text(), Not(HasSubstr("synced segment 1 ")));
  EXPECT_EQ(again.interrupt(), 0);
  EXPECT_EQ(leader.interrupt(), 0);
  EXPECT_EQ(cityhall({"verify", leader_dir, replica_dir}).code, 0);
}

TEST(cityhall_demo, status_for_scripts_names_replica_leader_position_and_time) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  node replica(replica_of(leader, dir / "replica", {"--id", "7"}));
  put(leader.clients(), "city", "Nairobi");
  replica.log().wait_for("synced segment 1");
  const json status = status_of(dir / "replica");
  EXPECT_EQ(status["replica_id"], 7);
  EXPECT_EQ(status["leader"], leader.replication());
  EXPECT_EQ(status["position"]["epoch"], 1);
  EXPECT_EQ(status["position"]["index"], 2);
  EXPECT_EQ(status["position"]["chain"].get<std::string>().size(), 16U);
  EXPECT_EQ(replica.interrupt(), 0);
  EXPECT_GT(status_of(dir / "replica")["last_sync"].get<std::int64_t>(), 0);
}

// Both directories are locked, so the programs parse the verbatim flags and then exit.
TEST(cityhall_demo, the_documents_flags_parse_as_they_are_written) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  node replica(replica_of(leader, dir / "replica1"));
  const run_result second_leader =
      cityhall({"leader", "--port", "7878", "--replication-port", "7879", "--data-dir", dir / "leader"});
  EXPECT_EQ(second_leader.code, 6) << second_leader.err;
  const run_result second_replica = cityhall({"replica", "--leader", "127.0.0.1:7879", "--data-dir", dir / "replica1"});
  EXPECT_EQ(second_replica.code, 6) << second_replica.err;
  EXPECT_EQ(cityhall({"replica", "status", "--data-dir", dir / "replica1"}).code, 0);
}

TEST(cityhall_demo, status_after_kill_9_reports_the_contents_of_the_log) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  node replica(replica_of(leader, dir / "replica"));
  put(leader.clients(), "a", "1");
  put(leader.clients(), "b", "2");
  replica.log().wait_for("synced segment 2");
  replica.program().kill();
  put(leader.clients(), "c", "3");
  expect_totals(dir / "replica", 2, 2);
  EXPECT_THAT(status_of(dir / "replica")["health"].get<std::string>(), StartsWith("stopped without a word"));
  node again(replica_of(leader, dir / "replica"));
  again.log().wait_for("behind by 1");
  again.log().wait_for("synced segment 3");
  expect_totals(dir / "replica", 3, 3);
}

TEST(cityhall_demo, status_reports_a_directory_where_nothing_ever_started) {
  const temp_dir dir;
  const run_result missing = cityhall({"replica", "status", "--data-dir", dir / "missing"});
  EXPECT_EQ(missing.code, 1);
  EXPECT_THAT(missing.err, HasSubstr("directory " + (dir / "missing") + " does not exist"));
  EXPECT_EQ(cityhall({"verify", dir / "missing", dir / "missing"}).code, 1);
  std::filesystem::create_directory(dir / "empty");
  expect_totals(dir / "empty", 0, 0);
  EXPECT_EQ(status_of(dir / "empty")["health"], "never started");
  EXPECT_TRUE(std::filesystem::is_empty(dir / "empty"));
}

TEST(cityhall_demo, a_signal_at_once_ends_a_node_with_0) {
  const temp_dir dir;
  for (int i = 0; i < 10; ++i) {
    node leader(leader_on(dir / "leader"));
    node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
    EXPECT_EQ(replica.interrupt(), 0) << replica.program().describe();
    EXPECT_EQ(leader.interrupt(), 0) << leader.program().describe();
    process not_ready(command(leader_on(dir / "leader")));
    (void)not_ready.err().wait_for("opened ");
    not_ready.signal(SIGINT);
    EXPECT_EQ(not_ready.wait_exit(), 0) << not_ready.describe();
  }
}

TEST(cityhall_demo, sigterm_drains_and_ends_with_0) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  node replica(replica_of(leader, dir / "replica"));
  replica.log().wait_for("caught up");
  EXPECT_EQ(leader.end(SIGTERM), 0) << leader.program().describe();
  EXPECT_EQ(replica.end(SIGTERM), 0) << replica.program().describe();
}

// --- verify

TEST(cityhall_verify, tells_equal_from_behind_from_corrupt) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  {
    node replica(replica_of(leader, dir / "replica"));
    put(leader.clients(), "city", "Nairobi");
    replica.log().wait_for("synced segment 1");
    EXPECT_EQ(replica.interrupt(), 0);
  }
  const run_result equal = cityhall({"verify", dir / "leader", dir / "replica"});
  EXPECT_EQ(equal.code, 0) << equal.err;
  EXPECT_THAT(equal.out, StartsWith("equal: both end at epoch=1 index=2 "));

  put(leader.clients(), "country", "Kenya");
  EXPECT_EQ(leader.interrupt(), 0);
  const run_result behind = cityhall({"verify", dir / "leader", dir / "replica"});
  EXPECT_EQ(behind.code, 1) << behind.err;
  EXPECT_THAT(behind.out, HasSubstr((dir / "replica") + " is behind: it ends at index 2, "));
  const run_result swapped = cityhall({"verify", dir / "replica", dir / "leader"});
  EXPECT_EQ(swapped.code, 1);
  EXPECT_THAT(swapped.out, StartsWith((dir / "replica") + " is behind"));

  damage(dir / "replica", "Nairobi");
  const run_result corrupt = cityhall({"verify", dir / "leader", dir / "replica"});
  EXPECT_EQ(corrupt.code, 7) << corrupt.out;
  EXPECT_THAT(corrupt.err, HasSubstr((dir / "replica") + ": corrupt from record 2"));
}

TEST(cityhall_verify, a_node_refuses_a_corrupt_log_and_changes_nothing) {
  const temp_dir dir;
  {
    node leader(leader_on(dir / "leader"));
    put(leader.clients(), "city", "Nairobi");
    put(leader.clients(), "country", "Kenya");
    EXPECT_EQ(leader.interrupt(), 0);
  }
  damage(dir / "leader", "Nairobi");
  for (int attempt = 0; attempt < 2; ++attempt) {
    const run_result refused = cityhall(leader_on(dir / "leader"));
    EXPECT_EQ(refused.code, 7) << refused.err;
    EXPECT_THAT(refused.err, HasSubstr("corrupt from record 2"));
  }
  EXPECT_EQ(cityhall({"replica", "status", "--data-dir", dir / "leader"}).code, 7);
}

TEST(cityhall_verify, a_leader_refuses_a_directory_that_has_lost_a_part) {
  const temp_dir dir;
  const arguments command =
      leader_on(dir / "leader", {"--snapshot-every", "5", "--retain-bytes", "1", "--log-segment-bytes", "4KiB"});
  {
    node leader(command);
    for (int i = 0; std::filesystem::exists(dir / "leader/log/00000000000000000001.seg"); ++i) {
      ASSERT_LT(i, 1000);
      put(leader.clients(), "city", std::string(1500, 'x'));
    }
    EXPECT_EQ(leader.interrupt(), 0);
  }
  for (const std::string part : {"log", "snapshot", "history"}) {
    std::filesystem::rename(dir / ("leader/" + part), dir / "away");
    const run_result refused = cityhall(command);
    EXPECT_EQ(refused.code, 7) << refused.err;
    EXPECT_THAT(refused.err, HasSubstr(part + " is missing"));
    std::filesystem::rename(dir / "away", dir / ("leader/" + part));
  }
  std::filesystem::remove(dir / "leader/role");
  node leader(command);
  leader.log().wait_for("role is missing");
  EXPECT_EQ(get(leader.clients(), "city"), std::string(1500, 'x') + "\n");
}

// --- clients

TEST(cityhall_client, a_missing_key_is_not_found_on_standard_error) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  const run_result missing = client(leader.clients(), {"get", "nothing"});
  EXPECT_EQ(missing.code, 1);
  EXPECT_EQ(missing.out, "");
  EXPECT_EQ(missing.err, "NOT_FOUND\n");
}

TEST(cityhall_client, keys_and_values_may_have_spaces_and_any_bytes) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  const std::string at = leader.clients();
  put(at, "a key with spaces", " and its value ");
  EXPECT_EQ(get(at, "a key with spaces"), " and its value \n");
  put(at, "", "of the empty key");
  EXPECT_EQ(get(at, ""), "of the empty key\n");
  put(at, "empty value", "");
  EXPECT_EQ(get(at, "empty value"), "\n");

  const std::string bytes = "\x01\xff\n\\";
  put(at, bytes, bytes);
  EXPECT_EQ(get(at, bytes), bytes + "\n");  // escaped on a terminal only
  EXPECT_EQ(client(at, {"--raw", "get", bytes}).out, bytes);
  EXPECT_THAT(client(at, {"scan", bytes}).out, StartsWith("\\x01\\xff\\x0a\\\\ = "));
  const json shown = json::parse(client(at, {"-o", "json", "get", bytes}).out);
  EXPECT_EQ(shown["value"]["hex"], "01ff0a5c");
  EXPECT_EQ(shown["key"]["hex"], "01ff0a5c");
}

TEST(cityhall_client, a_put_replaces_and_a_del_removes) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  put(leader.clients(), "city", "Nairobi");
  put(leader.clients(), "city", "Mombasa");
  EXPECT_EQ(get(leader.clients(), "city"), "Mombasa\n");
  EXPECT_EQ(client(leader.clients(), {"del", "city"}).code, 0);
  EXPECT_EQ(client(leader.clients(), {"get", "city"}).code, 1);
}

TEST(cityhall_client, a_scan_keeps_to_its_prefix_and_limit) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  for (const char* key : {"user:2", "user:1", "user:3", "use", "v"}) put(leader.clients(), key, "x");
  EXPECT_EQ(client(leader.clients(), {"scan", "user:"}).out, "user:1 = x\nuser:2 = x\nuser:3 = x\n");
  EXPECT_EQ(client(leader.clients(), {"scan", "user:", "--limit", "2"}).out, "user:1 = x\nuser:2 = x\n");
  const std::string all = client(leader.clients(), {"scan"}).out;
  EXPECT_EQ(std::count(all.begin(), all.end(), '\n'), 5);
  const run_result none = client(leader.clients(), {"scan", "w"});
  EXPECT_EQ(none.code, 0);
  EXPECT_EQ(none.out, "");
}

TEST(cityhall_client, a_watch_sees_changes_of_its_prefix) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  process watch(command({"client", "--addr", leader.clients(), "watch", "user:"}));
  // Nothing announces that the watch has started, so write until it reports a change.
  bool seen = false;
  for (int i = 0; i < 100 && !seen; ++i) {
    put(leader.clients(), "user:first", "1");
    seen = watch.out().try_wait_for("^[0-9]+ put user:first = 1$", 0, 300ms).has_value();
  }
  ASSERT_TRUE(seen) << watch.describe();
  put(leader.clients(), "other", "2");
  EXPECT_EQ(client(leader.clients(), {"del", "user:first"}).code, 0);
  const std::uint64_t last = put(leader.clients(), "user:last", "3").index;
  watch.out().wait_for("^" + std::to_string(last) + " put user:last = 3$");
  EXPECT_THAT(watch.out().text(), HasSubstr(std::to_string(last - 1) + " del user:first\n"));
  EXPECT_THAT(watch.out().text(), Not(HasSubstr("other")));
  watch.signal(SIGINT);
  EXPECT_EQ(watch.wait_exit(), 0);
}

// --- reads at a replica

TEST(cityhall_replica, serves_reads_of_ones_own_writes) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  for (int i = 0; i < 10; ++i) {
    const written at = put(leader.clients(), "counter", std::to_string(i));
    const run_result read = get_at(replica.clients(), "counter", at);
    EXPECT_EQ(read.code, 0) << read.err;
    EXPECT_EQ(read.out, std::to_string(i) + "\n");
  }
  EXPECT_EQ(client(replica.clients(), {"scan", "count"}).out, "counter = 9\n");
}

TEST(cityhall_replica, takes_for_a_position_what_put_printed_in_either_format) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  const run_result text = client(leader.clients(), {"put", "city", "Nairobi"});
  const std::string words = text.out.substr(3, text.out.find(" segment=") - 3);
  const run_result object = client(leader.clients(), {"put", "city", "Mombasa", "-o", "json"});
  for (const std::string& position : {text.out, words, object.out}) {
    const run_result read = client(replica.clients(), {"get", "city", "--min-position", position});
    EXPECT_EQ(read.code, 0) << position << read.err;
  }
  for (const std::string position : {"", "2", "epoch=1", "epoch=1 index=2 chain=xyz", "{\"epoch\": 1}"}) {
    EXPECT_EQ(client(replica.clients(), {"get", "city", "--min-position", position}).code, 2) << position;
  }
}

TEST(cityhall_replica, a_read_waits_for_its_position) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader", {"--host", own_host()}));
  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  (void)get_at(replica.clients(), "any", put(leader.clients(), "city", "Nairobi"));
  EXPECT_EQ(replica.interrupt(), 0);
  const written second = put(leader.clients(), "city", "Mombasa");
  EXPECT_EQ(leader.interrupt(), 0);

  node behind(replica_of(leader, dir / "replica", {"--port", "0"}));
  EXPECT_EQ(get(behind.clients(), "city"), "Nairobi\n");
  const run_result late = get_at(behind.clients(), "city", second, "2s");
  EXPECT_EQ(late.code, 4);
  EXPECT_THAT(late.err, HasSubstr("timed out"));
  EXPECT_THAT(late.err, Not(HasSubstr("unknown")));  // a read has no outcome
  node again(leader_in_place_of(leader, dir / "leader"));
  EXPECT_EQ(get_at(behind.clients(), "city", second).out, "Mombasa\n");
}

TEST(cityhall_replica, refuses_writes_and_names_the_leader) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  (void)get_at(replica.clients(), "any", put(leader.clients(), "city", "Nairobi"));
  for (const arguments& change : {arguments{"put", "city", "Mombasa"}, arguments{"del", "city"}}) {
    const run_result refused = client(replica.clients(), change);
    EXPECT_EQ(refused.code, 3);
    EXPECT_THAT(refused.err, HasSubstr("write to the leader at " + leader.clients()));
  }
  EXPECT_EQ(get(leader.clients(), "city"), "Nairobi\n");
}

// --- refusals

TEST(cityhall_refusals, a_refused_connection_ends_with_3_and_names_the_address) {
  std::string nobody;
  const temp_dir dir;
  {
    node leader(leader_on(dir / "leader", {"--host", own_host()}));
    nobody = leader.clients();
    EXPECT_EQ(leader.interrupt(), 0);
  }
  const run_result refused = client(nobody, {"put", "a", "b"});
  EXPECT_EQ(refused.code, 3);
  EXPECT_THAT(refused.err, HasSubstr("cannot connect to " + nobody + ": connection refused"));
}

TEST(cityhall_refusals, a_port_in_use_ends_with_5_and_names_the_address) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  const std::string taken = std::to_string(leader.ready().port("clients"));
  const run_result refused =
      cityhall({"leader", "--port", taken, "--replication-port", "0", "--data-dir", dir / "other"});
  EXPECT_EQ(refused.code, 5);
  EXPECT_THAT(refused.err, HasSubstr("cannot listen on 127.0.0.1:" + taken + ": address already in use"));
  const run_result replica = cityhall(replica_of(leader, dir / "replica", {"--port", taken}));
  EXPECT_EQ(replica.code, 5) << replica.err;
}

TEST(cityhall_refusals, a_data_directory_in_use_ends_with_6_and_names_its_holder) {
  const temp_dir dir;
  node leader(leader_on(dir / "leader"));
  const run_result refused = cityhall(leader_on(dir / "leader"));
  EXPECT_EQ(refused.code, 6);
  EXPECT_THAT(refused.err, HasSubstr("data directory " + (dir / "leader") + " is locked by pid " +
                                     std::to_string(leader.pid()) + "\n"));
}

TEST(cityhall_refusals, missing_or_unknown_words_end_with_2) {
  const temp_dir dir;
  for (const arguments& words :
       {arguments{}, arguments{"leader"}, arguments{"replica"}, arguments{"replica", "--data-dir", dir / "r"},
        arguments{"replica", "--leader", "127.0.0.1:1"}, arguments{"replica", "status"}, arguments{"client"},
        arguments{"client", "--addr", "127.0.0.1:1", "put", "k"}, arguments{"client", "--addr", "nowhere", "get", "k"},
        arguments{"verify", dir / "r"}, arguments{"lead"},
        arguments{"leader", "--port", "70000", "--data-dir", dir / "r"},
        arguments{"replica", "--leader", "127.0.0.1:1", "--data-dir", dir / "r", "--on-divergence", "maybe"}}) {
    const run_result refused = cityhall(words);
    EXPECT_EQ(refused.code, 2) << testing::PrintToString(words) << refused.err;
    EXPECT_EQ(refused.out, "") << testing::PrintToString(words);
    EXPECT_NE(refused.err, "") << testing::PrintToString(words);
  }
  EXPECT_FALSE(std::filesystem::exists(dir / "r"));
}

TEST(cityhall_refusals, help_begins_with_examples_everywhere) {
  for (const arguments& words : {arguments{"--help"}, arguments{"leader", "--help"}, arguments{"replica", "--help"},
                                 arguments{"replica", "status", "--help"}, arguments{"client", "--help"},
                                 arguments{"client", "put", "--help"}, arguments{"verify", "--help"}}) {
    const run_result help = cityhall(words);
    EXPECT_EQ(help.code, 0);
    EXPECT_THAT(help.out, StartsWith("Examples:\n")) << testing::PrintToString(words);
  }
}

}  // namespace
}  // namespace lockstep::e2e
