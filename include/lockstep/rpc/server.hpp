// server: accepts connections, completes their handshakes, and runs a session for each until it is closed.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/env/detail/listen_error.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/rpc/peer.hpp"

#include <algorithm>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>

namespace lockstep {

enum class server_event_kind : std::uint8_t {
  opened,         ///< a session begins
  ended,          ///< a session has ended; without an error if either side closed it normally
  refused,        ///< a handshake failed on either side
  accept_failed,  ///< accept returned an error; the server keeps accepting
};

/// An event on a server's connections, for logs and metrics.
struct server_event {
  /// Refers to `identity` without copying it.
  server_event(server_event_kind event_kind, const peer_info& identity, error_code code, std::string words)
      : kind(event_kind), peer(identity), error(code), text(std::move(words)) {}
  server_event_kind kind;
  const peer_info& peer;  ///< valid during the callback only; empty for accept_failed
  error_code error;
  std::string text;  ///< a human-readable description of the error
};

/// A server's identity, its limit on connections, and how long it drains them.
struct server_options {
  // Not an aggregate: g++ 12 destroys aggregate temporaries twice in expressions with co_await.
  server_options() {}

  channel_options channel;
  std::size_t max_connections = 1024;  ///< more are refused with errc::overloaded and a reason; see also reserve()
  /// Unless it is 0, clients have this limit of their own, and do not count towards max_connections. A client has no
  /// node id, is no operator's tool, and asks for a purpose without reserved connections.
  std::size_t max_clients = 0;
  /// The server also refuses connections when fewer descriptors than this are left (ulimit -n), so that the program can
  /// still open files, such as its log's next segment. It is capped at a quarter of the limit.
  std::size_t spare_descriptors = 32;
  /// How long close() waits for sessions after their connections have closed. rpc sessions have their own
  /// drain_timeout.
  duration drain_timeout = std::chrono::seconds(5);
  /// The pause after a failed accept, for example when no descriptors are left.
  duration accept_pause = std::chrono::milliseconds(100);
  /// Must not throw, suspend or destroy the server.
  std::function<void(const server_event&)> on_event;
};

/// An operator's tool sends this as channel_options::settings. A full server admits a few such connections.
inline constexpr const char* operator_settings = "operator";
inline constexpr std::size_t operator_connections = 8;  ///< how many

/// Accepts connections, completes their handshakes, and runs a session for each.
///
/// @code
/// lockstep::server server(env, address("0.0.0.0:7879"), options);
/// server.on("kv", kv_service);                                                    // rpc
/// server.on("catchup", [&](lockstep::channel& up) { return source.serve(up); });  // frames
/// server.reserve("catchup", 16);  // of options.max_connections, which clients of "kv" can't take
/// group.spawn(server.run());
/// @endcode
///
/// Limits: clients may be served out of their order of arrival. A session that ignores both the end of its channel and
/// cancellation never ends.
///
/// Serves any number of services on one address. A client selects one by the purpose in its handshake.
/// A session that throws ends its own connection only.
/// Thread safety: none; everything on the environment's executor.
template <class Env>
class basic_server {
 public:
  using channel_type = basic_channel<Env>;
  /// Runs for one connection that has completed its handshake; when it ends, the connection is closed.
  using session_type = std::function<awaitable<void>(channel_type&)>;

  /// `env` must outlive the server.
  basic_server(Env& env, typename Env::acceptor acceptor, server_options options);
  /// Listens at `endpoint`. @throws system_error that names it.
  basic_server(Env& env, const address& endpoint, server_options options);
  basic_server(const basic_server&) = delete;
  basic_server& operator=(const basic_server&) = delete;
  ~basic_server();

  /// Sets the identity for the following calls of on() and reserve(), so that several clusters or members share one
  /// port. Clients select a service by cluster and purpose. Call it before run().
  /// @param identity  only cluster, node, features, settings and admit are used; the rest comes from server_options.
  basic_server& as(channel_options identity);
  /// The same, and its connections also get the identity's idle_timeout and keepalive. The following calls of on()
  /// throw invalid_argument for a cluster and purpose that are served already.
  basic_server& as_member(channel_options identity);

