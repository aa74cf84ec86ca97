// The current programs must read all data that released versions stored. tests/released/ has an archive from each
// release, and write.sh there has the commands that made it.
#include "paths.hpp"
#include "support/addresses.hpp"
#include "support/eventually.hpp"
#include "support/process.hpp"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/file.h>
#include <nlohmann/json.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <memory>
#include <sstream>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

using nlohmann::json;
using testing::HasSubstr;

std::string program(const std::string& name) { return test::bin_directory() + "/" + name; }

/// The releases, by the commits that they were built from.
std::vector<std::string> releases() {
  std::vector<std::string> found;
  for (const auto& each : std::filesystem::directory_iterator(test::source_path("tests/released"))) {
    if (each.is_directory()) found.push_back(each.path().filename().string());
  }
  std::sort(found.begin(), found.end());
  return found;
}

/// The releases after the first, which had no live files, PrkDB, sharded store or lock service.
std::vector<std::string> later_releases() {
  std::vector<std::string> found = releases();
  std::erase(found, "c11d988");
  return found;
}

/// The releases from 0.3.0 on, which added backups, states on disk, and states outside Raft.
std::vector<std::string> releases_with_backups() {
  std::vector<std::string> found = later_releases();
  std::erase(found, "98dccab");
  return found;
}

/// The releases from 0.4.0 on, which added atomic groups, and services under each engine.
std::vector<std::string> releases_with_engines() {
  std::vector<std::string> found = releases_with_backups();
  std::erase(found, "779d319");
  return found;
}

/// Nodes keep the addresses that are in their data, so their tests take turns.
struct turn_at_addresses {
  turn_at_addresses() : file(::open("/tmp/lockstep-released.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0666)) {
    if (file.get() < 0 || ::flock(file.get(), LOCK_EX) != 0) throw_errno("/tmp/lockstep-released.lock");
  }
  const unique_fd file;
};

class released_data : public testing::TestWithParam<std::string> {
 protected:
  void unpack(const std::string& kind) const {
    const std::string archive = test::source_path("tests/released") + "/" + GetParam() + "/" + kind + ".tar.xz";
    const run_result done = run({"tar", "--extract", "--file", archive, "--directory", dir_.path().string()});
    if (done.code != 0) throw std::runtime_error(done.err);
  }
  [[nodiscard]] std::string at(const std::string& path) const { return dir_ / path; }
  [[nodiscard]] std::unique_ptr<process> start(std::vector<std::string> argv) const {
    return std::make_unique<process>(std::move(argv), in_directory());
  }
  [[nodiscard]] run_result run_here(std::vector<std::string> argv) const {
    return run(std::move(argv), {}, default_deadline, in_directory());
  }

 private:
  [[nodiscard]] start_options in_directory() const {
    start_options options;
    options.cwd = dir_.path().string();
    return options;
  }

