// uplink: an outgoing connection that reconnects.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/rpc/backoff.hpp"
#include "lockstep/rpc/detail/scoped_value.hpp"

#include <exception>
#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace lockstep {

enum class link_state : std::uint8_t {
  waiting,     ///< waiting for the next attempt, or for run()
  connecting,  ///< connecting, or in the handshake
  up,          ///< the session is running or ending; see is_up()
  closed,      ///< closed permanently
};

/// A link's state and last failure, for logs and status pages.
struct link_report {
  link_report() {}

  link_state state = link_state::waiting;
  time_point since{};  ///< when the link entered this state
  address where;
  error_code error;           ///< the last failure, which is kept while the link is up; none before the first
  std::string text;           ///< human-readable: "cannot connect to 127.0.0.1:7879: Connection refused"
  unsigned failures = 0;      ///< failed attempts and ended sessions since the last stable session
  time_point next_attempt{};  ///< while waiting
  peer_info peer;             ///< while up
};

/// A link's handshake, and the backoff between its attempts to connect.
struct link_options {
  // Not an aggregate: g++ 12 destroys aggregate temporaries twice in expressions with co_await.
  link_options() {}

  channel_options channel;  ///< its handshake_timeout bounds each step of a handshake
  duration connect_timeout = std::chrono::seconds(3);
  duration backoff_base = std::chrono::milliseconds(50);
  duration backoff_max = std::chrono::seconds(5);
  duration stable_after = std::chrono::seconds(10);  ///< a session that lasts this long resets the backoff
  /// Is called for each change of state. Must not throw, suspend or destroy the link.
  std::function<void(const link_report&)> on_change;
};

/// An outgoing connection that reconnects. Its alias for real::env is `uplink`.
///
/// @code
/// lockstep::uplink to_leader(env, where, options, [](lockstep::channel& up) { return follow(up); });
/// group.spawn(to_leader.run());
/// const error_code down = co_await to_leader.wait_until_up(env.now() + 3s);
/// if (down) log(to_leader.report().text);  // why it is down
/// @endcode
///
/// To make calls over the current connection, the session creates an rpc_peer on up.share(), publishes it to the
/// callers, and awaits its run(). A caller waits until the link is up and calls. It retries if the status is
/// errc::closed without outcome_unknown(), or if the call may run twice. See tests/rpc/retry.cpp.
///
/// Limits: frames sent on a connection that broke may be lost. The link may go down right after it was reported up. It
/// does not choose among several peers; the caller does that with redirect().
///
/// Connects, completes the handshake and runs a session. When the session ends, reconnects with exponential backoff.
/// Thread safety: none; everything on the environment's executor.
template <class Env>
class basic_link {
 public:
  using channel_type = basic_channel<Env>;
  /// Runs while the connection is up. When it returns or throws, the link closes the connection and reconnects. The
  /// channel has completed its handshake and stays valid until the session has ended.
  using session_type = std::function<awaitable<void>(channel_type&)>;

  /// `env` must outlive the link.
  basic_link(Env& env, address endpoint, link_options options, session_type session);
  basic_link(const basic_link&) = delete;
  basic_link& operator=(const basic_link&) = delete;
  ~basic_link();

  /// Maintains the connection until close(). Call it once.
  /// Cancellation: ends the session and the connection at once; throws operation_aborted.
  awaitable<void> run();

  /// Waits until the connection accepts new work. It does not after the peer's goodbye, or while an ended session is
  /// closing. Always yields to other coroutines, even if the link is already up.
  /// @return no error if the link is up; timed_out at `deadline`; closed if it is closed. report() gives the reason.
  /// Cancellation: operation_aborted is returned.
  awaitable<error_code> wait_until_up(time_point deadline);

  /// Returns the condition that wait_until_up() waits for.
  [[nodiscard]] bool is_up() const noexcept {
    return report_.state == link_state::up && in_session_ && channel_ && channel_->is_open() && !channel_->is_retired();
  }

  /// The current state and the last failure. The link updates it in place.
  [[nodiscard]] const link_report& report() const noexcept { return report_; }
  /// How long a session must last to reset the backoff.
  [[nodiscard]] duration stable_after() const noexcept { return options_.stable_after; }

  /// Ends the current backoff. If called from on_change, skips the backoff that is about to start.
  void retry_now() {
    retries_now_ = true;
    pause_.cancel();
  }

  /// If `endpoint` is another address, drops the current connection, connects there without delay, and resets the
  /// failure count.
  void redirect(address endpoint);

  /// Sets the address of the next attempt without changing the backoff. Use it to rotate among peers that may be down.
  void aim(address endpoint) { report_.where = std::move(endpoint); }

  /// Adds `extra` to the connect and handshake timeouts of the following attempts.
  void extend_timeouts(duration extra) noexcept { extra_time_ = extra; }

  /// Closes the connection gracefully, so that the session's receive fails with errc::closed. Cancels the session if it
  /// is still running then, and waits for run() to end. The link stays closed.
  /// Cancellation: closes at once; completes normally.
  awaitable<void> close() { return closing_.run(close_parts()); }

 private:
  awaitable<void> keep_connected();
  awaitable<void> connect_once();
  void change(link_state to);
  void fail(error_code error, std::string text);
  awaitable<void> close_parts();

