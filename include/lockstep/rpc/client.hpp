// rpc_client: calls a service at one or more addresses, over whichever connection works.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/rpc/backoff.hpp"
#include "lockstep/rpc/detail/scoped_value.hpp"
#include "lockstep/rpc/detail/server_list.hpp"
#include "lockstep/rpc/link.hpp"
#include "lockstep/rpc/peer.hpp"

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace lockstep {

/// Selects when a call is retried after its connection broke.
enum class rpc_repeat : std::uint8_t {
  if_not_begun,  ///< only when it certainly has not taken effect
  always,        ///< for methods that may run twice: reads and idempotent changes
};

/// The servers that an rpc_client calls, and how long it tries each.
struct rpc_client_options {
  // Not an aggregate: g++ 12 destroys aggregate temporaries twice in expressions with co_await.
  /// Names no server yet: set `where` and `channel.purpose` before use.
  rpc_client_options() { rpc.silence_limit = std::chrono::seconds(4); }
  /// `purpose` and `cluster` must be those under which the servers offer the service.
  rpc_client_options(std::vector<address> servers, std::string purpose, std::string cluster = {})
      : rpc_client_options() {
    where = std::move(servers);
    channel.purpose = std::move(purpose);
    channel.cluster = std::move(cluster);
  }

  std::vector<address> where;  ///< at least one; the first is tried first
  channel_options channel;     ///< this side's identity and the requested service
  rpc_options rpc;             ///< the client leaves a silent server after silence_limit, here 4 s by default
  /// The silence that ends an attempt, in each step of connecting and of the handshakes; 0: none. After a round in
  /// which no address has answered and one has timed out, a client that waits for its server allows up to 3 s more.
  duration connect_timeout = std::chrono::seconds(1);
  /// The range of the backoff between rounds in which every address failed.
  duration backoff_base = std::chrono::milliseconds(50);
  duration backoff_max = std::chrono::seconds(1);
  /// If true, a call waits for a server until its timeout. If false, it fails once each address has failed since the
  /// call began, which suits command-line programs.
  bool waits_for_server = true;
  /// Is called for each change of the connection; see link_options.
  std::function<void(const link_report&)> on_change;
};

/// Calls a service at one or more addresses, over whichever connection works.
///
/// @code
/// lockstep::rpc_client_options options({address("10.0.0.1:7879"), address("10.0.0.2:7879")}, "kv");
/// lockstep::rpc_client client(env, options);
/// constexpr lockstep::rpc_method<std::string, std::optional<std::string>> get{1};   // see rpc/method.hpp
/// const auto found = co_await client.call(get, key, 2s);
/// @endcode
///
/// The client connects on first use, reconnects automatically, and moves to the next address when one does not answer.
///
/// Limits: consecutive calls may reach different servers. Calls are not exactly-once: a call with an unknown outcome is
/// retried only if the caller allows it.
///
/// Destroying it aborts its connection and the calls under way.
/// Thread safety: none; everything on the environment's executor.
template <class Env>
class basic_rpc_client {
 public:
  using peer_type = basic_rpc_peer<Env>;

  /// `env` must stay valid until the executor has run its last handler.
  /// @throws invalid_argument: no address was given.
  basic_rpc_client(Env& env, rpc_client_options options);
  basic_rpc_client(const basic_rpc_client&) = delete;
  basic_rpc_client& operator=(const basic_rpc_client&) = delete;
  ~basic_rpc_client();

  /// Calls `method` on one of the servers. For `arguments`, `result` and cancellation, see rpc_peer::call().
  /// `timeout` covers all attempts, including connecting; 0 means none.
  /// @return the status of the last attempt. If no server was reachable, the code is timed_out (closed without
  ///   waits_for_server) and message() gives the reason. A failed call has outcome_unknown() if any attempt had it.
  awaitable<rpc_status> call(std::uint32_t method, bytes_view arguments, byte_buffer& result, duration timeout,
                             rpc_repeat repeat = rpc_repeat::if_not_begun);
  /// The same with types; see rpc/method.hpp.
  template <class Arguments, class Result>
  awaitable<rpc_result<Result>> call(rpc_method<Arguments, Result> method,
                                     const std::type_identity_t<Arguments>& arguments, duration timeout,
                                     rpc_repeat repeat = rpc_repeat::if_not_begun) {
    return detail::call_typed<Result>(*this, method.number, value_bytes(arguments), timeout, repeat);
  }

  /// Returns the current connection, for streams and related calls. It may end at any time and does not reconnect.
  /// @return null if there is none by `deadline` or, without waits_for_server, once each address has failed. why_down()
  ///   gives the reason.
  /// Cancellation: throws operation_aborted.
  awaitable<std::shared_ptr<peer_type>> connection(time_point deadline);
  /// Like connection(), but neither connects nor waits. @return null if no connection takes calls now.
  [[nodiscard]] std::shared_ptr<peer_type> open_connection() const {
    std::shared_ptr<peer_type> found = state_->usable();
    return found && found->is_open() ? found : nullptr;
  }

  /// Tries the servers in turn until `accepts` returns true. If it accepts none, the client returns to the first
  /// reachable one. With a single address, `accepts` is not called. The connection may break while `accepts` uses it.
  /// @return false if no server was reachable by `deadline`; why_down() gives the reason.
  /// Cancellation: throws operation_aborted.
  awaitable<bool> choose(std::function<awaitable<bool>(peer_type&)> accepts, time_point deadline);

  /// Tries `endpoint` first from now on, and the others if that fails. Drops a connection to another address; its calls
  /// end with an unknown outcome.
  void prefer(const address& endpoint) { state_->prefer(endpoint); }
  /// Drops the current connection and moves to the next address.
  void go_on() { state_->go_on(); }
  /// Replaces the addresses. A connection to a removed address stays open until it fails.
  /// @param endpoints  must not be empty.
  void set_servers(const std::vector<address>& endpoints);
  /// See rpc_peer::extend_timeouts(). Call it before the first call.
  void extend_timeouts(duration idle) noexcept { state_->idle_limit = idle; }
  /// Starts connecting ahead of the first call.
  void connect();
  /// Aborts the current connection. Pending calls end with an unknown outcome.
  void reset();

  /// The options that the client was made with.
  [[nodiscard]] const rpc_client_options& options() const noexcept { return state_->options; }
  /// Returns the number of failed attempts and connections since the last stable connection.
  [[nodiscard]] unsigned failures() const noexcept { return state_->outgoing.report().failures; }
  /// Returns the address of the current connection or of the next attempt.
  [[nodiscard]] const address& where() const noexcept { return state_->outgoing.report().where; }
  /// Whether a connection takes calls now. False before the first call or connect().
  [[nodiscard]] bool is_connected() const noexcept { return state_->outgoing.is_up(); }
  /// Describes the current connection, or why there is none.
  [[nodiscard]] const link_report& report() const noexcept { return state_->outgoing.report(); }
  /// Returns the last error of each failing address: "cannot connect to 127.0.0.1:7879: Connection refused".
  [[nodiscard]] std::string why_down() const { return state_->why_down(); }

  /// Refuses new calls, lets pending calls finish (rpc_options::drain_timeout), and closes the connection.
  /// Cancellation: closes at once and completes normally.
  awaitable<void> close();

 private:
  /// Not part of the interface. It is for the clients of a group, which know what its members advertise.
  friend detail::server_list& servers_of(basic_rpc_client& client) noexcept { return client.state_->servers; }

  static std::vector<address> at_least_one(std::vector<address> endpoints) {
    if (endpoints.empty()) throw std::invalid_argument("rpc_client: no address was given");
    return endpoints;
  }

  // Outlives the client for as long as its connection takes to end.
  struct state {
    state(Env& in, rpc_client_options with);
    state(const state&) = delete;
    ~state() { in_session.abandon(); }

    /// Returns the connection if it accepts calls now, otherwise null.
    [[nodiscard]] std::shared_ptr<peer_type> usable() const { return outgoing.is_up() ? peer : nullptr; }
    awaitable<void> run_session(basic_channel<Env>& over);
    void on_link_change(const link_report& now);
    void adapt_timeouts(const link_report& now);
    void choose_next();
    void prefer(const address& where);
    void go_on();
    [[nodiscard]] link_options make_link_options();
    [[nodiscard]] std::string why_down() const;

    Env& env;
    const rpc_client_options options;
    const rpc_service serves_nothing;
    detail::server_list servers;
    std::size_t tried = 0;            // attempts since the last stable connection or backoff
    std::uint64_t failures = 0;       // total
    bool has_timed_out = false;       // an attempt, since the last connection
    std::size_t failed_attempts = 0;  // likewise
    time_point up_since = time_point::max();
    duration idle_limit{0};
    std::shared_ptr<peer_type> peer;  // while there is a session
    basic_link<Env> outgoing;
    timed_waits<Env> link_changed;
    gate in_session;
  };

  static awaitable<void> run(std::shared_ptr<state> self);
  static awaitable<std::shared_ptr<peer_type>> find_peer(std::shared_ptr<state> self, time_point deadline,
                                                         std::uint64_t failures_before);
  static bool is_final(const rpc_status& ended, rpc_repeat repeat) noexcept {
    if (ended.code() == errc::overloaded) return false;
    return ended.code() != errc::closed || (ended.outcome_unknown() && repeat != rpc_repeat::always);
  }

  const std::shared_ptr<state> state_;
  task_group tasks_;
  bool begun_ = false;
};

template <class Env>
inline constexpr bool recycles_frames<basic_rpc_client<Env>> = true;

using rpc_client = basic_rpc_client<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_rpc_client<real::env>;
#endif

// --- implementation

template <class Env>
void basic_rpc_client<Env>::reset() {
  if (state_->peer) state_->peer->abort();
}

template <class Env>
basic_rpc_client<Env>::basic_rpc_client(Env& env, rpc_client_options options)
    : state_(std::make_shared<state>(env, std::move(options))), tasks_(env.get_executor()) {}

template <class Env>
basic_rpc_client<Env>::~basic_rpc_client() = default;

template <class Env>
void basic_rpc_client<Env>::connect() {
  if (!std::exchange(begun_, true)) tasks_.spawn(run(state_));
}

template <class Env>
awaitable<void> basic_rpc_client<Env>::run(std::shared_ptr<state> self) {
  co_await self->outgoing.run();
}

template <class Env>
basic_rpc_client<Env>::state::state(Env& in, rpc_client_options with)
    : env(in),
      options(std::move(with)),
      servers(at_least_one(options.where)),
      outgoing(env, servers[0], make_link_options(), [this](basic_channel<Env>& over) { return run_session(over); }),
      link_changed(env),
      in_session(env.get_executor()) {}

template <class Env>
link_options basic_rpc_client<Env>::state::make_link_options() {
  constexpr duration as_good_as_none = std::chrono::hours(24 * 365);
  link_options made;
  made.channel = options.channel;
  made.connect_timeout = options.connect_timeout == duration(0) ? as_good_as_none : options.connect_timeout;
  made.channel.handshake_timeout = made.connect_timeout;
  made.backoff_base = options.backoff_base;
  made.backoff_max = options.backoff_max;
  made.stable_after = std::chrono::seconds(1);
  made.on_change = [this](const link_report& now) { on_link_change(now); };
  return made;
}

template <class Env>
void basic_rpc_client<Env>::state::on_link_change(const link_report& now) {
  adapt_timeouts(now);
  const time_point since = std::exchange(up_since, now.state == link_state::up ? now.since : time_point::max());
  if (now.state == link_state::up) servers.meet(now.where, now.peer.node);
  if (now.state == link_state::waiting) {
    ++failures;
    // Only a stable connection restarts the round, so servers that disconnect at once still cause a backoff.
    if (since < env.now() && env.now() - since >= outgoing.stable_after()) {
      tried = 0;
      servers.begin_round();
    }
    servers.fail(now.where, now.text);
    choose_next();
  }
  link_changed.notify_all();
  if (options.on_change) options.on_change(now);
}

// A congested link may delay every packet beyond the timeout. But while any server answers, a silent one is left soon.
template <class Env>
void basic_rpc_client<Env>::state::adapt_timeouts(const link_report& now) {
  if (now.state == link_state::up) {
    has_timed_out = false;
    failed_attempts = 0;
  } else if (now.state == link_state::waiting && up_since == time_point::max()) {
    has_timed_out = has_timed_out || now.error == errc::timed_out;
    ++failed_attempts;
  }
  const bool extends = has_timed_out && options.waits_for_server && options.connect_timeout < std::chrono::hours(1);
  const std::size_t rounds = extends ? std::min<std::size_t>(failed_attempts / servers.size(), 3) : 0;
  outgoing.extend_timeouts(std::min<duration>(options.connect_timeout, std::chrono::seconds(1)) *
                           static_cast<int>(rounds));
}

/// Moves to the next server, immediately unless all have failed in this round.
template <class Env>
void basic_rpc_client<Env>::state::choose_next() {
  outgoing.aim(servers.after(outgoing.report().where));
  if (++tried < servers.size()) {
    outgoing.retry_now();
  } else {
    tried = 0;
  }
}

template <class Env>
std::string basic_rpc_client<Env>::state::why_down() const {
  const std::string text = servers.errors();
  return text.empty() ? "not connected yet" : text;
}

template <class Env>
awaitable<void> basic_rpc_client<Env>::state::run_session(basic_channel<Env>& over) {
  const auto made = std::make_shared<peer_type>(over.share(), serves_nothing, options.rpc);
  made->extend_timeouts(idle_limit);
  const detail::scoped_value<std::shared_ptr<peer_type>> published(in_session, peer, made);
  co_await made->run();
}

template <class Env>
awaitable<std::shared_ptr<basic_rpc_peer<Env>>> basic_rpc_client<Env>::find_peer(std::shared_ptr<state> self,
                                                                                 time_point deadline,
                                                                                 std::uint64_t failures_before) {
  for (;;) {
    // Yield first, so that a caller that retries in a loop does not starve the connection's coroutines.
    co_await asio::post(self->env.get_executor(), use_awaitable);
    if (std::shared_ptr<peer_type> found = self->usable()) co_return found;
    const bool gives_up = !self->options.waits_for_server && self->failures - failures_before >= self->servers.size();
    const bool is_closed = self->outgoing.report().state == link_state::closed;
    if (gives_up || is_closed || self->env.now() >= deadline) co_return nullptr;
    const error_code ended = co_await self->link_changed.wait(deadline);
    if (is_cancelled(ended)) throw system_error(ended, "rpc_client");
  }
}

template <class Env>
awaitable<std::shared_ptr<basic_rpc_peer<Env>>> basic_rpc_client<Env>::connection(time_point deadline) {
  connect();
  return find_peer(state_, deadline, state_->failures);
}

template <class Env>
awaitable<rpc_status> basic_rpc_client<Env>::call(std::uint32_t method, bytes_view arguments, byte_buffer& result,
                                                  duration timeout, rpc_repeat repeat) {
  connect();
  const std::shared_ptr<state> self = state_;
  const bool has_limit = timeout != duration(0);
  const time_point deadline = has_limit ? saturating_add(self->env.now(), timeout) : time_point::max();
  const std::uint64_t failures_before = self->failures;
  backoff busy(std::chrono::milliseconds(5), std::chrono::milliseconds(200));
  bool doubtful = false;
  for (std::shared_ptr<peer_type> peer = self->usable();; peer = nullptr) {
    if (!peer) peer = co_await find_peer(self, deadline, failures_before);
    if (!peer) {
      const bool is_late = self->env.now() >= deadline;
      rpc_status down(is_late ? errc::timed_out : errc::closed, 0, self->why_down());
      if (doubtful) down.doubt_outcome();
      co_return down;
    }
    rpc_status ended =
        co_await peer->call(method, arguments, result,
                            has_limit ? std::max<duration>(deadline - self->env.now(), duration(1)) : duration(0));
    if (ended.ok()) co_return ended;
    doubtful = doubtful || ended.outcome_unknown();
    const bool is_late = has_limit && self->env.now() >= deadline;
    if (is_late || is_final(ended, repeat)) {
      if (doubtful) ended.doubt_outcome();
      co_return ended;
    }
    if (ended.code() != errc::overloaded) continue;
    typename Env::timer pause(self->env);
    pause.expires_at(std::min(deadline, saturating_add(self->env.now(), busy.next(self->env.random()))));
    if (const error_code cancelled = co_await pause.wait()) throw system_error(cancelled, "rpc_client");
  }
}

template <class Env>
awaitable<bool> basic_rpc_client<Env>::choose(std::function<awaitable<bool>(peer_type&)> accepts, time_point deadline) {
  connect();
  const std::shared_ptr<state> self = state_;
  std::optional<address> first;
  for (std::size_t left = self->servers.size(); left != 0; --left) {
    const std::shared_ptr<peer_type> peer = co_await find_peer(self, deadline, self->failures);
    if (!peer) break;
    if (self->servers.size() == 1) co_return true;
    const address where = self->outgoing.report().where;
    const bool is_accepted = co_await accepts(*peer);
    if (is_accepted) co_return true;
    if (!first) first = where;
    self->go_on();
  }
  if (first) self->prefer(*first);
  co_return first.has_value();
}

template <class Env>
void basic_rpc_client<Env>::state::prefer(const address& where) {
  servers.add(where);
  tried = 0;
  outgoing.redirect(where);
}

template <class Env>
void basic_rpc_client<Env>::state::go_on() {
  if (servers.size() > 1) prefer(servers.after(outgoing.report().where));
}

template <class Env>
void basic_rpc_client<Env>::set_servers(const std::vector<address>& endpoints) {
  state_->servers.replace(at_least_one(endpoints));
}

template <class Env>
awaitable<void> basic_rpc_client<Env>::close() {
  const std::shared_ptr<state> self = state_;
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  if (const std::shared_ptr<peer_type> peer = self->peer) co_await peer->close();
  co_await self->outgoing.close();
  co_await this_coro::throw_if_cancelled(throws);
}

}  // namespace lockstep
