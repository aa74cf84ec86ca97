// A cluster of a released version is upgraded node by node while clients write. LOCKSTEP_RELEASED_BIN names the
// folder of the released programs, which `./dev upgrade` builds from the commit in LOCKSTEP_RELEASED.
#include "paths.hpp"
#include "support/addresses.hpp"
#include "support/eventually.hpp"
#include "support/process.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <memory>
#include <random>
#include <sstream>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

namespace lockstep::e2e {
namespace {

using testing::HasSubstr;

/// Programs of both versions, in one folder.
class upgrade : public testing::Test {
 protected:
  void SetUp() override {
    const char* const folder = std::getenv("LOCKSTEP_RELEASED_BIN");
    if (folder == nullptr) GTEST_SKIP() << "LOCKSTEP_RELEASED_BIN names no programs of a release: see ./dev upgrade";
    released_ = folder;
  }

  [[nodiscard]] std::string released(const std::string& program) const { return released_ + "/" + program; }
  [[nodiscard]] static bool is_from(std::string_view release) {
    const char* const commit = std::getenv("LOCKSTEP_RELEASED");
    return commit != nullptr && std::string_view(commit).starts_with(release);
  }
  [[nodiscard]] static std::string today(const std::string& program) { return test::bin_directory() + "/" + program; }
  [[nodiscard]] std::unique_ptr<process> start(std::vector<std::string> argv) const {
    start_options options;
    options.cwd = dir_.path().string();
    auto started = std::make_unique<process>(std::move(argv), options);
    (void)started->wait_ready();
    return started;
  }
  static void stop(std::unique_ptr<process>& which) {
    which->signal(SIGINT);
    EXPECT_EQ(which->wait_exit(), 0) << which->describe();
  }
  [[nodiscard]] std::string path(const std::string& name) const { return dir_ / name; }

  const std::string host_ = own_host();

 private:
  const temp_dir dir_;
  std::string released_;
};

/// Writes one key after another until it is stopped, and retries each until it is acknowledged.
class writer {
 public:
  /// @param put  tries once to write the key with this number, and returns whether that was acknowledged.
  explicit writer(std::function<bool(int)> put) : put_(std::move(put)), thread_([this] { write_all(); }) {}
  /// @param client  a command that takes `put KEY VALUE`.
  explicit writer(const std::vector<std::string>& client)
      : writer([client](int key) {
          std::vector<std::string> argv = client;
          argv.insert(argv.end(), {"put", "key" + std::to_string(key), "value " + std::to_string(key)});
          return run(std::move(argv)).code == 0;
        }) {}
  ~writer() { (void)stop(); }
  /// @return how many keys were acknowledged: key1 to keyN.
  int stop() {
    stopped_ = true;
    if (thread_.joinable()) thread_.join();
    return acknowledged_;
  }
  [[nodiscard]] int acknowledged() const { return acknowledged_; }
  /// Waits until `more` keys were written from now on.
  void wait_for(int more) const {
    const int wanted = acknowledged_ + more;
    if (!eventually([&] { return acknowledged_ >= wanted; })) throw std::runtime_error("clients cannot write");
  }

 private:
  void write_all() {
    try {
      while (!stopped_) {
        if (put_(acknowledged_ + 1)) ++acknowledged_;
      }
    } catch (const std::exception& error) {
      ADD_FAILURE() << error.what();
    }
  }

