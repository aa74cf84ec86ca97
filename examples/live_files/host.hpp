// host: a replica's environment and its member of the Raft group.
#pragma once

#include "kit/environment.hpp"
#include "live_files/link_delays.hpp"
#include "live_files/machine.hpp"

#include <lockstep/env/timed_waits.hpp>
#include <lockstep/flow/admission_queue.hpp>
#include <lockstep/raft/member.hpp>

namespace lockstep::live_files {

using examples::env;

/// Thread safety: none.
struct host {
  explicit host(env& on) : in(on) {}

  [[nodiscard]] time_point now() const { return in.now(); }
  [[nodiscard]] wall_time wall_now() const { return in.wall_now(); }

  /// The other members, learners included.
  [[nodiscard]] std::vector<node_id> peers() const;
  /// The members that count towards a majority. This node may be among them.
  [[nodiscard]] std::set<node_id> voters() const;
  [[nodiscard]] bool is_member() const {
    return member->node().core().members().addresses.contains(member->node().core().id());
  }
  [[nodiscard]] index_t applied() const { return member->node().applied(); }
  /// Waits until this node has applied all that is committed, and `at_least`.
  awaitable<void> catch_up(index_t at_least);
  /// Retries until this node has applied `command`. @return the machine's answer. It is empty if that is lost; the
  /// command may then be applied still.
  awaitable<byte_buffer> commit(bytes_view command);
  /// Calls a method of protocol.hpp, without retries.
  awaitable<std::error_code> call(node_id to, std::uint32_t method, bytes_view arguments, byte_buffer& result);
  /// Admits the requests for blocks to that peer. Other calls share their connection, so its queue must stay short.
  admission_queue<env>& blocks_from(node_id peer) { return blocks_.try_emplace(peer, in).first->second; }
  void on_block_served();
  /// Keeps the election timeout in proportion to the links. Runs until it is cancelled.
  awaitable<void> follow_links();
  [[nodiscard]] const link_delays& delays() const noexcept { return delays_; }

  env& in;
  std::unique_ptr<raft::basic_member<env, machine>> member;
  /// While this returns true, edits stay local. The leader would accept them, as it does those of any client.
  std::function<bool()> is_removed = [] { return false; };

 private:
  awaitable<void> wait_until_applied(index_t index);
  void allow_delay();
  [[nodiscard]] bool leads() const { return member->node().core().role() == raft::role::leader; }

  link_delays delays_;
  std::map<node_id, admission_queue<env>> blocks_;
};

/// A condition variable for coroutines.
class bell {
 public:
  explicit bell(const host& on) : waits_(on.in) {}
  /// Waits for ring() or `deadline`. Cancellation: throws operation_aborted.
  awaitable<void> wait(time_point deadline);
  void ring() { waits_.notify_all(); }

 private:
  timed_waits<env> waits_;
};

}  // namespace lockstep::live_files
