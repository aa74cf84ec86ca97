// source: ships a log to followers. The protocol and its decisions are in catchup/core.hpp.
#pragma once

#include "lockstep/catchup/detail/channel_argument.hpp"
#include "lockstep/catchup/detail/source_session.hpp"
#include "lockstep/catchup/source_options.hpp"

#include <exception>
#include <list>
#include <memory>
#include <utility>

namespace lockstep {

/// Ships a log to followers.
///
/// @code
/// catchup_source source(env, log);
/// // for each accepted and handshaken connection:
/// co_await source.serve(channel);
/// @endcode
///
/// Guarantees:
/// - A follower receives exactly the records after the position that it presented, in order and with this log's bytes.
///   Nothing is skipped silently.
/// - A follower whose history has diverged receives the last common position.
/// - A follower that needs compacted records receives the latest snapshot, announced as such.
/// - So does a follower that shares no record with this log. If there is no snapshot and this log holds its whole
///   history, that follower starts again with an empty log.
/// - When a follower has rejected a record and subscribes again, the source verifies its own copy. If that is damaged,
///   source_options::scrubber repairs it, or the follower receives a snapshot that covers it.
/// - Nothing that a follower sends changes this log's records or stops other followers.
///
/// Limits:
/// - The source does not wait for followers. The program decides on retention and quorums, using followers().
/// - It trusts a follower's acknowledgements.
/// - It verifies only the first record of each subscription; the follower verifies all.
/// - An interrupted snapshot resumes only if the snapshot_provider has named and kept it.
/// - A follower that does not read holds one batch and the channel's queue in memory, until the channel's idle_timeout
///   or until the program disconnects it.
///
/// Serves any number of followers. The log, the environment and the snapshot provider must outlive it.
/// Every serve() must end before the destructor, unless the executor never runs again.
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class basic_source {
 public:
  /// Without `snapshots`, the source cannot serve a follower whose next records are compacted, unless that follower is
  /// new.
  basic_source(Env& env, basic_append_log<Env>& log, source_options options = {},
               snapshot_provider* snapshots = nullptr)
      : followers_(std::make_shared<std::list<follower_status>>()), parts_{env, log, options, snapshots} {}
  basic_source(const basic_source&) = delete;
  basic_source& operator=(const basic_source&) = delete;

  /// Serves one follower until the channel ends, and returns normally if the follower closes it. An error is also sent
  /// to the follower if possible. The program then closes the channel.
  /// @param connection  has completed its handshake and outlives this call. No other code may receive from it.
  /// @throws system_error:
  ///   - the channel's or the log's error (closed, log_failed, corrupt);
  ///   - malformed: the follower violated the protocol;
  ///   - snapshot_required: neither the log nor a snapshot can serve the follower;
  ///   - diverged: shipped records were truncated here; the follower learns which when it reconnects;
  ///   - frame_too_large: a record exceeds one side's frame limit.
  ///
  /// Cancellation: ends the service; the channel may then be closed.
  /// The connection is a basic_channel, also on a stream of the program's own, such as an asio::ssl::stream.
  awaitable<void> serve(detail::channel_argument<Env, basic_source> connection);

  /// The followers connected now, in the order of their connections.
  [[nodiscard]] const std::list<follower_status>& followers() const noexcept { return *followers_; }

 private:
  friend class detail::channel_argument<Env, basic_source>;
  template <class Stream>
  awaitable<void> use(basic_channel<Env, Stream>& connection);

  const std::shared_ptr<std::list<follower_status>> followers_;
  const detail::source_parts<Env> parts_;
};

template <environment Env>
awaitable<void> basic_source<Env>::serve(detail::channel_argument<Env, basic_source> connection) {
  return connection.pass_to(*this);
}

template <environment Env>
template <class Stream>
awaitable<void> basic_source<Env>::use(basic_channel<Env, Stream>& connection) {
  detail::source_session<Env, Stream> serving(parts_, followers_, connection);
  try {
    co_await serving.run();
  } catch (const system_error& error) {
    if (error.code() == asio::error::eof) co_return;
    serving.report_failure(error.code());
    throw;
  }
}

using catchup_source = basic_source<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_source<real::env>;
#endif

}  // namespace lockstep