  const std::function<bool(int)> put_;
  std::atomic<bool> stopped_ = false;
  std::atomic<int> acknowledged_ = 0;
  std::thread thread_;
};

TEST_F(upgrade, raft_group_node_by_node_while_clients_write) {
  std::map<int, std::string> at;
  std::string peers;
  std::string endpoints;
  for (int id = 1; id <= 3; ++id) {
    at[id] = host_ + ":" + std::to_string(free_port(host_));
    peers += (id == 1 ? "" : ",") + std::to_string(id) + "=" + at[id];
    endpoints += (id == 1 ? "" : ",") + at[id];
  }
  const auto command_of = [&](const std::string& program, int id) {
    // Snapshots and short logs, so that old nodes also get snapshots of new ones, and the reverse.
    return std::vector<std::string>({program, "--id", std::to_string(id), "--listen", at[id], "--peer", peers,
                                     "--data-dir", path("node" + std::to_string(id)), "--no-shell", "--snapshot-bytes",
                                     "2048", "--keep-log-bytes", "1", "--log-segment-bytes", "64k"});
  };
  const auto start_node = [&](const std::string& program, int id) { return start(command_of(program, id)); };
  std::map<int, std::unique_ptr<process>> nodes;
  for (int id = 1; id <= 3; ++id) nodes[id] = start_node(released("raft_node"), id);
  writer clients({released("raft_ctl"), "--endpoints", endpoints});
  clients.wait_for(30);
  for (int id = 1; id <= 3; ++id) {
    stop(nodes[id]);
    clients.wait_for(30);  // it has missed these
    nodes[id] = start_node(today("raft_node"), id);
    clients.wait_for(30);
  }
  const int written = clients.stop();

  // Once a session has opened after the upgrade, 0.3.0 stops on a member's snapshot. It must damage nothing.
  std::string said;
  const auto release_stops = [&] {
    (void)run({today("raft_ctl"), "--endpoints", at[3], "put", "opens", "a session"});
    (void)run({today("raft_ctl"), "--endpoints", at[3], "snapshot"});
    stop(nodes[3]);
    process old(command_of(released("raft_node"), 3));
    if (old.out().try_wait_for("^ready: ", 0, default_deadline)) old.signal(SIGINT);
    (void)old.wait_exit();
    said = old.describe();
    nodes[3] = start_node(today("raft_node"), 3);
    return said.find("cannot decode the table of sessions") != std::string::npos;
  };
  if (is_from("779d319")) {
    EXPECT_TRUE(eventually(release_stops)) << said;
  }

  for (int id = 1; id <= 3; ++id) {
    for (int key = 1; key <= written; key += written / 20) {
      const std::string n = std::to_string(key);
      const run_result got = run({today("raft_ctl"), "--endpoints", at[id], "get", "key" + n});
      EXPECT_EQ(got.out, "value " + n + "\n") << "at node " << id << ": " << got.err << nodes[id]->describe();
    }
  }
}

TEST_F(upgrade, service_node_by_node_while_old_and_new_clients_write) {
  if (!std::filesystem::exists(released("lock_service"))) GTEST_SKIP() << "that release has no lock_service";
  const bool release_has_shapes = !is_from("98dccab");
  start_options here;
  here.cwd = path("");
  std::map<int, std::unique_ptr<process>> nodes;
  const auto start_node = [&](const std::string& program, int id) {
    nodes[id] = std::make_unique<process>(std::vector<std::string>{program, std::to_string(id)}, here);
  };
  for (int id = 1; id <= 3; ++id) start_node(released("lock_service"), id);
  int last_token = 0;
  writer clients([&](int turn) {
    process client({turn % 2 == 0 ? released("lock_service") : today("lock_service")}, here);
    const std::string got = client.out().wait_for("token").text;
    EXPECT_EQ(client.wait_exit(), 0) << client.describe();
    const int token = std::stoi(got.substr(got.rfind(' ')));
    EXPECT_EQ(token, last_token + (got.starts_with("mine") ? 1 : 0)) << got;
    last_token = token;
    return true;
  });
  clients.wait_for(20);
  for (int id = 1; id <= 3; ++id) {
    stop(nodes[id]);
    clients.wait_for(20);
    if (id == 3 && !release_has_shapes) {
      EXPECT_THAT(nodes[1]->describe(), testing::Not(HasSubstr("has agreed")));
    }
    start_node(today("lock_service"), id);
    clients.wait_for(20);
  }
  if (release_has_shapes) {  // the group had agreed before the upgrade
    const run_result compared =
        run({today("lockstep-ctl"), "--cluster", "locks", "--endpoints", "unix:1.socket", "verify"}, {}, 60s, here);
    EXPECT_EQ(compared.code, 0) << compared.out << compared.err;
  } else {
    for (int id = 1; id <= 3; ++id) (void)nodes[id]->err().wait_for("the group has agreed on the types of version 0");
  }
  clients.wait_for(2);  // the upgrade is final once a session opens with all members connected

  stop(nodes[3]);
  start_node(released("lock_service"), 3);
  if (release_has_shapes && !is_from("779d319")) {  // from 0.4.0 on, it knows all records, and is part of the majority
    stop(nodes[1]);
    clients.wait_for(20);
    return;
  }
  const std::string refusal = release_has_shapes ? "node 3 runs lockstep 0.3.0" : "node 3 runs lockstep 0.2.0 or older";
  const auto others = [&] { return nodes[1]->describe() + nodes[2]->describe(); };
  const auto is_refused = [&] {
    // It misreads its own log, and may stop before the others have looked at it.
    if (!nodes[3]->running()) start_node(released("lock_service"), 3);
    return others().find(refusal) != std::string::npos;
  };
  EXPECT_TRUE(eventually(is_refused)) << others() << nodes[3]->describe();
  clients.wait_for(20);

  // The release has damaged nothing: the node returns, and is part of the majority.
  nodes[3]->kill();
  start_node(today("lock_service"), 3);
  stop(nodes[1]);
  clients.wait_for(20);
}

TEST_F(upgrade, cityhall_replica_first_then_its_leader) {
  const std::string clients_port = std::to_string(free_port(host_));
  std::string replication_port = std::to_string(free_port(host_));
  while (replication_port == clients_port) replication_port = std::to_string(free_port(host_));
  const std::string clients_at = host_ + ":" + clients_port;
  const auto start_leader = [&](const std::string& program) {
    return start({program, "leader", "--host", host_, "--port", clients_port, "--replication-port", replication_port,
                  "--data-dir", path("leader")});
  };
  const auto start_replica = [&](const std::string& program) {
    return start({program, "replica", "--leader", host_ + ":" + replication_port, "--host", host_, "--port", "0",
                  "--data-dir", path("replica")});
  };
  auto leader = start_leader(released("cityhall"));
  auto replica = start_replica(released("cityhall"));
  writer clients({released("cityhall"), "client", "--addr", clients_at});
  clients.wait_for(30);
  stop(replica);
  clients.wait_for(30);
  replica = start_replica(today("cityhall"));
  clients.wait_for(30);
  stop(leader);
  leader = start_leader(today("cityhall"));
  clients.wait_for(30);
  const int written = clients.stop();
  const std::string last = std::to_string(written);
  const run_result position =
      run({today("cityhall"), "client", "--addr", clients_at, "get", "key" + last, "-o", "json"});
  EXPECT_EQ(position.code, 0) << position.err;
  const std::string replica_at = ready_line(replica->out().wait_for("^ready: ").text).at("clients");
  // Until the replica has the last one.
  const auto until = std::chrono::steady_clock::now() + default_deadline;
  while (run({today("cityhall"), "client", "--addr", replica_at, "get", "key" + last}).code != 0 &&
         std::chrono::steady_clock::now() < until) {
  }
  for (int key = 1; key <= written; key += written / 20) {
    const std::string n = std::to_string(key);
    const run_result got = run({today("cityhall"), "client", "--addr", replica_at, "get", "key" + n});
    EXPECT_EQ(got.out, "value " + n + "\n") << got.err << replica->describe();
  }
}

class chat_upgrade : public upgrade {
 protected:
  void node_by_node(const std::vector<std::string>& flags) const {
    std::map<int, std::string> port;
    for (int id = 1; id <= 3; ++id) port[id] = std::to_string(free_port(host_));
    for (int id = 1; id <= 3; ++id) {
      std::ofstream to(path("node" + std::to_string(id) + ".yml"));
      to << "node_id: " << id << "\nhost: " << host_ << "\nport: " << port[id]
         << "\nlog_dir: logs\nheartbeat_interval_ms: 300\nleader_timeout_ms: 1000\nseed_nodes:\n";
      for (const auto& [each, where] : port) to << "  " << each << ": " << host_ << ":" << where << "\n";
    }
    const auto start_node = [&](const std::string& program, int id) {
      std::vector<std::string> argv{program, "--config", "node" + std::to_string(id) + ".yml"};
      argv.insert(argv.end(), flags.begin(), flags.end());
      return start(std::move(argv));
    };
    const auto say = [&](const std::string& program, int at, int from) {
      std::string lines;
      for (int i = from; i < from + 10; ++i) lines += "Message " + std::to_string(i) + "\n";
      const run_result told =
          run({program, "--host", host_, "--port", port[at], "--client-id", "7", "--patience", "30s"}, lines, 60s);
      EXPECT_EQ(told.code, 0) << told.out << told.err;
      EXPECT_THAT(told.out, HasSubstr("✓ seq=" + std::to_string(from + 9)));
    };
    std::map<int, std::unique_ptr<process>> nodes;
    for (int id = 1; id <= 3; ++id) nodes[id] = start_node(released("chat_node"), id);
    int said = 0;
    for (int id = 1; id <= 3; ++id) {
      stop(nodes[id]);
      say(released("chat_client_tui"), id % 3 + 1, said + 1);
      nodes[id] = start_node(today("chat_node"), id);
      (void)nodes[id]->out().wait_for("seq=" + std::to_string(said + 10) + "\\]");
      say(today("chat_client_tui"), id, said + 11);
      said += 20;
    }
    std::vector<std::string> verify{today("chat_log"), "verify"};
    for (int id = 1; id <= 3; ++id) (void)nodes[id]->out().wait_for("seq=60\\]");
    for (int id = 1; id <= 3; ++id) {
      stop(nodes[id]);
      verify.push_back(path("logs/node_" + std::to_string(id) + "_messages.jsonl"));
    }
    const run_result one_order = run(verify);
    EXPECT_EQ(one_order.code, 0) << one_order.out << one_order.err;
  }
};

TEST_F(chat_upgrade, default_mode_node_by_node) { node_by_node({}); }
TEST_F(chat_upgrade, quorum_mode_node_by_node) { node_by_node({"--majority-gate", "--quorum-acks"}); }
TEST_F(chat_upgrade, raft_mode_node_by_node) { node_by_node({"--election", "raft"}); }

/// For the programs that the first release did not have.
class later_upgrade : public upgrade {
 protected:
  static constexpr int keys_per_step = 15;