  const temp_dir dir_;
};

class released : public released_data {
  const turn_at_addresses alone_;
};

/// The pairs that write.sh left in the key-value stores, except the last one.
std::map<std::string, std::string> expected_pairs(const std::string& tail) {
  std::map<std::string, std::string> all;
  for (int i = 1; i <= 120; ++i) all["key" + std::to_string(i)] = "value " + std::to_string(i) + tail;
  all["key1"] = "changed";
  all.erase("key2");
  return all;
}

std::map<std::string, std::string> scanned(const std::string& where) {
  const run_result done = run({program("cityhall"), "client", "--addr", where, "scan", "-o", "json"});
  if (done.code != 0) throw std::runtime_error(done.err);
  std::map<std::string, std::string> found;
  std::istringstream lines(done.out);
  for (std::string line; std::getline(lines, line);) {
    const json pair = json::parse(line);
    found[pair.at("key").get<std::string>()] = pair.at("value").get<std::string>();
  }
  return found;
}

std::size_t lines_of(const std::string& path) {
  std::ifstream file(path);
  return static_cast<std::size_t>(std::count(std::istreambuf_iterator<char>(file), {}, '\n'));
}

TEST_P(released, log_has_its_records) {
  unpack("log");
  const run_result clean = run({program("lockstep-log"), "verify", at("quickstart.log")});
  EXPECT_EQ(clean.code, 0) << clean.out << clean.err;
  const run_result dumped = run({program("lockstep-log"), "dump", at("quickstart.log"), "-o", "json"});
  EXPECT_EQ(dumped.code, 0) << dumped.err;
  EXPECT_THAT(dumped.out, HasSubstr("hello, log"));
  // The quickstart appends to its old log. It is not built with sanitizers.
  if (!std::filesystem::exists(program("quickstart"))) return;
  const run_result more = run_here({program("quickstart")});
  EXPECT_EQ(more.out, "1: hello, log\n2: hello, log\n3: hello, log\n") << more.err;
}

TEST_P(released, cityhall_leader_and_replica_have_all_keys) {
  unpack("cityhall");
  auto expected = expected_pairs("");
  expected["ключ"] = "two\nlines";
  const auto leader =
      start({program("cityhall"), "leader", "--port", "0", "--replication-port", "0", "--data-dir", "leader"});
  const ready_line ready = leader->wait_ready();
  EXPECT_EQ(scanned(ready.at("clients")), expected);
  const auto replica = start(
      {program("cityhall"), "replica", "--leader", ready.at("replication"), "--port", "0", "--data-dir", "replica"});
  EXPECT_EQ(scanned(replica->wait_ready().at("clients")), expected);
  // The old data accepts new writes.
  EXPECT_EQ(run({program("cityhall"), "client", "--addr", ready.at("clients"), "put", "new", "1"}).code, 0);
  leader->signal(SIGINT);
  EXPECT_EQ(leader->wait_exit(), 0) << leader->describe();
}

TEST_P(released, raft_group_has_all_keys_and_goes_on) {
  unpack("raft");
  const auto expected = expected_pairs(" of some length, so that snapshots are taken");
  const std::string all = "127.77.0.1:7101,127.77.0.2:7101,127.77.0.3:7101";
  std::vector<std::unique_ptr<process>> nodes;
  for (const std::string id : {"1", "2", "3"}) {
    nodes.push_back(
        start({program("raft_node"), "--id", id, "--listen", "127.77.0." + id + ":7101", "--peer",
               "1=127.77.0.1:7101,2=127.77.0.2:7101,3=127.77.0.3:7101", "--data-dir", "raft" + id, "--no-shell"}));
  }
  for (const auto& each : nodes) (void)each->wait_ready();
  const auto ctl = [&](const std::string& where, std::vector<std::string> words) {
    std::vector<std::string> argv{program("raft_ctl"), "--endpoints", where};
    argv.insert(argv.end(), words.begin(), words.end());
    return run(std::move(argv));
  };
  EXPECT_EQ(ctl(all, {"put", "new", "1"}).code, 0) << nodes[0]->describe();
  // Each node answers from its own snapshot and log. Only some keys are read, since each read starts a process.
  for (const std::string id : {"1", "2", "3"}) {
    const std::string where = "127.77.0." + id + ":7101";
    for (const std::string key : {"key1", "key3", "key77", "key120"}) {
      EXPECT_EQ(ctl(where, {"get", key}).out, expected.at(key) + "\n");
    }
    EXPECT_EQ(ctl(where, {"get", "key2"}).code, 1) << "it was deleted";
    EXPECT_EQ(ctl(where, {"get", "last"}).out, "behind the snapshot\n");
  }
}

class released_chat : public released {
 protected:
  void goes_on(const std::string& mode, const std::vector<std::string>& flags) const {
    const std::string folder = "chat-" + mode;
    unpack(folder);
    std::vector<std::unique_ptr<process>> nodes;
    for (const std::string id : {"1", "2", "3"}) {
      std::vector<std::string> argv{program("chat_node"), "--config", folder + "/node" + id + ".yml"};
      argv.insert(argv.end(), flags.begin(), flags.end());
      nodes.push_back(start(std::move(argv)));
    }
    for (const auto& each : nodes) {
      (void)each->wait_ready();
      (void)each->err().wait_for("Loaded 40 messages from log");
    }
    for (const std::string id : {"1", "2", "3"}) {
      const run_result told = run({program("chat_client_tui"), "--host", "127.77.0." + id, "--port", "5001",
                                   "--client-id", "8", "--patience", "60s"},
                                  "/history 40\nafter " + id + "\n", 90s);
      EXPECT_EQ(told.code, 0) << told.err << nodes[0]->describe();
      EXPECT_THAT(told.out, HasSubstr("✓ seq=4" + id)) << "the numbers go on";
      EXPECT_THAT(told.out, HasSubstr("[seq=40] node_7: Message 40"));
    }
    for (const auto& each : nodes) each->out().wait_for_text("[seq=43]");
    for (const auto& each : nodes) each->signal(SIGINT);
    for (const auto& each : nodes) EXPECT_EQ(each->wait_exit(), 0) << each->describe();
    std::vector<std::string> verify{program("chat_log"), "verify"};
    for (const std::string id : {"1", "2", "3"}) {
      verify.push_back(at(folder + "/node_" + id + "_messages.jsonl"));
      EXPECT_EQ(lines_of(verify.back()), 43u);
    }
    const run_result one_order = run(verify);
    EXPECT_EQ(one_order.code, 0) << one_order.out << one_order.err;
  }
};

TEST_P(released_chat, default_mode_has_all_messages) { goes_on("default", {}); }
TEST_P(released_chat, quorum_mode_has_all_messages) { goes_on("quorum", {"--majority-gate", "--quorum-acks"}); }
TEST_P(released_chat, raft_mode_has_all_messages) { goes_on("raft", {"--election", "raft"}); }

class released_later : public released_data {};

TEST_P(released_later, live_node_has_its_files_and_their_history) {
  const turn_at_addresses alone;
  unpack("live_files");
  std::filesystem::rename(at("files"), at("expected"));  // the node fills a new folder from its state
  const std::string where = "127.77.0.10:8001";
  const auto node =
      start({program("live_node"), "--id", "1", "--listen", where, "--peer", "1=" + where, "--folder", "files"});
  (void)node->err().wait_for("no file counts as deleted");  // it has read seen/
  (void)node->wait_ready();
  const auto ctl = [&](std::vector<std::string> argv) {
    argv.insert(argv.begin(), {program("live_ctl"), "--endpoints", where});
    const run_result done = run(std::move(argv));
    EXPECT_EQ(done.code, 0) << done.err << node->describe();
    return done.out;
  };
  (void)ctl({"wait", "--timeout", "25s"});
  const run_result compared = run_here({"diff", "-r", "--no-dereference", "expected", "files"});
  EXPECT_EQ(compared.code, 0) << compared.out << compared.err;

  // The snapshot has the first version of this file in its history, and stage/ has the content.
  std::ofstream(at("files/d/early")) << "a second version\n";
  json versions;
  ASSERT_TRUE(eventually([&] {
    return (versions = json::parse(ctl({"history", "d/early", "-o", "json"}))).size() > 1;
  }));
  std::vector<std::uint64_t> indexes;
  for (const json& each : versions) indexes.push_back(each.at("index").get<std::uint64_t>());
  (void)ctl({"wait", "--timeout", "25s"});
  (void)ctl({"restore", "--at", std::to_string(*std::min_element(indexes.begin(), indexes.end())), "d/early"});
  (void)ctl({"wait", "--timeout", "25s"});
  EXPECT_EQ(run_here({"cat", "files/d/early"}).out, "early\n");
}

TEST_P(released_later, sharded_kv_has_all_keys_after_a_power_loss) {
  unpack("sharded_kv");
  const std::string host = own_host();
  std::string machines;
  for (const std::string id : {"1", "2", "3"}) {
    machines += (machines.empty() ? "" : ",") + id + "=" + host + ":" + std::to_string(free_port(host));
  }
  std::vector<std::unique_ptr<process>> nodes;
  for (const std::string id : {"1", "2", "3"}) {
    nodes.push_back(start({program("sharded_kv"), "--machines", machines, "node", "--id", id, "--shards", "3"}));
  }
  for (const auto& each : nodes) (void)each->wait_ready();
  const auto ask = [&](std::vector<std::string> argv) {
    argv.insert(argv.begin(), {program("sharded_kv"), "--machines", machines, "--timeout", "25s"});
    return run(std::move(argv));
  };
  // The keys after key100, and the changes of key1 and key2, are only in the journals.
  for (const auto& [key, value] : expected_pairs("")) {
    const run_result got = ask({"get", key});
    ASSERT_EQ(got.out, value + "\n") << got.err << nodes[0]->describe();
  }
  EXPECT_EQ(ask({"get", "key2"}).code, 1) << "it was deleted";
  EXPECT_TRUE(eventually([&] { return ask({"put", "new", "1"}).code == 0; }));
  EXPECT_EQ(ask({"get", "new"}).out, "1\n");
  for (const auto& each : nodes) each->signal(SIGINT);
  for (const auto& each : nodes) EXPECT_EQ(each->wait_exit(), 0) << each->describe();
}

TEST_P(released_later, lock_service_goes_on_with_the_next_token) {
  if (!std::filesystem::exists(program("lock_service"))) GTEST_SKIP() << "this build has no lock_service";
  unpack("lock_service");
  std::vector<std::unique_ptr<process>> nodes;
  for (const std::string id : {"1", "2", "3"}) nodes.push_back(start({program("lock_service"), id}));
  // Token 1 was given before the snapshot, and token 2 after it. The lease of token 2 may not have expired yet.
  run_result got;
  EXPECT_TRUE(eventually([&] { return (got = run_here({program("lock_service")})).out != "taken, token 2\n"; }));
  EXPECT_EQ(got.out, "mine, token 3\n") << got.err << nodes[0]->describe();
}

class released_prkdb : public released_data {
 protected:
  void SetUp() override {
    if (!std::filesystem::exists(program("prkdb"))) GTEST_SKIP() << "this build has no prkdb: it needs RocksDB";
    unpack("prkdb");
  }

