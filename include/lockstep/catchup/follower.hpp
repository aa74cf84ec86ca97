// follower: keeps a log equal to a source's. The protocol and its decisions are in catchup/core.hpp.
#pragma once

#include "lockstep/catchup/detail/channel_argument.hpp"
#include "lockstep/catchup/detail/follower_session.hpp"
#include "lockstep/catchup/follower_options.hpp"

#include <cassert>
#include <memory>

namespace lockstep {

/// Keeps a log equal to the log of a basic_source.
///
/// @code
/// catchup_follower follower(env, log, events);
/// // for each connection (see rpc/link.hpp), after its handshake:
/// co_await follower.run(channel);
/// @endcode
///
/// The follower appends the source's bytes to this node's log. A program applies the records by reading that log with a
/// cursor, so the log is the only thing to commit.
///
/// Guarantees:
/// - Each record is verified and appended once and in order, no matter when the connection or either process ends.
/// - An atomic group is appended only when all of it has arrived.
/// - A record that was acknowledged to the source is as durable here as the log's sync policy promises.
/// - Diverged records are never mixed with the source's history. The follower reports them, and either stops, or saves
///   and truncates them.
/// - A source whose epoch is older than this log's is rejected before anything changes. So are records that do not
///   continue this log.
///
/// Limits:
/// - The follower does not choose the source, and checks only its epoch. Under repair::save_and_truncate, a source that
///   misreports its history can make the follower truncate its log.
/// - While run() is active, no other code may append to the log. A truncation or reset by other code ends run() at the
///   source's next message, at the latest its heartbeat.
/// - A snapshot replaces the whole log of a follower that is too far behind. The dropped records can no longer be
///   compared with the source's.
/// - A crash between a snapshot's end and the log's reset leaves both. The program must compare them when it starts.
/// - A new follower of a source without a snapshot provider begins with the first record that the source keeps. A
///   cursor that waits for an earlier one gets errc::compacted.
/// - An interrupted snapshot resumes only if follower_events::partial_snapshot() keeps its progress.
///
/// Follows one source at a time. The log, the environment and the events must outlive it.
/// run() must end before the destructor, unless the executor never runs again.
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class basic_follower {
 public:
  /// Changes nothing until run() is called.
  basic_follower(Env& env, basic_append_log<Env>& log, follower_events& events, follower_options options = {})
      : parts_{env, log, events, options}, progress_(std::make_shared<detail::follower_progress>()) {}
  basic_follower(const basic_follower&) = delete;
  basic_follower& operator=(const basic_follower&) = delete;

  /// Follows the source until the channel ends. Calls must not overlap. After any error, run() may be called again with
  /// a new channel.
  /// @param connection  has completed its handshake and outlives this call. No other code may receive from it.
  /// @throws system_error:
  ///   - the channel's error, such as asio::error::eof when the source closes;
  ///   - idle_timeout: the source is silent; docs/block-internals.md has the limit;
  ///   - the log's error: log_failed, record_too_large, or no_space_on_device, which leaves the log readable;
  ///   - diverged: this log has records that the source does not, and repair is not allowed;
  ///   - stale_epoch: the source's epoch is older than this log's;
  ///   - snapshot_required: the source has no snapshot, and has compacted the missing records or shares none;
  ///   - log_rewound: other code has truncated or reset the log; the next run() continues from its new end;
  ///   - malformed or corrupt: the source sent data that does not continue this log;
  ///   - remote_failure: the source failed; the text has its error.
  ///
  /// Cancellation: received records are kept. A truncation or reset that has begun is finished first. The channel may
  /// then be closed.
  /// The connection is a basic_channel, also on a stream of the program's own, such as an asio::ssl::stream.
  awaitable<void> run(detail::channel_argument<Env, basic_follower> connection);

  /// Returns a copy of the connection's state and the lag, for monitoring.
  [[nodiscard]] follower_state state() const {
    follower_state result;
    result.connected = progress_->connected;
    result.caught_up = progress_->caught_up;
    result.lag_records = progress_->lag.records();
    result.lag_time = progress_->lag.behind_for();
    result.source_last = progress_->lag.source_last();
    result.last_contact = progress_->last_contact;
    return result;
  }

 private:
  friend class detail::channel_argument<Env, basic_follower>;
  template <class Stream>
  awaitable<void> use(basic_channel<Env, Stream>& connection);

  const detail::follower_parts<Env> parts_;
  const std::shared_ptr<detail::follower_progress> progress_;
};

template <environment Env>
awaitable<void> basic_follower<Env>::run(detail::channel_argument<Env, basic_follower> connection) {
  return connection.pass_to(*this);
}

template <environment Env>
template <class Stream>
awaitable<void> basic_follower<Env>::use(basic_channel<Env, Stream>& connection) {
  assert(!progress_->running && "one run at a time");
  detail::follower_session<Env, Stream> following(parts_, progress_, connection);
  co_await following.run();
}

using catchup_follower = basic_follower<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_follower<real::env>;
#endif

}  // namespace lockstep