  void SetUp() override {
    upgrade::SetUp();
    if (IsSkipped()) return;
    if (is_from("c11d988")) GTEST_SKIP() << "the release c11d988 did not have this program";
    for (int id = 1; id <= 3; ++id) at_[id] = host_ + ":" + std::to_string(free_port(host_));
  }

  void TearDown() override {
    if (!HasFailure()) return;
    for (const auto& [id, node] : nodes_) {
      if (node) ADD_FAILURE() << "node " << id << ": " << node->describe();
    }
  }

  /// "1=ADDRESS,2=ADDRESS,3=ADDRESS", with `prefix` before each number.
  [[nodiscard]] std::string peers(const std::string& prefix = {}) const {
    return prefix + "1=" + at_.at(1) + "," + prefix + "2=" + at_.at(2) + "," + prefix + "3=" + at_.at(3);
  }
  [[nodiscard]] std::string endpoints() const { return at_.at(1) + "," + at_.at(2) + "," + at_.at(3); }

  struct restart {
    int id;
    std::string program;
  };
  /// The restarts that upgrade a Raft group of three. If clients write while each node is down, the node of the restart
  /// before is part of every majority. So each version must follow a leader of the other one.
  [[nodiscard]] std::vector<restart> restarts(const std::string& program) const {
    return {{1, today(program)},  // returns to an old leader
            {2, today(program)},
            {3, released(program)},  // returns to a new leader
            {1, today(program)},
            {3, today(program)}};
  }