  void start_node(const std::string& name, std::vector<std::string> argv) {
    argv.insert(argv.begin(), program("prkdb"));
    argv.insert(argv.end(), {"--id", name, "--listen", "unix:" + name + ".socket", "--data-dir", name});
    argv.insert(argv.end(), {"--collection", "order=field_by_field"});
    nodes_[name] = start(std::move(argv));
    (void)nodes_[name]->wait_ready();
  }

  /// Expects the records of write_prkdb.sh, and one more if `token` names its write.
  void expect_records_at(const std::string& name, const std::string& token = "0") const {
    std::map<std::string, json> expected;
    for (std::size_t key = 1; key < 60; ++key) expected[std::to_string(key)]["padding"] = std::string(100 * key, 'x');
    if (token != "0") expected["new"] = json::object();
    const run_result all = run_here({program("prkdb"), "scan", "order", "--addr", "unix:" + name + ".socket", "--after",
                                     token, "--timeout", "25s", "-o", "json"});
    std::map<std::string, json> found;
    std::istringstream lines(all.out);
    for (std::string line; std::getline(lines, line);) {
      const json one = json::parse(line);
      found[one.at("key").get<std::string>()] = one.at("value");
    }
    EXPECT_TRUE(found == expected) << found.size() << " records: " << all.err << nodes_.at(name)->describe();
  }