  Env& env_;
  const link_options options_;
  const session_type session_;
  link_report report_;
  backoff backoff_;
  typename Env::timer pause_;
  task_group tasks_;
  wait_list state_changed_;
  detail::alarm<Env> deadlines_;     // times out wait_until_up()
  channel_type* channel_ = nullptr;  // null unless connected
  bool in_session_ = false;          // implies channel_
  duration extra_time_{0};
  bool redirected_ = false;
  bool retries_now_ = false;
  gate gate_;  // held by run() and its connection
  close_once closing_{env_.get_executor()};
};

using uplink = basic_link<real::env>;
/// Superseded by uplink. With `using namespace lockstep` this name clashes with link() from `<unistd.h>`.
using link = uplink;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_link<real::env>;
#endif

// --- implementation

template <class Env>
basic_link<Env>::~basic_link() {
  gate_.abandon();
}

template <class Env>
basic_link<Env>::basic_link(Env& env, address endpoint, link_options options, session_type session)
    : env_(env),
      options_(std::move(options)),
      session_(std::move(session)),
      backoff_(options_.backoff_base, options_.backoff_max),
      pause_(env),
      tasks_(env.get_executor()),
      state_changed_(env.get_executor()),
      deadlines_(env,
                 [this](time_point) {
                   state_changed_.notify_all();
                   return detail::never;
                 }),
      gate_(env.get_executor()) {
  report_.where = std::move(endpoint);
  report_.since = env.now();
}

template <class Env>
awaitable<void> basic_link<Env>::run() {
  struct running_mark {
    basic_link& of;
    const gate::holder inside;
    explicit running_mark(basic_link& marked) : of(marked), inside(marked.gate_) {}
    running_mark(const running_mark&) = delete;
    ~running_mark() {
      if (inside.owner_is_gone()) return;
      of.report_.state = link_state::closed;
      of.state_changed_.notify_all();
    }
  };
  if (report_.state == link_state::closed) co_return;
  const running_mark mark(*this);
  tasks_.spawn(keep_connected());
  try {
    co_await tasks_.join_passing_cancellation();
    deadlines_.stop();
    co_await deadlines_.join();
  } catch (...) {
    change(link_state::closed);
    throw;
  }
}

template <class Env>
awaitable<void> basic_link<Env>::keep_connected() {
  while (report_.state != link_state::closed) {
    if (std::exchange(redirected_, false)) {
      backoff_.reset();
      report_.failures = 0;
    }
    change(link_state::connecting);
    co_await connect_once();
    if (report_.state == link_state::closed) co_return;
    if (redirected_) continue;
    const duration wait = backoff_.next(env_.random());
    report_.next_attempt = saturating_add(env_.now(), wait);
    retries_now_ = false;
    change(link_state::waiting);
    if (retries_now_ || redirected_) continue;
    pause_.expires_at(report_.next_attempt);
    (void)co_await pause_.wait();
  }
}

template <class Env>
awaitable<void> basic_link<Env>::connect_once() {
  const address where = report_.where;
  try {
    typename Env::stream stream = co_await env_.connect(where, options_.connect_timeout + extra_time_);
    if (redirected_) co_return;
    channel_options greeting = options_.channel;
    greeting.handshake_timeout += extra_time_;
    channel_type over(env_, std::move(stream), std::move(greeting));
    const detail::scoped_value<channel_type*> connected(gate_, channel_, &over);
    report_.peer = co_await over.handshake();
    {
      const detail::scoped_value<bool> session(gate_, in_session_, true);
      change(link_state::up);
      co_await session_(over);
    }
    co_await over.close();
    fail(errc::closed, "session with " + where.to_string() + " ended");
  } catch (const system_error& error) {
    fail(error.code(), error.what());
  } catch (const std::exception& error) {
    fail(errc::remote_failure, error.what());
  }
}

template <class Env>
void basic_link<Env>::change(link_state to) {
  if (report_.state == link_state::closed) return;
  report_.state = to;
  report_.since = env_.now();
  state_changed_.notify_all();
  if (options_.on_change) options_.on_change(report_);
}

template <class Env>
void basic_link<Env>::fail(error_code error, std::string text) {
  const bool lasted = report_.state == link_state::up && env_.now() - report_.since >= options_.stable_after;
  if (lasted) {
    backoff_.reset();
    report_.failures = 0;
  }
  ++report_.failures;
  report_.error = error;
  report_.text = std::move(text);
}

template <class Env>
awaitable<error_code> basic_link<Env>::wait_until_up(time_point deadline) {
  // Yield first, so that a caller that retries in a loop does not starve the connection's coroutines.
  co_await asio::post(env_.get_executor(), use_awaitable);
  const auto caller = co_await this_coro::cancellation_state;
  if (caller.cancelled() != asio::cancellation_type::none) co_return asio::error::operation_aborted;
  for (;;) {
    if (is_up()) co_return error_code();
    if (report_.state == link_state::closed) co_return errc::closed;
    if (env_.now() >= deadline) co_return errc::timed_out;
    deadlines_.at(deadline);
    const error_code woken = co_await state_changed_.wait();
    if (is_cancelled(woken)) co_return woken;
  }
}

template <class Env>
void basic_link<Env>::redirect(address endpoint) {
  if (report_.where == endpoint || report_.state == link_state::closed) return;
  report_.where = std::move(endpoint);
  redirected_ = true;
  if (channel_) channel_->abort();
  retry_now();
}

template <class Env>
awaitable<void> basic_link<Env>::close_parts() {
  const bool was_up = report_.state == link_state::up;
  change(link_state::closed);
  if (channel_ && was_up) {
    channel_type closing = channel_->share();
    co_await closing.close();
  }
  tasks_.cancel();
  co_await gate_.join();
}

}  // namespace lockstep