  std::map<int, std::string> at_;
  std::map<int, std::unique_ptr<process>> nodes_;
};

class sharded_kv_upgrade : public later_upgrade {};

TEST_F(sharded_kv_upgrade, machine_by_machine_while_clients_write) {
  const auto start_machine = [&](const std::string& program, int id) {
    nodes_[id] =
        start({program, "--machines", peers(), "node", "--id", std::to_string(id), "--shards", "3", "--threads", "2"});
  };
  for (int id = 1; id <= 3; ++id) start_machine(released("sharded_kv"), id);
  writer clients({released("sharded_kv"), "--machines", peers()});
  clients.wait_for(keys_per_step);
  for (const auto& [id, program] : restarts("sharded_kv")) {
    stop(nodes_[id]);
    clients.wait_for(keys_per_step);
    start_machine(program, id);
    ASSERT_TRUE(eventually([&] { return run({today("sharded_kv"), "--machines", peers(), "status"}).code == 0; }));
    clients.wait_for(keys_per_step);
  }
  const int written = clients.stop();
  stop(nodes_[2]);  // so that the last machine is needed too
  for (int key = 1; key <= written; ++key) {
    const std::string n = std::to_string(key);
    const run_result got = run({today("sharded_kv"), "--machines", peers(), "get", "key" + n});
    ASSERT_EQ(got.out, "value " + n + "\n") << got.err;
  }
}

/// A service under shipping or the sequencer. Member 1 leads under the first, and member 3 under the second.
class engine_upgrade : public later_upgrade {
 protected:
  void node_by_node(const std::string& engine) {
    if (!std::filesystem::exists(released("sample_service"))) GTEST_SKIP() << "that release has only Raft's services";
    start_options here;
    here.cwd = path("");
    const auto start_node = [&](const std::string& program, int id) {
      const std::vector<std::string> argv{program, engine, std::to_string(id), at_[1], at_[2], at_[3]};
      nodes_[id] = std::make_unique<process>(argv, here);
    };
    const auto ctl = [&](const std::string& program, std::vector<std::string> argv) {
      argv.insert(argv.begin(), {program, "--cluster", "sample", "--endpoints", endpoints()});
      return run(std::move(argv), {}, 60s);
    };
    const auto all_are_ready = [&] { return ctl(today("lockstep-ctl"), {"status"}).code == 0; };
    int total = 0;
    const auto add = [&] {
      for (const std::string& client : {released("lockstep-ctl"), today("lockstep-ctl")}) {
        const run_result done = ctl(client, {"apply", "add", R"({"who": "ann", "amount": 1})"});
        EXPECT_THAT(done.out, testing::ContainsRegex("[: ]" + std::to_string(++total) + "[}\n]")) << done.err;
      }
    };
    for (int id = 1; id <= 3; ++id) start_node(released("sample_service"), id);
    ASSERT_TRUE(eventually(all_are_ready));
    for (const auto& [id, program] : restarts("sample_service")) {
      stop(nodes_[id]);
      if (engine != "shipping" || id != 1) add();  // nothing replaces that leader
      start_node(program, id);
      ASSERT_TRUE(eventually(all_are_ready));
      add();
    }
    const run_result compared = ctl(today("lockstep-ctl"), {"verify"});
    EXPECT_EQ(compared.code, 0) << compared.out << compared.err;
  }
};

TEST_F(engine_upgrade, shipping_service_node_by_node) { node_by_node("shipping"); }
TEST_F(engine_upgrade, sequencer_service_node_by_node) { node_by_node("sequencer"); }

class prkdb_upgrade : public later_upgrade {
 protected:
  /// Node 1 keeps its records in RocksDB.
  void start_node(const std::string& program, int id, const std::vector<std::string>& role) {
    const std::string name = "node-" + std::to_string(id);
    std::vector<std::string> argv{program};
    argv.insert(argv.end(), role.begin(), role.end());
    argv.insert(argv.end(), {"--id", name, "--listen", at_[id], "--data-dir", name, "--retain", "16k"});
    argv.insert(argv.end(), {"--storage", id == 1 ? "rocksdb" : "disk", "--backoff-base", "20ms"});
    argv.insert(argv.end(), {"--backoff-max", "200ms", "--poll-interval", "50ms"});
    nodes_[id] = start(std::move(argv));
  }

