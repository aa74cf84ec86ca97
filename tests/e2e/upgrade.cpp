// A cluster of a released version is upgraded node by node while clients write. LOCKSTEP_RELEASED_BIN names the
// folder of the released programs, which `./dev upgrade` builds from that release's commit.
#include "support/addresses.hpp"
#include "support/process.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <fstream>
#include <map>
#include <memory>
#include <string>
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
  [[nodiscard]] static std::string today(const std::string& program) {
    return std::string(LOCKSTEP_BIN_DIR) + "/" + program;
  }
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
  explicit writer(std::vector<std::string> put) : put_(std::move(put)), thread_([this] { write_all(); }) {}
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
    const auto until = std::chrono::steady_clock::now() + default_deadline;
    for (int seen = acknowledged_; seen < wanted; seen = acknowledged_) {
      if (std::chrono::steady_clock::now() > until) throw std::runtime_error("clients cannot write");
      acknowledged_.wait(seen);
    }
  }

 private:
  void write_all() {
    while (!stopped_) {
      const std::string n = std::to_string(acknowledged_ + 1);
      std::vector<std::string> argv = put_;
      argv.insert(argv.end(), {"put", "key" + n, "value " + n});
      if (run(std::move(argv)).code == 0) ++acknowledged_;
      acknowledged_.notify_all();
    }
  }

  const std::vector<std::string> put_;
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
  const auto start_node = [&](const std::string& program, int id) {
    // Snapshots and short logs, so that old nodes also get snapshots of new ones, and the reverse.
    return start({program, "--id", std::to_string(id), "--listen", at[id], "--peer", peers, "--data-dir",
                  path("node" + std::to_string(id)), "--no-shell", "--snapshot-bytes", "2048", "--keep-log-bytes", "1",
                  "--log-segment-bytes", "64k"});
  };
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
  for (int id = 1; id <= 3; ++id) {
    for (int key = 1; key <= written; key += written / 20) {
      const std::string n = std::to_string(key);
      const run_result got = run({today("raft_ctl"), "--endpoints", at[id], "get", "key" + n});
      EXPECT_EQ(got.out, "value " + n + "\n") << "at node " << id << ": " << got.err << nodes[id]->describe();
    }
  }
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

}  // namespace
}  // namespace lockstep::e2e
