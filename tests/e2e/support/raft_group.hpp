// A group of real raft_node processes on addresses of their own.
//
//   raft_group group(3);
//   group.start_all();
//   const node_id leader = group.leader();            // waits until all that run agree on one
//   EXPECT_EQ(group.ctl({"put", "k", "v"}).code, 0);  // asks any of them
#pragma once

#include "addresses.hpp"
#include "eventually.hpp"
#include "paths.hpp"
#include "process.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace lockstep::e2e {

using nlohmann::json;
using testing::AllOf;
using testing::HasSubstr;
using testing::StartsWith;

/// Use it on one thread.
class raft_group {
 public:
  using id = unsigned;

  explicit raft_group(id size, std::vector<std::string> flags = {}) : flags_(std::move(flags)) {
    for (id each = 1; each <= size; ++each) {
      add_address(each);
      peers_ += (each == 1 ? "" : ",") + std::to_string(each) + "=" + address(each);
    }
  }

  /// Reserves an address for a node that is not among the initial peers.
  void add_address(id added) {
    std::uint16_t port = free_port(host_);
    while (!ports_.insert(port).second) port = free_port(host_);
    addresses_[added] = host_ + ":" + std::to_string(port);
  }

  [[nodiscard]] const std::string& host() const { return host_; }
  [[nodiscard]] const std::string& address(id of) const { return addresses_.at(of); }
  [[nodiscard]] const std::string& peers() const { return peers_; }
  [[nodiscard]] std::string directory(id of) const { return dir_ / ("node" + std::to_string(of)); }
  [[nodiscard]] static std::string program() { return test::bin_directory() + "/raft_node"; }

  [[nodiscard]] std::vector<std::string> command(id of, const std::vector<std::string>& more = {}) const {
    std::vector<std::string> argv{program(),   "--id",       std::to_string(of), "--listen",
                                  address(of), "--data-dir", directory(of)};
    const bool is_peer = ("," + peers_).find("," + std::to_string(of) + "=") != std::string::npos;
    if (is_peer) {
      argv.insert(argv.end(), {"--peer", peers_});
    } else {
      argv.emplace_back("--join");
    }
    argv.insert(argv.end(), flags_.begin(), flags_.end());
    argv.insert(argv.end(), more.begin(), more.end());
    return argv;
  }

  /// Starts or restarts a node.
  process& start(id of, const std::vector<std::string>& more = {}) {
    start_options options;
    options.write_stdin = true;
    nodes_[of].reset();
    nodes_[of] = std::make_unique<process>(command(of, more), options);
    ready_.insert_or_assign(of, nodes_[of]->wait_ready());
    return *nodes_[of];
  }
  void start_all(const std::vector<std::string>& more = {}) {
    for (const auto& [each, where] : addresses_) start(each, more);
  }

  [[nodiscard]] process& node(id of) { return *nodes_.at(of); }
  [[nodiscard]] const ready_line& ready(id of) const { return ready_.at(of); }

  /// Types `line` into a node's shell, and returns the next output line that matches `pattern`.
  std::string type(id at, const std::string& line, const std::string& pattern) {
    const std::size_t from = node(at).out().line_count();
    node(at).write(line + "\n");
    return node(at).out().wait_for(pattern, from).text;
  }

  [[nodiscard]] std::string endpoints() const {
    std::string all;
    for (const auto& [each, where] : addresses_) all += (all.empty() ? "" : ",") + where;
    return all;
  }
  [[nodiscard]] run_result ctl(std::vector<std::string> words) const { return ctl_at(endpoints(), std::move(words)); }
  [[nodiscard]] static run_result ctl_at(const std::string& endpoints, std::vector<std::string> words) {
    std::vector<std::string> argv{test::bin_directory() + "/raft_ctl", "--endpoints", endpoints};
    argv.insert(argv.end(), words.begin(), words.end());
    return run(std::move(argv));
  }

  /// Returns the status of node `of`.
  [[nodiscard]] json status(id of) const {
    const run_result told = ctl_at(address(of), {"status", "-o", "json"});
    if (told.code != 0) throw std::runtime_error("status of " + std::to_string(of) + ": " + told.out + told.err);
    return json::parse(told.out).at(0);
  }

  /// Polls the nodes of `among` until their statuses satisfy `agreed`.
  template <class Condition>
  std::map<id, json> wait_until(const std::set<id>& among, Condition agreed) const {
    const auto until = std::chrono::steady_clock::now() + default_deadline;
    std::map<id, json> told;
    for (;;) {
      for (const id each : among) told[each] = status(each);
      if (agreed(told)) return told;
      if (std::chrono::steady_clock::now() > until) {
        throw std::runtime_error("not in time, at last: " + json(told).dump());
      }
    }
  }

  /// Waits until the nodes of `among` are connected to all their peers. A leader may be elected before that.
  void wait_until_connected(const std::set<id>& among) const {
    (void)wait_until(among, [](const auto& told) {
      for (const auto& [each, status] : told) {
        for (const json& peer : status["peers"]) {
          if (!peer["connected"].template get<bool>() || !peer["trouble"].is_null()) return false;
        }
      }
      return true;
    });
  }

  /// Waits until the nodes of `among` agree on one of them as their leader.
  [[nodiscard]] id leader(const std::set<id>& among) const {
    const auto told = wait_until(among, [&among](const std::map<id, json>& all) {
      for (const auto& [each, status] : all) {
        if (status["leader"].is_null() || status["leader"] != all.begin()->second["leader"]) return false;
      }
      return among.contains(all.begin()->second["leader"].get<id>());
    });
    return told.begin()->second["leader"].get<id>();
  }

 private:
  const temp_dir dir_;
  const std::string host_ = own_host();
  const std::vector<std::string> flags_;
  std::set<std::uint16_t> ports_;
  std::map<id, std::string> addresses_;
  std::string peers_;
  std::map<id, std::unique_ptr<process>> nodes_;
  std::map<id, ready_line> ready_;
};

inline const std::set<raft_group::id> all_three{1, 2, 3};

inline std::set<raft_group::id> without(raft_group::id one) {
  std::set<raft_group::id> rest = all_three;
  rest.erase(one);
  return rest;
}

/// Writes `key` until the watch reports it, since nothing announces that a watch has started.
inline void write_until_noticed(const raft_group& group, const process& watching, const std::string& key) {
  for (int i = 0; watching.out().line_count() == 0 && i < 300; ++i) {
    EXPECT_EQ(group.ctl({"put", key, "seen"}).code, 0);
    (void)watching.out().try_wait_for("", 0, 100ms);
  }
}

}  // namespace lockstep::e2e
