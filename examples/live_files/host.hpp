// host: a replica's interface to its environment and its Raft group. hosted_replica.hpp implements it for real::env and
// for the simulator, so that both run the same compiled code.
#pragma once

#include <lockstep/async/asio_compat.hpp>
#include <lockstep/base/bytes.hpp>
#include <lockstep/base/ids.hpp>
#include <lockstep/env/env.hpp>

#include <memory>
#include <set>
#include <system_error>
#include <vector>

namespace lockstep::live_files {

/// A condition variable for coroutines.
class bell {
 public:
  virtual ~bell() = default;
  /// Waits for ring() or `deadline`. Cancellation: throws operation_aborted.
  virtual awaitable<void> wait(time_point deadline) = 0;
  virtual void ring() = 0;
};

class host {
 public:
  virtual ~host() = default;

  virtual asio::any_io_executor executor() = 0;
  virtual time_point now() = 0;
  virtual wall_time wall_now() = 0;
  virtual std::unique_ptr<bell> make_bell() = 0;

  /// The other members, learners included.
  virtual std::vector<node_id> peers() = 0;
  /// The members that count towards a majority. This node may be among them.
  virtual std::set<node_id> voters() = 0;
  virtual index_t applied() = 0;
  /// Waits until this node has applied all that is committed, and `at_least`.
  virtual awaitable<void> catch_up(index_t at_least) = 0;
  /// Retries until this node has applied `command`, which may be applied twice. @return the machine's answer.
  virtual awaitable<byte_buffer> commit(bytes_view command) = 0;
  /// Calls a method of protocol.hpp, without retries.
  virtual awaitable<std::error_code> call(node_id to, std::uint32_t method, bytes_view arguments,
                                          byte_buffer& result) = 0;
  /// Rewrites the journal of `seen` if most of its records are outdated. @throws system_error.
  virtual awaitable<void> compact_journal() = 0;

  /// Lets other coroutines run.
  awaitable<void> yield() { co_await asio::post(executor(), use_awaitable); }
};

}  // namespace lockstep::live_files