  [[nodiscard]] static std::string record(int key) { return "{\"cents\":" + std::to_string(key) + "}"; }
  [[nodiscard]] std::function<bool(int)> put_at(const std::string& where) const {
    return [where, client = released("prkdb")](int key) {
      return run({client, "put", "order", std::to_string(key), record(key), "--addr", where}).code == 0;
    };
  }

  /// Overwrites one record until the logs have dropped what came before, so that an absent node needs a snapshot.
  void outrun_logs(const std::string& where) {
    for (int round = 0; round < 12; ++round) {
      std::string letters(8000, ' ');  // random, since records are compressed
      for (char& each : letters) each = static_cast<char>('a' + random_() % 26);
      const std::string value = R"({"letters":")" + letters + "\"}";
      ASSERT_TRUE(eventually([&] {
        return run({today("prkdb"), "put", "filler", "1", value, "--addr", where}).code == 0;
      }));
    }
  }

  /// Waits until the node's own copy has the last of these keys, and then expects all the others there.
  void expect_keys_at(int id, int written) const {
    const std::string& where = at_.at(id);
    ASSERT_TRUE(eventually([&] {
      return run({today("prkdb"), "get", "order", std::to_string(written), "--addr", where}).code == 0;
    })) << "node "
        << id << " does not catch up";
    const run_result all = run({today("prkdb"), "scan", "order", "--addr", where});
    for (int key = 1; key <= written; ++key) {
      ASSERT_THAT("\n" + all.out, HasSubstr("\n" + std::to_string(key) + "\t" + record(key) + "\n"))
          << "at node " << id << ": " << all.err;
    }
  }

