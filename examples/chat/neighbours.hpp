// neighbours: periodically checks that the other nodes are configured like this one and can reach it.
#pragma once

#include "chat/log_lines.hpp"
#include "chat/protocol.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/base/address.hpp>
#include <lockstep/env/real.hpp>
#include <lockstep/rpc/service.hpp>

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace lockstep::chat {

/// The settings that must be the same on every node.
struct setup {
  std::string flags;                      ///< "--majority-gate --quorum-acks", "--election raft"; "none"
  std::map<node_id, address> seed_nodes;  ///< empty for a node that joined later; then they are not compared
};

/// The request and the reply of introduce_method. `why_unreached` is why the sender cannot reach the receiver.
///   | node u64 | wall clock, ns u64 | flags | nodes u32 | for each: id u64, address | why_unreached |
struct introduction {
  node_id node = 0;
  std::uint64_t wall_ns = 0;
  setup with;
  std::string why_unreached;  ///< empty: it is reached, or was not tried yet
};
void encode(byte_buffer& to, const introduction& of);
std::optional<introduction> decode_introduction(bytes_view bytes);

/// Whether both lead to the same port of the same machine: "localhost:5001" and "127.0.0.1:5001". May ask the system's
/// resolver, at most every ten seconds for each name.
bool is_same_place(const address& a, const address& b);

/// Returns one line for each difference. Pure, except for is_same_place().
std::vector<std::string> differences(node_id here, const setup& own, const introduction& other, std::uint64_t wall_ns);

/// Thread safety: none.
class neighbours {
 public:
  /// @param env      outlives this.
  /// @param listens  where this node listens.
  neighbours(real::env& env, node_id id, setup own, address listens, loggers log);
  neighbours(const neighbours&) = delete;

  /// Call it before run() and before the service gets requests.
  /// @param why_unreached  returns why a node is unreachable from here; empty if it is reachable or was not tried yet.
  void open(rpc_service& service, std::function<std::string(node_id)> why_unreached);

  /// Polls the other nodes until close(). Call it once.
  awaitable<void> run();
  void close() { asking_.cancel(); }
  /// Polls these nodes instead of the seed_nodes, which are no longer compared: the group's members have changed.
  void set_members(std::map<node_id, address> members);
  /// Asks all others now, and waits for their answers a second at most.
  awaitable<void> ask_all();

  /// Whether a running node cannot reach this node at its address as a member.
  [[nodiscard]] bool is_cut_off() const;
  /// A human-readable reason why this node may lack a leader: it is cut off, or configured differently. May be empty.
  [[nodiscard]] std::string trouble() const;

 private:
  struct known {
    std::vector<std::string> told;
    std::string why_unreached;
    int times_unreached = 0;    // in a row
    bool has_answered = false;  // it answered the last request
  };
  awaitable<void> ask_new_members();
  awaitable<void> keep_asking(node_id whom);
  awaitable<void> ask(node_id whom);
  void take(const introduction& of);
  [[nodiscard]] introduction introduce(node_id to) const;

  real::env& env_;
  const node_id id_;
  const setup own_;
  const address listens_;
  const loggers log_;
  std::function<std::string(node_id)> why_unreached_;
  std::map<node_id, address> members_;
  bool follows_seed_nodes_ = true;
  std::set<node_id> polled_;  // keep_asking() runs for these
  std::map<node_id, known> known_;
  task_group asking_;
};

}  // namespace lockstep::chat