  void expect_a_write_reaches_all(const std::string& where) const {
    run_result put;
    ASSERT_TRUE(eventually([&] {
      return (put = run_here({program("prkdb"), "put", "order", "new", "{}", "--addr", where})).code == 0;
    })) << put.err;
    for (const auto& each : nodes_) expect_records_at(each.first, put.out.substr(0, put.out.find('\n')));
  }

 private:
  std::map<std::string, std::unique_ptr<process>> nodes_;
};

TEST_P(released_prkdb, leader_and_follower_have_all_records) {
  // The follower starts alone, so it has only its own data.
  start_node("copy", {"follower", "--leader", "unix:lead.socket", "--storage", "rocksdb", "--mode", "push",
                      "--backoff-base", "20ms", "--backoff-max", "200ms"});
  expect_records_at("copy");
  start_node("lead", {"leader"});
  expect_records_at("lead");
  expect_a_write_reaches_all("unix:lead.socket");
}

TEST_P(released_prkdb, cluster_has_all_records) {
  const std::string peers = "node-1=unix:node-1.socket,node-2=unix:node-2.socket,node-3=unix:node-3.socket";
  start_node("node-1", {"member", "--peer", peers, "--storage", "rocksdb"});
  start_node("node-2", {"member", "--peer", peers});
  start_node("node-3", {"member", "--peer", peers});
  expect_a_write_reaches_all("unix:node-1.socket,unix:node-2.socket,unix:node-3.socket");
}

class released_recovery : public released {
 protected:
  static std::string address_of(const std::string& id) { return "127.77.0." + id + ":7101"; }