 private:
  std::minstd_rand random_;
};

TEST_F(prkdb_upgrade, cluster_member_by_member_while_clients_write) {
  const std::vector<std::string> role{"member", "--peer", peers("node-")};
  for (int id = 1; id <= 3; ++id) start_node(released("prkdb"), id, role);
  writer clients(put_at(endpoints()));
  clients.wait_for(keys_per_step);
  for (const auto& [id, program] : restarts("prkdb")) {
    stop(nodes_[id]);
    clients.wait_for(keys_per_step);
    ASSERT_NO_FATAL_FAILURE(outrun_logs(endpoints()));
    start_node(program, id, role);
    clients.wait_for(keys_per_step);
    ASSERT_NO_FATAL_FAILURE(expect_keys_at(id, clients.acknowledged()));
  }
  const int written = clients.stop();
  for (int id = 1; id <= 3; ++id) expect_keys_at(id, written);
}

TEST_F(prkdb_upgrade, one_follower_before_its_leader_and_one_after) {
  const int leader = 3;
  const auto start_follower = [&](const std::string& program, int id) {
    start_node(program, id, {"follower", "--leader", at_[leader], "--mode", id == 1 ? "push" : "pull"});
  };
  start_node(released("prkdb"), leader, {"leader"});
  for (const int id : {1, 2}) start_follower(released("prkdb"), id);
  writer clients(put_at(at_[leader]));
  const auto restart_follower = [&](const std::string& program, int id) {
    clients.wait_for(keys_per_step);
    expect_keys_at(id, clients.acknowledged());
    stop(nodes_[id]);
    outrun_logs(at_[leader]);
    start_follower(program, id);
    clients.wait_for(keys_per_step);
    expect_keys_at(id, clients.acknowledged());
  };
  ASSERT_NO_FATAL_FAILURE(restart_follower(today("prkdb"), 1));
  stop(nodes_[leader]);
  start_node(today("prkdb"), leader, {"leader"});
  ASSERT_NO_FATAL_FAILURE(restart_follower(released("prkdb"), 2));
  ASSERT_NO_FATAL_FAILURE(restart_follower(today("prkdb"), 2));
  const int written = clients.stop();
  for (int id = 1; id <= 3; ++id) expect_keys_at(id, written);
}

// The leader comes first, and must write nothing that the followers cannot read.
TEST_F(prkdb_upgrade, the_log_has_the_rule_once_the_last_follower_is_upgraded) {
  const auto start_at = [&](const std::string& program, int id) {
    const std::string followers = "node-1=" + at_[1] + ",node-2=" + at_[2];
    if (id == 3) start_node(program, id, {"leader", "--min-followers", "1", "--follower", followers});
    if (id != 3) start_node(program, id, {"follower", "--leader", at_[3], "--mode", "push"});
  };
  const auto has_rule = [&] {
    return run({today("prkdb"), "members", "--addr", at_[3]}).out.find("voter") != std::string::npos;
  };
  for (const int id : {3, 1, 2}) start_at(released("prkdb"), id);
  writer clients(put_at(at_[3]));
  for (const int id : {3, 1, 2}) {
    clients.wait_for(keys_per_step);
    for (const int each : {1, 2}) ASSERT_NO_FATAL_FAILURE(expect_keys_at(each, clients.acknowledged()));
    EXPECT_FALSE(has_rule());
    stop(nodes_[id]);
    start_at(today("prkdb"), id);
    if (id == 1) (void)nodes_[3]->err().wait_for("until these members follow with this release: node-2$", 0, 30s);
  }
  ASSERT_TRUE(eventually(has_rule));
  clients.wait_for(keys_per_step);
  const int written = clients.stop();
  nodes_[3].reset();
  const run_result promoted = run({today("prkdb"), "promote", "--addr", at_[2]}, {}, 60s);
  EXPECT_EQ(promoted.code, 0);
  EXPECT_EQ(promoted.err, "");
  for (const int id : {1, 2}) expect_keys_at(id, written);
}

// Node 3 is upgraded first, and node 1 last. Node 2 stays a released follower throughout.
TEST_F(prkdb_upgrade, promotions_in_both_directions_between_the_versions) {
  if (is_from("98dccab")) GTEST_SKIP() << "a leader of that release cannot hand over";
  const auto start_follower = [&](const std::string& program, int id) {
    start_node(program, id, {"follower", "--leader", at_[id % 3 + 1] + "," + at_[(id + 1) % 3 + 1]});
  };
  start_node(released("prkdb"), 1, {"leader"});
  start_follower(released("prkdb"), 2);
  start_follower(today("prkdb"), 3);
  writer clients(put_at(endpoints()));
  const auto promote = [&](int id) {
    clients.wait_for(keys_per_step);
    expect_keys_at(id, clients.acknowledged());
    const run_result done = run({today("prkdb"), "promote", "--addr", at_[id]});
    ASSERT_EQ(done.code, 0) << done.err;
    clients.wait_for(keys_per_step);
  };
  ASSERT_NO_FATAL_FAILURE(promote(3));
  stop(nodes_[1]);
  start_follower(released("prkdb"), 1);
  ASSERT_NO_FATAL_FAILURE(promote(1));
  stop(nodes_[1]);
  start_node(today("prkdb"), 1, {"leader"});
  clients.wait_for(keys_per_step);
  const int written = clients.stop();
  for (int id = 1; id <= 3; ++id) expect_keys_at(id, written);
}

class cityhall_upgrade : public later_upgrade {};

TEST_F(cityhall_upgrade, promotions_in_both_directions_between_the_versions) {
  if (is_from("98dccab")) GTEST_SKIP() << "that release has no promotion";
  const auto start_node = [&](const std::string& program, const std::string& role, int id) {
    std::vector<std::string> argv{program, role, "--host", host_, "--port", "0", "--data-dir", std::to_string(id)};
    argv.insert(argv.end(), {"--replication-port", at_[id].substr(host_.size() + 1)});
    if (role == "replica") argv.insert(argv.end(), {"--leader", at_[3 - id]});
    nodes_[id] = start(std::move(argv));
  };
  const auto succeeds_at = [&](int id, std::vector<std::string> command) {
    const std::string where = ready_line(nodes_[id]->out().wait_for("^ready: ").text).at("clients");
    command.insert(command.begin(), {today("cityhall"), "client", "--addr", where});
    return run(std::move(command)).code == 0;
  };
  const auto arrives = [&](const std::string& key, int from, int to) {
    return succeeds_at(from, {"put", key, "value"}) && eventually([&] { return succeeds_at(to, {"get", key}); });
  };
  start_node(released("cityhall"), "leader", 1);
  start_node(today("cityhall"), "replica", 2);
  ASSERT_TRUE(arrives("first", 1, 2));
  ASSERT_TRUE(succeeds_at(2, {"promote"}));
  EXPECT_FALSE(succeeds_at(1, {"put", "fenced", "value"}));
  stop(nodes_[1]);
  start_node(released("cityhall"), "replica", 1);
  ASSERT_TRUE(arrives("second", 2, 1));
  ASSERT_TRUE(succeeds_at(1, {"promote"}));
  ASSERT_TRUE(arrives("third", 1, 2));
  for (const int id : {1, 2}) EXPECT_TRUE(succeeds_at(id, {"get", "first"}) && succeeds_at(id, {"get", "second"}));
}

class live_files_upgrade : public later_upgrade {
 protected:
  [[nodiscard]] std::string folder(int id) const { return path("node" + std::to_string(id)); }
  [[nodiscard]] std::string file(int id, int key) const { return folder(id) + "/file" + std::to_string(key); }

