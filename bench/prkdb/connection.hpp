// One client's connection to one node of a system, with blocking calls that throw when they fail.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

class connection {
 public:
  using keys = std::vector<std::uint64_t>;

  virtual ~connection() = default;
  /// Sends a separate write for each key, and then waits for all answers.
  virtual void put(const keys& all, const std::string& value) = 0;
  /// Reads from this node's own copy.
  virtual bool has(std::uint64_t key) = 0;
  /// Makes an asynchronous follower the leader.
  virtual void promote() {}
};

/// Connects to a node on 127.0.0.1.
/// @param system  redis, postgres, etcd or nats.
/// @param timeout  limits each call, for the systems that elect a leader.
std::unique_ptr<connection> connect_to_peer(const std::string& system, int port, std::chrono::milliseconds timeout);