  /// Runs `session` for each client with this purpose. Call it before run().
  basic_server& on(std::string purpose, session_type session);

  /// Serves rpc to clients with this purpose. `service` must outlive the server.
  basic_server& on(std::string purpose, const rpc_service& service, rpc_options options = rpc_options());

  /// Reserves `connections` of max_connections for this purpose, for example so that clients cannot lock out a group's
  /// members. The purpose may also use unreserved connections. Call it before run().
  basic_server& reserve(std::string purpose, std::size_t connections);

  /// Exempts the connections with this purpose from the idle_timeout. Call it before run().
  basic_server& allow_silence(std::string purpose) {
    entry_of(std::move(purpose)).allows_silence = true;
    return *this;
  }

  /// Accepts and serves connections until close(). Call it once.
  /// Cancellation: ends every session and connection at once; throws operation_aborted.
  awaitable<void> run();

  /// Stops accepting and closes every connection gracefully: rpc peers send goodbye and let handlers finish, and the
  /// receives of other sessions fail with errc::closed. Cancels sessions that still run drain_timeout later, and waits
  /// for run() to end.
  /// Cancellation: cancels the sessions at once and completes normally.
  awaitable<void> close() { return closing_.run(close_parts()); }

  /// Returns the listening address, with the actual port.
  [[nodiscard]] address local_address() const { return acceptor_.local_address(); }
  /// Returns the number of running sessions.
  [[nodiscard]] std::size_t connections() const noexcept { return sessions_; }

  /// @cond
  // Not part of the interface: a node that cannot open its files yet tells the reason to each peer that it refuses.
  void explain_missing_purposes(const std::string& why) { why_so_few_ = ": " + why; }
  /// @endcond

 private:
  using peer_type = basic_rpc_peer<Env>;

  using service_name = std::pair<std::string, std::string>;  // cluster and purpose
  struct service_entry {
    const channel_options* of = nullptr;  // the identity under which it is served
    session_type session;                 // empty: rpc
    const rpc_service* service = nullptr;
    rpc_options options;
    bool has_own_timeouts = false;
    bool allows_silence = false;
    std::size_t reserved = 0;
    std::size_t admitted = 0;  // connections

    [[nodiscard]] bool is_served() const noexcept { return session || service; }
    [[nodiscard]] std::size_t kept_free() const noexcept { return reserved - std::min(reserved, admitted); }
  };

  // Is stored in the frame of the connection's coroutine.
  struct connection {
    connection(basic_server& in, channel_type& over, service_entry*& admitted)
        : of(in), inside(in.gate_), channel(over), service(admitted) {
      place = in.open_.insert(in.open_.end(), this);
    }
    connection(const connection&) = delete;
    ~connection() {
      if (inside.owner_is_gone()) return;
      of.open_.erase(place);
      if (service) --service->admitted;
      if (service && of.counts_as_client(channel.peer(), *service)) --of.clients_;
      if (service && channel.peer().settings == operator_settings) --of.operators_;
      if (in_session) --of.sessions_;
      of.has_room_.notify_all();
    }
    basic_server& of;
    const gate::holder inside;
    channel_type& channel;
    std::shared_ptr<peer_type> peer;
    service_entry*& service;  // once admitted
    bool in_session = false;
    typename std::list<connection*>::iterator place;
  };

  // The server accepts this many connections beyond its limits, to send them the reason for their refusal.
  static constexpr std::size_t spare_connections = 16;

  awaitable<void> accept_all();
  awaitable<void> accept_one(std::optional<typename Env::stream>& accepted, error_code& failed);
  awaitable<void> serve(typename Env::stream stream);
  awaitable<void> run_session(connection& in);
  static awaitable<void> close_channel(channel_type closing);
  static awaitable<void> close_peer(std::shared_ptr<peer_type> closing);
  static typename Env::acceptor listen(Env& env, const address& where);
  service_entry& entry_of(std::string purpose);
  [[nodiscard]] std::optional<channel_identity> identify(const peer_info& peer) const;
  std::optional<refusal> admit(const peer_info& peer, service_entry*& admitted);
  [[nodiscard]] std::optional<refusal> check_capacity(const peer_info& peer, const service_entry& wanted) const;
  [[nodiscard]] bool counts_as_client(const peer_info& peer, const service_entry& wanted) const {
    return options_.max_clients != 0 && peer.node == 0 && peer.settings != operator_settings && wanted.reserved == 0;
  }
  [[nodiscard]] std::size_t spare_descriptors() const;
  [[nodiscard]] bool descriptors_left(std::size_t count) const;
  void notify(server_event_kind kind, const peer_info& peer, error_code error = {}, std::string text = {}) const;
  awaitable<void> close_parts();