  [[nodiscard]] std::unique_ptr<process> start_node(const std::string& id, const std::string& directory,
                                                    const std::string& peers = "1=127.77.0.1:7101") const {
    auto node = start({program("raft_node"), "--id", id, "--listen", address_of(id), "--peer", peers, "--data-dir",
                       directory, "--no-shell"});
    (void)node->wait_ready();
    return node;
  }
  static run_result ask(const std::string& id, std::vector<std::string> argv) {
    argv.insert(argv.begin(), {program("raft_ctl"), "--endpoints", address_of(id), "--timeout", "25s"});
    return run(std::move(argv));
  }
  static void expect_old_and_new_keys_at(const std::string& id) {
    ASSERT_TRUE(eventually([&] { return ask(id, {"put", "new", "1"}).code == 0; }));
    ASSERT_TRUE(eventually([&] { return ask(id, {"get", "--stale", "new"}).code == 0; }));
    EXPECT_EQ(ask(id, {"get", "--stale", "key1"}).out, "changed\n");
    EXPECT_EQ(ask(id, {"get", "--stale", "key2"}).code, 1) << "it was deleted";
    EXPECT_EQ(ask(id, {"get", "--stale", "last"}).out, "behind the snapshot\n");
  }
};

TEST_P(released_recovery, backup_founds_a_group) {
  unpack("backup");
  const run_result restored = run_here(
      {program("lockstep-ctl"), "--cluster", "raft_replication", "restore", "backup", "1", address_of("1"), "new"});
  ASSERT_EQ(restored.code, 0) << restored.err;
  const auto node = start_node("1", "new");
  expect_old_and_new_keys_at("1");
}

TEST_P(released_recovery, restored_group_goes_on) {
  unpack("backup");
  const auto node = start_node("1", "restored");
  expect_old_and_new_keys_at("1");
  EXPECT_EQ(ask("1", {"get", "later"}).out, "after the restore\n");
}

TEST_P(released_recovery, node_without_its_log_is_refilled) {
  unpack("refill");
  std::vector<std::unique_ptr<process>> nodes;
  for (const std::string id : {"1", "2", "3"}) {
    nodes.push_back(start_node(id, "raft" + id, "1=127.77.0.1:7101,2=127.77.0.2:7101,3=127.77.0.3:7101"));
  }
  expect_old_and_new_keys_at("3");
}

class released_move : public released_recovery {};

TEST_P(released_move, nodes_meet_at_their_uncommitted_addresses) {
  unpack("moved");
  std::vector<std::unique_ptr<process>> nodes;
  for (const std::string id : {"1", "2", "3"}) {  // without --peer, so that only the file has the addresses
    nodes.push_back(start({program("raft_node"), "--id", id, "--listen", address_of("1" + id), "--data-dir",
                           "raft" + id, "--join", "--no-shell"}));
  }
  expect_old_and_new_keys_at("13");
}

class released_ledger : public released_data {
 protected:
  void SetUp() override {
    if (!std::filesystem::exists(program("ledger"))) GTEST_SKIP() << "this build has no ledger: it needs SQLite";
    unpack("ledger");
  }
};

TEST_P(released_ledger, applies_no_payment_again) {
  std::vector<std::unique_ptr<process>> nodes;
  for (const std::string id : {"1", "2", "3"}) nodes.push_back(start({program("ledger"), id}));
  const run_result paid = run_here({program("ledger"), "ann", "3"});
  EXPECT_EQ(paid.out, "523\n") << paid.err << nodes[0]->describe();
}

TEST_P(released_ledger, backup_fills_an_empty_database) {
  ASSERT_EQ(run_here({"sh", "-c", "rm -r ledger-1*"}).code, 0);
  const run_result restored = run_here(
      {program("lockstep-ctl"), "--cluster", "ledger", "restore", "ledger-backup", "1", "unix:1.socket", "ledger-1"});
  ASSERT_EQ(restored.code, 0) << restored.err;
  const auto node = start({program("ledger"), "1"});
  const run_result paid = run_here({program("ledger"), "ann", "3"});
  EXPECT_EQ(paid.out, "503\n") << paid.err << node->describe();
}

class released_state : public released_data {
 protected:
  void expect_all_guests(const std::string& way) const {
    if (!std::filesystem::exists(program("stored_states"))) GTEST_SKIP() << "this build has no stored_states";
    unpack(way);
    std::string guests;
    for (int guest = 10; guest <= 50; ++guest) guests += std::to_string(guest) + " ";
    guests += "\n";
    const run_result got = run_here({program("stored_states"), way, "50", "50"});
    EXPECT_EQ(got.code, 0) << got.err;
    EXPECT_EQ(got.out, guests + guests + guests);
  }
};

TEST_P(released_state, shipping_members_have_all_commands) { expect_all_guests("shipping"); }
TEST_P(released_state, sequencer_members_have_all_commands) { expect_all_guests("sequencer"); }

class released_engines : public released_data {
 protected:
  /// @param mode  the argument of sample_service for that engine.
  void expect_all_requests(const std::string& engine, const std::string& mode) const {
    if (!std::filesystem::exists(program("sample_service"))) GTEST_SKIP() << "this build has no sample_service";
    unpack("service-" + engine);
    std::vector<std::unique_ptr<process>> nodes;
    for (const std::string id : {"1", "2", "3"}) {
      nodes.push_back(start({program("sample_service"), mode, id, "unix:1.socket", "unix:2.socket", "unix:3.socket"}));
    }
    const auto ctl = [&](std::vector<std::string> argv) {
      argv.insert(argv.begin(), {program("lockstep-ctl"), "--cluster", "sample", "--endpoints",
                                 "unix:1.socket,unix:2.socket,unix:3.socket"});
      return run_here(std::move(argv));
    };
    ASSERT_TRUE(eventually([&] { return ctl({"status"}).code == 0; })) << nodes[0]->describe();
    EXPECT_EQ(ctl({"read", "get", R"({"who": "bob"})"}).out, "7\n") << "the record after the snapshot";
    EXPECT_THAT(ctl({"apply", "add", R"({"who": "ann", "amount": 3})"}).out, HasSubstr("523"));
    const run_result compared = ctl({"verify"});
    EXPECT_EQ(compared.code, 0) << compared.out << compared.err;
  }
};

TEST_P(released_engines, raft_service_has_all_requests) { expect_all_requests("raft", "old"); }
TEST_P(released_engines, shipping_service_has_all_requests) { expect_all_requests("shipping", "shipping"); }
TEST_P(released_engines, sequencer_service_has_all_requests) { expect_all_requests("sequencer", "sequencer"); }

TEST_P(released_engines, log_has_its_atomic_group) {
  unpack("grouped_log");
  const run_result dumped = run({program("lockstep-log"), "dump", at("grouped.log"), "-o", "json"});
  EXPECT_EQ(dumped.code, 0) << dumped.err;
  std::vector<int> kinds;
  std::istringstream lines(dumped.out);
  for (std::string line; std::getline(lines, line);) kinds.push_back(json::parse(line).at("kind").get<int>());
  EXPECT_THAT(kinds, testing::ElementsAre(15, 15, 0));
  EXPECT_THAT(dumped.out, HasSubstr("receipt"));
}

std::string commit(const testing::TestParamInfo<std::string>& of) { return of.param; }
INSTANTIATE_TEST_SUITE_P(of, released, testing::ValuesIn(releases()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_chat, testing::ValuesIn(releases()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_later, testing::ValuesIn(later_releases()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_prkdb, testing::ValuesIn(later_releases()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_recovery, testing::ValuesIn(releases_with_backups()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_move, testing::ValuesIn(releases_with_engines()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_ledger, testing::ValuesIn(releases_with_backups()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_state, testing::ValuesIn(releases_with_backups()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_engines, testing::ValuesIn(releases_with_engines()), commit);

}  // namespace
}  // namespace lockstep::e2e
