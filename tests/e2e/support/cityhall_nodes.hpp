// Starts CityHall nodes and runs its client.
#pragma once

#include "addresses.hpp"
#include "paths.hpp"
#include "process.hpp"

#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include <algorithm>
#include <cctype>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>
#include <vector>

namespace lockstep::e2e::city {

using nlohmann::json;
using arguments = std::vector<std::string>;

inline arguments command(arguments words) {
  words.insert(words.begin(), test::bin_directory() + "/cityhall");
  return words;
}

inline run_result cityhall(arguments words) { return run(command(std::move(words))); }

/// A leader or a replica, ready.
class node {
 public:
  explicit node(arguments words) : process_(command(std::move(words))), ready_(process_.wait_ready()) {}

  [[nodiscard]] const captured_stream& log() const { return process_.err(); }
  [[nodiscard]] std::string clients() const { return ready_.at("clients"); }
  [[nodiscard]] std::string replication() const { return ready_.at("replication"); }
  [[nodiscard]] const ready_line& ready() const { return ready_; }
  [[nodiscard]] pid_t pid() const { return process_.pid(); }
  [[nodiscard]] process& program() { return process_; }

  int interrupt() { return end(SIGINT); }
  int end(int signal) {
    process_.signal(signal);
    return process_.wait_exit();
  }

 private:
  process process_;
  ready_line ready_;
};

inline arguments joined(arguments words, const arguments& more) {
  words.insert(words.end(), more.begin(), more.end());
  return words;
}

inline arguments leader_on(const std::string& directory, const arguments& more = {}) {
  return joined({"leader", "--port", "0", "--replication-port", "0", "--data-dir", directory}, more);
}
inline arguments replica_of(const node& leader, const std::string& directory, const arguments& more = {}) {
  return joined({"replica", "--leader", leader.replication(), "--data-dir", directory}, more);
}

inline run_result client(const std::string& address, const arguments& words) {
  return cityhall(joined({"client", "--addr", address}, words));
}

/// An acknowledged put.
struct written {
  std::string printed;
  std::uint64_t index = 0;
};

inline written put(const std::string& address, const std::string& key, const std::string& value) {
  const run_result result = client(address, {"put", key, value, "-o", "json"});
  EXPECT_EQ(result.code, 0) << result.err;
  return {result.out, json::parse(result.out).at("index").get<std::uint64_t>()};
}

inline std::string get(const std::string& address, const std::string& key) {
  const run_result result = client(address, {"get", key});
  EXPECT_EQ(result.code, 0) << result.err;
  return result.out;
}

inline run_result get_at(const std::string& address, const std::string& key, const written& at,
                         const std::string& timeout = "20s") {
  return client(address, {"--timeout", timeout, "get", key, "--min-position", at.printed});
}

/// Returns the status of a replica, healthy or not.
inline json status_of(const std::string& directory) {
  const run_result result = cityhall({"replica", "status", "--data-dir", directory, "-o", "json"});
  EXPECT_LE(result.code, 1) << result.err;
  return json::parse(result.out);
}

inline void expect_totals(const std::string& directory, std::uint64_t segments, std::uint64_t entries) {
  const json status = status_of(directory);
  EXPECT_EQ(status["last_synced_segment"], segments) << status;
  EXPECT_EQ(status["total_entries"], entries) << status;
}

/// `text` as an expression that matches just it.
inline std::string literal(const std::string& text) {
  std::string expression;
  for (const char c : text) expression += std::string(std::ispunct(static_cast<unsigned char>(c)) ? "\\" : "") + c;
  return expression;
}

/// The arguments for a leader on the host and ports of `before`.
inline arguments leader_in_place_of(const node& before, const std::string& directory) {
  return {"leader",
          "--host",
          own_host(),
          "--port",
          std::to_string(before.ready().port("clients")),
          "--replication-port",
          std::to_string(before.ready().port("replication")),
          "--data-dir",
          directory};
}

/// Flips one bit of `text` in the log of `directory`.
inline void damage(const std::string& directory, const std::string& text) {
  for (const auto& file : std::filesystem::directory_iterator(directory + "/log")) {
    if (!file.is_regular_file()) continue;
    std::fstream stream(file.path(), std::ios::in | std::ios::out | std::ios::binary);
    const std::string bytes{std::istreambuf_iterator<char>(stream), {}};
    const std::size_t found = bytes.find(text);
    if (found == std::string::npos) continue;
    stream.clear();
    stream.seekp(static_cast<std::streamoff>(found));
    stream.put(static_cast<char>(text[0] ^ 1));
    return;
  }
  FAIL() << "no log file in " << directory << " holds " << text;
}

}  // namespace lockstep::e2e::city
