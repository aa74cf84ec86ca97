// A group of real live_node processes, each with a folder of its own.
//
//   live_group group;
//   group.start_all();
//   group.write(1, "hello.txt", "Hello");
//   group.expect_equal();                      // when all have everything
#pragma once

#include "addresses.hpp"
#include "eventually.hpp"
#include "paths.hpp"
#include "process.hpp"

#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <sstream>
#include <string>
#include <vector>

namespace lockstep::e2e {

/// Use it on one thread.
class live_group {
 public:
  using id = unsigned;

  live_group() {
    for (const id each : all) {
      addresses_[each] = host_ + ":" + std::to_string(free_port(host_));
      peers_ += (peers_.empty() ? "" : ",") + std::to_string(each) + "=" + addresses_[each];
      endpoints_ += (endpoints_.empty() ? "" : ",") + addresses_[each];
    }
  }

  static constexpr id all[] = {1, 2, 3};

  /// Kills the node first if it runs. @param argv  a wrapper for the node's command.
  process& start(id of, const std::vector<std::string>& flags = {}, std::vector<std::string> argv = {}) {
    nodes_[of].reset();
    argv.insert(argv.end(), {test::bin_directory() + "/live_node", "--id", std::to_string(of), "--listen",
                             addresses_.at(of), "--folder", folder(of), "--peer", peers_});
    argv.insert(argv.end(), flags.begin(), flags.end());
    nodes_[of] = std::make_unique<process>(std::move(argv));
    (void)nodes_[of]->wait_ready();
    return *nodes_[of];
  }
  void start_all(const std::vector<std::string>& flags = {}) {
    for (const id each : all) start(each, flags);
  }
  void stop(id of) {
    node(of).signal(SIGTERM);
    EXPECT_EQ(node(of).wait_exit(), 0);
  }
  [[nodiscard]] process& node(id of) { return *nodes_.at(of); }

  [[nodiscard]] const std::string& host() const { return host_; }
  [[nodiscard]] std::string directory() const { return dir_.path(); }
  [[nodiscard]] std::string folder(id of) const { return dir_ / ("node" + std::to_string(of)); }
  [[nodiscard]] std::string at(id of, const std::string& path) const { return folder(of) + "/" + path; }
  void write(id of, const std::string& path, const std::string& text) const { std::ofstream(at(of, path)) << text; }
  [[nodiscard]] std::string read(id of, const std::string& path) const {
    std::stringstream text;
    text << std::ifstream(at(of, path)).rdbuf();
    return text.str();
  }

  [[nodiscard]] run_result ctl(const std::vector<std::string>& words) const { return ctl_at(endpoints_, words); }
  [[nodiscard]] run_result ctl_of(id of, const std::vector<std::string>& words) const {
    return ctl_at(addresses_.at(of), words);
  }
  [[nodiscard]] nlohmann::json status(id of) const {
    return nlohmann::json::parse(ctl_of(of, {"status", "-o", "json"}).out).at(0);
  }
  [[nodiscard]] nlohmann::json history() const {
    return nlohmann::json::parse(ctl({"history", "-n", "5000", "-o", "json"}).out);
  }

  /// Runs commands in the directory that has node1, node2 and node3. @return their output.
  std::string shell(const std::string& commands) const {
    const run_result done = run({"bash", "-ec", "cd \"$0\"; " + commands, directory()});
    EXPECT_EQ(done.code, 0) << commands << "\n" << done.out << done.err;
    return done.out;
  }
  void settle(const std::string& commands) const {
    shell(commands);
    expect_equal();
  }

  static bool comes_true(const std::function<bool()>& condition) { return eventually(condition, 2 * default_deadline); }
  void expect_status(const std::string& pattern) const {
    std::string text;
    EXPECT_TRUE(comes_true([&] { return std::regex_search(text = ctl({"status"}).out, std::regex(pattern)); }))
        << pattern << " is not in:\n"
        << text;
  }

  /// Waits until every node has everything, and compares the folders.
  void expect_equal() const {
    const run_result waited = ctl({"wait", "--timeout", "240s"});
    ASSERT_EQ(waited.code, 0) << waited.err << ctl({"status"}).out;
    for (const id each : {2u, 3u}) {
      const run_result found = run({"diff", "-r", "--no-dereference", folder(1), folder(each)});
      EXPECT_EQ(found.code, 0) << found.out << found.err;
    }
    const run_result verified = ctl({"verify"});
    EXPECT_EQ(verified.code, 0) << verified.out << verified.err;
  }

 private:
  static run_result ctl_at(const std::string& endpoints, std::vector<std::string> words) {
    words.insert(words.begin(), {test::bin_directory() + "/live_ctl", "--endpoints", endpoints});
    return run(std::move(words), {}, 300s);
  }

  const temp_dir dir_;
  const std::string host_ = own_host();
  std::map<id, std::string> addresses_;
  std::string peers_;
  std::string endpoints_;
  std::map<id, std::unique_ptr<process>> nodes_;
};

}  // namespace lockstep::e2e