  Env& env_;
  typename Env::acceptor acceptor_;
  const server_options options_;
  std::list<channel_options> others_;  // the identities given to as()
  bool is_as_member_ = false;          // the last of them
  std::map<service_name, service_entry> services_;
  std::string why_so_few_;
  std::list<connection*> open_;
  std::size_t sessions_ = 0;
  std::size_t clients_ = 0;    // admitted connections that count towards max_clients
  std::size_t operators_ = 0;  // admitted connections with operator_settings
  std::shared_ptr<detail::server_backlog> backlog_ = std::make_shared<detail::server_backlog>();
  typename Env::timer pause_;
  task_group tasks_;
  wait_list has_room_;
  detail::alarm<Env> drain_;
  gate gate_;  // held by run() and its connections
  close_once closing_{env_.get_executor()};
};

using server = basic_server<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_server<real::env>;
#endif

// --- implementation

template <class Env>
basic_server<Env>::basic_server(Env& env, const address& endpoint, server_options options)
    : basic_server(env, listen(env, endpoint), std::move(options)) {}

template <class Env>
basic_server<Env>::~basic_server() {
  gate_.abandon();
}

template <class Env>
awaitable<void> basic_server<Env>::close_channel(channel_type closing) {
  co_await closing.close();
}

template <class Env>
awaitable<void> basic_server<Env>::close_peer(std::shared_ptr<peer_type> closing) {
  co_await closing->close();
}

template <class Env>
basic_server<Env>::basic_server(Env& env, typename Env::acceptor acceptor, server_options options)
    : env_(env),
      acceptor_(std::move(acceptor)),
      options_(std::move(options)),
      pause_(env),
      tasks_(env.get_executor()),
      has_room_(env.get_executor()),
      drain_(env,
             [this](time_point) {
               tasks_.cancel();
               return detail::never;
             }),
      gate_(env.get_executor()) {}

template <class Env>
typename Env::acceptor basic_server<Env>::listen(Env& env, const address& where) {
  error_code ec;
  typename Env::acceptor result = env.listen(where, ec);
  if (ec) detail::throw_listen_error(where, ec);
  return result;
}

template <class Env>
basic_server<Env>& basic_server<Env>::as(channel_options identity) {
  others_.push_back(std::move(identity));
  is_as_member_ = false;
  return *this;
}

template <class Env>
basic_server<Env>& basic_server<Env>::as_member(channel_options identity) {
  as(std::move(identity));
  is_as_member_ = true;
  return *this;
}

template <class Env>
auto basic_server<Env>::entry_of(std::string purpose) -> service_entry& {
  const channel_options& of = others_.empty() ? options_.channel : others_.back();
  service_entry& found = services_[{of.cluster, purpose}];
  if (is_as_member_ && found.of && found.of != &of) {
    throw std::invalid_argument("two parts serve '" + purpose + "' of cluster '" + of.cluster + "' on one port");
  }
  found.of = &of;
  found.has_own_timeouts = is_as_member_;
  return found;
}

template <class Env>
basic_server<Env>& basic_server<Env>::on(std::string purpose, session_type session) {
  service_entry& added = entry_of(std::move(purpose));
  assert(!added.session && !added.service);
  added.session = std::move(session);
  return *this;
}

template <class Env>
basic_server<Env>& basic_server<Env>::on(std::string purpose, const rpc_service& service, rpc_options options) {
  service_entry& added = entry_of(std::move(purpose));
  assert(!added.session && !added.service);
  added.service = &service;
  added.options = options;
  return *this;
}

template <class Env>
basic_server<Env>& basic_server<Env>::reserve(std::string purpose, std::size_t connections) {
  entry_of(std::move(purpose)).reserved = connections;
  return *this;
}

template <class Env>
awaitable<void> basic_server<Env>::run() {
  const gate::holder inside(gate_);
  if (!gate_.is_closed()) tasks_.spawn(accept_all());
  co_await tasks_.join_passing_cancellation();
  drain_.stop();
  co_await drain_.join();
}

template <class Env>
awaitable<void> basic_server<Env>::accept_all() {
  while (!gate_.is_closed()) {
    if (open_.size() - std::min(open_.size(), options_.max_clients) >= options_.max_connections + spare_connections) {
      (void)co_await has_room_.wait();
      continue;
    }
    // Refusing a connection also takes a descriptor for a moment.
    if (!descriptors_left(spare_descriptors() / 2)) {
      pause_.expires_after(options_.accept_pause);
      (void)co_await pause_.wait();
      continue;
    }
    std::optional<typename Env::stream> accepted;
    error_code failed;
    co_await accept_one(accepted, failed);
    if (gate_.is_closed()) co_return;
    if (accepted) {
      tasks_.spawn(serve(std::move(*accepted)));
    } else {
      if (failed != asio::error::operation_aborted)  // as when run() is cancelled
        notify(server_event_kind::accept_failed, peer_info(), failed, "cannot accept: " + failed.message());
      // A peer that disconnected before the accept is no reason to pause.
      if (failed == asio::error::connection_aborted) continue;
      pause_.expires_after(options_.accept_pause);
      (void)co_await pause_.wait();
    }
  }
}

template <class Env>
awaitable<void> basic_server<Env>::accept_one(std::optional<typename Env::stream>& accepted, error_code& failed) {
  try {
    typename Env::stream next = co_await acceptor_.accept();
    accepted.emplace(std::move(next));
  } catch (const system_error& error) {
    failed = error.code();
  }
}

template <class Env>
awaitable<void> basic_server<Env>::serve(typename Env::stream stream) {
  service_entry* service = nullptr;
  channel_options accepting = options_.channel;
  accepting.admit = [this, &service](const peer_info& peer) { return admit(peer, service); };
  if (!others_.empty()) accepting.identify = [this](const peer_info& peer) { return identify(peer); };
  channel_type over(env_, std::move(stream), std::move(accepting));
  connection here(*this, over, service);
  error_code error;
  std::string text;
  try {
    (void)co_await over.handshake();
    if (service->has_own_timeouts) over.set_timeouts(service->of->idle_timeout, service->of->keepalive);
    if (service->allows_silence) over.set_timeouts(duration(0), over.options().keepalive);
    here.in_session = true;
    ++sessions_;
    notify(server_event_kind::opened, over.peer());
    co_await run_session(here);
    co_await over.close();
  } catch (const system_error& thrown) {
    error = thrown.code();
    text = thrown.what();
  } catch (const std::exception& thrown) {
    error = errc::remote_failure;
    text = thrown.what();
  }
  if (!here.in_session) {
    notify(server_event_kind::refused, over.peer(), error, std::move(text));
  } else if (error == asio::error::eof || (gate_.is_closed() && error == errc::closed)) {
    notify(server_event_kind::ended, over.peer());
  } else {
    notify(server_event_kind::ended, over.peer(), error, std::move(text));
  }
}

template <class Env>
awaitable<void> basic_server<Env>::run_session(connection& in) {
  const service_entry& entry = *in.service;
  if (entry.session) {
    co_await entry.session(in.channel);
  } else {
    in.peer = std::make_shared<peer_type>(in.channel.share(), *entry.service, entry.options, backlog_);
    co_await in.peer->run();
  }
}

template <class Env>
awaitable<void> basic_server<Env>::close_parts() {
  gate_.close();
  acceptor_.close();
  pause_.cancel();
  task_group closers(env_.get_executor());
  for (connection* const each : open_) {
    if (each->peer) {
      closers.spawn(close_peer(each->peer));
    } else if (each->in_session) {
      closers.spawn(close_channel(each->channel.share()));
    } else {
      each->channel.abort();
    }
  }
  co_await closers.join_passing_cancellation();
  has_room_.notify_all();
  const auto state = co_await this_coro::cancellation_state;
  if (state.cancelled() != asio::cancellation_type::none) tasks_.cancel();
  if (!gate_.empty()) drain_.at(saturating_add(env_.now(), options_.drain_timeout));
  co_await gate_.join();
}

/// Matches on the cluster alone if the purpose is unknown, so that admit() can list that cluster's services.
template <class Env>
std::optional<channel_identity> basic_server<Env>::identify(const peer_info& peer) const {
  auto found = services_.find({peer.cluster, peer.purpose});
  if (found == services_.end()) {
    found = std::find_if(services_.begin(), services_.end(),
                         [&](const auto& each) { return each.first.first == peer.cluster; });
  }
  if (found == services_.end()) return std::nullopt;
  const channel_options& of = *found->second.of;
  channel_identity identity;
  identity.cluster = of.cluster;
  identity.node = of.node;
  identity.settings = of.settings;
  identity.features = of.features;
  return identity;
}

template <class Env>
std::optional<refusal> basic_server<Env>::admit(const peer_info& peer, service_entry*& admitted) {
  if (gate_.is_closed()) return refusal(errc::closed, "this node is closing");
  const auto found = services_.find({peer.cluster, peer.purpose});
  if (found == services_.end() || !found->second.is_served()) {
    std::string known;
    for (const auto& [name, entry] : services_) {
      if (entry.is_served() && name.first == peer.cluster) known += (known.empty() ? "'" : ", '") + name.second + "'";
    }
    return refusal(errc::unknown_method, "this node serves " + known + ", not '" + peer.purpose + "'" + why_so_few_);
  }
  const bool is_operator = peer.settings == operator_settings;
  if (!is_operator || operators_ >= operator_connections) {
    if (auto lack = check_capacity(peer, found->second)) return lack;
  }
  if (const auto& also = found->second.of->admit) {
    if (auto refused = also(peer)) return refused;
  }
  admitted = &found->second;
  ++admitted->admitted;
  if (is_operator) ++operators_;
  if (counts_as_client(peer, *admitted)) ++clients_;
  return std::nullopt;
}

template <class Env>
std::optional<refusal> basic_server<Env>::check_capacity(const peer_info& peer, const service_entry& wanted) const {
  std::size_t taken = 0;
  std::size_t kept_for_others = 0;
  for (const auto& [ignored, entry] : services_) {
    taken += entry.admitted;
    if (&entry != &wanted) kept_for_others += entry.kept_free();
  }
  taken -= clients_ + std::min(operators_, operator_connections);
  if (counts_as_client(peer, wanted)) {
    if (clients_ >= options_.max_clients) {
      std::string text = "this node has " + std::to_string(clients_) + " clients and takes no more (max_clients)";
      return refusal(errc::overloaded, std::move(text));
    }
  } else if (taken + kept_for_others >= options_.max_connections) {
    std::string text = "this node has " + std::to_string(taken) + " connections and takes no more";
    if (kept_for_others != 0) {
      text += " for '" + peer.purpose + "': of " + std::to_string(options_.max_connections) + ", " +
              std::to_string(kept_for_others) + " are kept for others";
    }
    return refusal(errc::overloaded, std::move(text));
  }
  if constexpr (requires { env_.descriptor_limit(); }) {
    if (!descriptors_left(spare_descriptors())) {
      return refusal(errc::overloaded, "this process may open " + std::to_string(env_.descriptor_limit()) +
                                           " files and connections (ulimit -n), and keeps the last " +
                                           std::to_string(spare_descriptors()) + " for its files");
    }
  }
  return std::nullopt;
}

template <class Env>
std::size_t basic_server<Env>::spare_descriptors() const {
  if constexpr (requires { env_.descriptor_limit(); }) {
    return std::min(options_.spare_descriptors, env_.descriptor_limit() / 4);
  }
  return 0;
}

template <class Env>
bool basic_server<Env>::descriptors_left(std::size_t count) const {
  if constexpr (requires { env_.descriptors_left(count); }) {
    return env_.descriptors_left(count);
  }
  return true;
}

template <class Env>
void basic_server<Env>::notify(server_event_kind kind, const peer_info& peer, error_code error,
                               std::string text) const {
  if (options_.on_event) options_.on_event(server_event(kind, peer, error, std::move(text)));
}

}  // namespace lockstep