  /// A file to which one node's user appends all the time.
  [[nodiscard]] std::string log_of(int author, int at) const { return folder(at) + "/log" + std::to_string(author); }

  /// Every fifth file is too large for a log record, and is transferred separately.
  [[nodiscard]] static std::string content(int key) {
    return "file " + std::to_string(key) + std::string(key % 5 == 0 ? 300'000 : 0, '.');
  }
  [[nodiscard]] bool has(int id, int key) const {
    std::ostringstream text;
    text << std::ifstream(file(id, key)).rdbuf();
    return text.str() == content(key);
  }

  /// Writes a file, into each folder in turn, and waits until another node has it. A stopped node sends its files
  /// later.
  [[nodiscard]] bool write_file(int key) const {
    const int id = key % 3 + 1;
    if (!has(id, key)) std::ofstream(file(id, key)) << content(key);
    for (int each = 1; each <= 3; ++each) std::ofstream(log_of(each, each), std::ios::app) << key << "\n";
    return eventually([&] { return stopped_node_ == id || has(id % 3 + 1, key) || has((id + 1) % 3 + 1, key); }, 1s);
  }

  std::atomic<int> stopped_node_ = 0;
};

TEST_F(live_files_upgrade, node_by_node_while_users_write) {
  const auto start_node = [&](const std::string& program, int id) {
    nodes_[id] =
        start({program, "--id", std::to_string(id), "--listen", at_[id], "--peer", peers(), "--folder", folder(id)});
  };
  for (int id = 1; id <= 3; ++id) start_node(released("live_node"), id);
  writer users([this](int key) { return write_file(key); });
  users.wait_for(keys_per_step);
  for (const auto& [id, program] : restarts("live_node")) {
    stopped_node_ = id;
    stop(nodes_[id]);
    users.wait_for(keys_per_step);
    start_node(program, id);
    stopped_node_ = 0;
    const int before = users.acknowledged();
    users.wait_for(keys_per_step);
    for (int key = 1; key <= before; ++key) {
      ASSERT_TRUE(eventually([&] { return has(1, key) && has(2, key) && has(3, key); })) << "file" << key;
    }
  }
  const int written = users.stop();
  for (const std::string& ctl : {released("live_ctl"), today("live_ctl")}) {
    const run_result waited = run({ctl, "--endpoints", endpoints(), "wait", "--timeout", "25s"});
    ASSERT_EQ(waited.code, 0) << waited.err;
    const run_result verified = run({ctl, "--endpoints", endpoints(), "verify"});
    EXPECT_EQ(verified.code, 0) << verified.out << verified.err;
  }
  for (int key = 1; key <= written; ++key) EXPECT_TRUE(has(1, key)) << "file" << key;
  for (const auto& each : std::filesystem::directory_iterator(folder(1))) {
    EXPECT_THAT(each.path().filename().string(), testing::Not(HasSubstr("conflict")));
  }
  for (int id = 2; id <= 3; ++id)
    EXPECT_EQ(std::filesystem::file_size(log_of(id, 1)), std::filesystem::file_size(log_of(1, 1)));
  const auto status = [&] { return run({today("live_ctl"), "--endpoints", endpoints(), "status"}).out; };
  EXPECT_TRUE(eventually([&] { return status().find("older records") == std::string::npos; })) << status();
}

TEST_F(live_files_upgrade, an_older_node_that_is_added_later_is_named_and_gets_no_vote) {
  const auto ctl = [&](std::vector<std::string> words) {
    words.insert(words.begin(), {today("live_ctl"), "--endpoints", at_[1]});
    return run(std::move(words));
  };
  const auto shows = [&](const std::string& text) { return ctl({"status"}).out.find(text) != std::string::npos; };
  nodes_[1] =
      start({today("live_node"), "--id", "1", "--listen", at_[1], "--peer", "1=" + at_[1], "--folder", folder(1)});
  std::ofstream(file(1, 1)) << content(1);
  ASSERT_EQ(ctl({"wait"}).code, 0);
  nodes_[2] = start({released("live_node"), "--id", "2", "--listen", at_[2], "--join", "--folder", folder(2)});
  const run_result added = ctl({"add", "2", at_[2]});
  ASSERT_EQ(added.code, 0) << added.err;
  EXPECT_TRUE(eventually([&] { return shows("node 2 is of an older version"); })) << ctl({"status"}).out;
  EXPECT_EQ(ctl({"promote", "2", "--timeout", "2s"}).code, 1);
  EXPECT_TRUE(has(1, 1));
}

}  // namespace
}  // namespace lockstep::e2e
