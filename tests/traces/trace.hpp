// Runs a trace file against a cluster of pure cores, and compares the output. README.md describes the format.
#pragma once

#include "../support/core_cluster.hpp"
#include "paths.hpp"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <sstream>
#include <string>
#include <utility>

namespace lockstep::traces {

using core_test::require;

template <class... Parts>
std::string concat(const Parts&... parts) {
  std::ostringstream text;
  (text << ... << parts);
  return text.str();
}

inline std::string show(const position& at) { return concat(at.epoch, "/", at.index); }
inline std::string flag(bool is_set, const char* name) { return is_set ? concat(" ", name) : ""; }

template <class Batch>
std::string show_records(const Batch& records) {
  std::string text;
  for (const auto& each : records) text += concat(text.empty() ? "" : " ", show(each.position()));
  return concat("[", text, "]");
}

/// Reads the next argument of a command.
template <class T = node_id>
T argument(std::istream& words) {
  T value{};
  require(static_cast<bool>(words >> value), "an argument is missing or malformed");
  return value;
}

/// Implements the commands and the output that all protocols share.
template <class Cluster>
class tracer : public core_test::cluster_observer<typename Cluster::message_t, typename Cluster::effects_t> {
 public:
  using message = typename Cluster::message_t;
  using effects = typename Cluster::effects_t;

  /// Runs the file with this name in tests/traces/.
  void check(const std::string& name) {
    const std::filesystem::path path = test::source_path("tests/traces/" + name);
    std::ifstream file(path);
    ASSERT_TRUE(file) << "cannot read " << path;
    std::string expected;
    std::string actual;
    int number = 0;
    for (std::string line; std::getline(file, line);) {
      ++number;
      expected += line + "\n";
      if (line.starts_with(' ')) continue;
      actual += line + "\n";
      if (line.empty() || line.starts_with('#')) continue;
      ASSERT_NO_THROW(actual += run(line)) << name << ":" << number << ": " << line;
    }
    if (std::getenv("LOCKSTEP_REWRITE_TRACES")) {
      std::ofstream rewritten(path);
      ASSERT_TRUE(rewritten << actual << std::flush) << "cannot write " << path;
    } else {
      EXPECT_EQ(expected, actual) << "If the change is intended, run again with LOCKSTEP_REWRITE_TRACES=1.";
    }
  }

  /// Runs one command and returns its output. Throws rule_broken if it is malformed or the cluster breaks a rule.
  std::string run(const std::string& line) {
    std::istringstream words(line);
    auto command = argument<std::string>(words);
    const bool is_silent = command == "silently";
    if (is_silent) command = argument<std::string>(words);
    output_.clear();
    begin_input(0, "");
    require(run_shared(command, words) || run_own(command, words), "unknown command: ", command);
    require((words >> std::ws).eof(), "too many arguments");
    return is_silent ? "" : output_;
  }

 protected:
  /// Runs a command of this protocol. Returns false if there is no such command.
  virtual bool run_own(const std::string& command, std::istream& words) = 0;
  virtual std::string type_of(const message& any) = 0;
  virtual std::string fields_of(const message& any) = 0;
  /// The node's role and progress. The trace prints it whenever it changes.
  virtual std::string state_of(node_id id) = 0;
  /// Prints the effects other than messages.
  virtual void print_effects(node_id id, const effects& work) = 0;

  Cluster& group() {
    require(cluster_.has_value(), "a trace must begin with `cluster N`");
    return *cluster_;
  }

  /// Reads the id of a node that is up.
  node_id live_node(std::istream& words) {
    const node_id id = argument(words);
    require(group().nodes.contains(id) && group().up(id), "node ", id, " is not up");
    return id;
  }

  template <class... Parts>
  void print(node_id id, const Parts&... parts) {
    if (id != current_) begin_input(id, "");
    print_heading();
    output_ += concat("    ", parts..., "\n");
  }

 private:
  bool run_shared(const std::string& command, std::istream& words) {
    if (command == "cluster") {
      cluster_.emplace(argument(words)).observer = this;
      for (const node_id id : group().all()) states_[id] = state_of(id);
    } else if (command == "settle") {
      group().settle();
    } else if (command == "run") {
      group().run(std::chrono::milliseconds(argument<int>(words)));
    } else if (command == "timeout") {
      const node_id id = live_node(words);
      require(group()[id].deadline() != instant::max(), "node ", id, " has no timer");
      group().wake(id);
    } else if (command == "isolate") {
      group().isolate(live_node(words));
    } else if (command == "heal") {
      group().heal();
    } else if (command == "crash") {
      group().crash(live_node(words), core_test::crash_kind::process);
    } else if (command == "start") {
      group().start(argument(words));
    } else if (command == "status") {
      for (const node_id id : group().all())
        output_ += concat("  node ", id, ": ", group().up(id) ? state_of(id) : "down", "\n");
    } else {
      return false;
    }
    return true;
  }

  // The heading waits for print_heading(), so that idle ticks leave no output.
  void begin_input(node_id id, const std::string& input) {
    current_ = id;
    heading_ = concat("  node ", id, input, "\n");
  }
  void print_heading() { output_ += std::exchange(heading_, {}); }

  void on_tick(node_id id) override { begin_input(id, "'s timer fires"); }
  void on_sync(node_id id) override {
    begin_input(id, " syncs its log");
    print_heading();
  }
  void on_receive(const message& in) override {
    begin_input(in.to, concat(" receives ", type_of(in), " from ", in.from));
    print_heading();
  }
  void on_effects(node_id id, const effects& work) override {
    const std::string state = state_of(id);
    if (std::exchange(states_[id], state) != state) print(id, "now ", state);
    print_effects(id, work);
  }
  void on_send(const message& out) override {
    print(out.from, out.from, "->", out.to, " ", type_of(out), " ", fields_of(out),
          flag(!group().reaches(out.from, out.to), "(lost)"));
  }

  std::optional<Cluster> cluster_;
  std::map<node_id, std::string> states_;  // as last printed
  node_id current_ = 0;                    // the node that handles the current input
  std::string heading_;
  std::string output_;
};

}  // namespace lockstep::traces
