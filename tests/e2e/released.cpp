// The current programs must read all data that released versions stored. tests/released/ has an archive from each
// release, and write.sh there has the commands that made it.
#include "support/process.hpp"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/file.h>
#include <nlohmann/json.hpp>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

using nlohmann::json;
using testing::HasSubstr;

std::string program(const std::string& name) { return std::string(LOCKSTEP_BIN_DIR) + "/" + name; }

/// The releases, by the commits that they were built from.
std::vector<std::string> releases() {
  std::vector<std::string> found;
  for (const auto& each : std::filesystem::directory_iterator(LOCKSTEP_RELEASED_DATA)) {
    if (each.is_directory()) found.push_back(each.path().filename().string());
  }
  return found;
}

class released : public testing::TestWithParam<std::string> {
 protected:
  void unpack(const std::string& kind) const {
    const std::string archive = std::string(LOCKSTEP_RELEASED_DATA) + "/" + GetParam() + "/" + kind + ".tar.xz";
    const run_result done = run({"tar", "--extract", "--file", archive, "--directory", dir_.path().string()});
    if (done.code != 0) throw std::runtime_error(done.err);
  }
  [[nodiscard]] std::string at(const std::string& path) const { return dir_ / path; }
  [[nodiscard]] std::unique_ptr<process> start(std::vector<std::string> argv) const {
    start_options options;
    options.cwd = dir_.path().string();
    return std::make_unique<process>(std::move(argv), options);
  }

 private:
  // The nodes keep the addresses that are in their data, so that tests that run side by side take turns.
  struct turn {
    turn() : file(::open("/tmp/lockstep-released.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0666)) {
      if (file.get() < 0 || ::flock(file.get(), LOCK_EX) != 0) throw_errno("/tmp/lockstep-released.lock");
    }
    const unique_fd file;
  };

  const turn alone_;
  const temp_dir dir_;
};

/// The pairs that write.sh left in both key-value stores, except the last one.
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
  const run_result more = run({program("quickstart")}, {}, default_deadline, [this] {
    start_options options;
    options.cwd = at("");
    return options;
  }());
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

std::string commit(const testing::TestParamInfo<std::string>& of) { return of.param; }
INSTANTIATE_TEST_SUITE_P(of, released, testing::ValuesIn(releases()), commit);
INSTANTIATE_TEST_SUITE_P(of, released_chat, testing::ValuesIn(releases()), commit);

}  // namespace
}  // namespace lockstep::e2e
