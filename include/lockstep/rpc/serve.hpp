// serve(): runs members of any groups, and a program's own services, behind one port, and stops them in the right
// order.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/rpc/server.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

namespace lockstep {

/// A part for serve(): an rpc_service, or an object with `serve(channel&)` such as a catchup_source.
template <class Service>
class served_as {
 public:
  /// @param purpose, cluster  as its clients name them. @param service  must outlive serve().
  served_as(std::string purpose, Service& service, std::string cluster = {})
      : purpose_(std::move(purpose)), service_(&service), cluster_(std::move(cluster)) {}

  /// The identity that serve() presents to this part's clients: the cluster, and no node id.
  [[nodiscard]] channel_options hello() const {
    channel_options made;
    made.cluster = cluster_;
    return made;
  }
  /// Registers the service under its purpose. serve() calls this.
  template <class Env>
  void serve_on(basic_server<Env>& port) const {
    if constexpr (std::derived_from<Service, rpc_service>) {
      port.on(purpose_, *service_);
    } else {
      port.on(purpose_, [service = service_](basic_channel<Env>& peer) { return service->serve(peer); });
    }
  }

 private:
  std::string purpose_;
  Service* service_;
  std::string cluster_;
};

namespace detail {

template <class Part>
concept port_user = requires(Part& part) {
  { part.hello() } -> std::same_as<channel_options>;
};

template <class Member>
concept servable = port_user<Member> && requires(Member& member) {
  member.run();
  member.close();
};

/// A part of any type, so that serve_parts() is compiled once. Only a member has the last three functions.
template <class Env>
struct served_part {
  template <port_user Part>
  explicit served_part(Part& part);
  template <class Service>
  explicit served_part(served_as<Service>&& part)
      : hello(part.hello()), serve_on([kept = std::move(part)](basic_server<Env>& port) { kept.serve_on(port); }) {}

  channel_options hello;
  std::function<void(basic_server<Env>&)> serve_on;
  std::function<awaitable<void>()> run;
  std::function<awaitable<error_code>(duration)> hand_over;  // empty if its leaders cannot
  std::function<awaitable<void>()> close;
};

template <class Env>
awaitable<void> serve_parts(Env& env, std::vector<served_part<Env>> parts, address where, server_options options);

}  // namespace detail

/// Serves `parts` at `endpoint` until a member fails or is closed, or the caller is cancelled. Then each member, from
/// the last to the first, hands leadership over, which takes at most two seconds, and is closed. The server closes
/// last. Call it once, instead of the members' run().
///
/// @code
/// const auto member = co_await raft::member<kv>::open(env, options, machine);
/// co_await serve(env, *member, address("0.0.0.0:7101"));      // until it is cancelled
/// co_await serve(env, address("0.0.0.0:7101"), *member, *elected, served_as("orders", my_rpc));
/// @endcode
///
/// A member is a raft::node, raft::member, raft::mesh_member, shipping::member, election::member, sequencer::member or
/// state_member.
///
/// @param options  the server's limits and events. Its `channel` comes from the parts, but a larger max_frame_bytes
///   holds if a part is no member.
/// @param parts  members, a sequencer::gateway, or served_as(). They must outlive the call, except for a temporary
///   served_as. List a part after those that it uses.
/// @throws the error that stopped a member, or that of listening; invalid_argument if two parts have the same cluster
///   and purpose. After the last two, the members stay open and have not run: call serve() again, or close them.
/// Cancellation: completes normally. A second one ends the hand-over, but not the closing.
template <class Env, detail::port_user... Parts>
requires(sizeof...(Parts) != 0) awaitable<void> serve(Env& env, address endpoint, server_options options,
                                                      Parts&&... parts) {
  std::vector<detail::served_part<Env>> all;
  (all.emplace_back(std::forward<Parts>(parts)), ...);
  return detail::serve_parts(env, std::move(all), std::move(endpoint), std::move(options));
}

/// The same, with the default options.
template <class Env, detail::port_user... Parts>
requires(sizeof...(Parts) != 0) awaitable<void> serve(Env& env, address endpoint, Parts&&... parts) {
  return lockstep::serve(env, std::move(endpoint), server_options(), std::forward<Parts>(parts)...);
}

/// The same, for one member.
template <class Env, detail::servable Member>
awaitable<void> serve(Env& env, Member& member, address endpoint, server_options options = server_options()) {
  return lockstep::serve(env, std::move(endpoint), std::move(options), member);
}

// --- implementation

namespace detail {

template <class Env>
template <port_user Part>
served_part<Env>::served_part(Part& part) : hello(part.hello()) {
  if constexpr (requires(basic_server<Env> & port) { part.serve_on(port); }) {
    serve_on = [&part](basic_server<Env>& port) { part.serve_on(port); };
  } else {
    serve_on = [&part](basic_server<Env>& port) {
      port.on(part.purpose(), [&part](basic_channel<Env>& from) { return part.serve(from); });
    };
  }
  if constexpr (requires { part.hand_over(duration()); }) {
    hand_over = [&part](duration limit) { return part.hand_over(limit); };
  } else if constexpr (requires { part.node().hand_over(duration()); }) {
    hand_over = [&part](duration limit) { return part.node().hand_over(limit); };
  }
  if constexpr (servable<Part>) {
    run = [&part] { return part.run(); };
    close = [&part] { return part.close(); };
  }
}

/// Runs `part`, and reports its end however it ends.
inline awaitable<void> run_part(awaitable<void> part, bool& has_ended, wait_list& ended) {
  first_failure failure;
  co_await failure.of(std::move(part));
  has_ended = true;
  ended.notify_all();
  failure.rethrow();
}

template <class Env>
awaitable<void> hand_over_part(const served_part<Env>& part) {
  try {
    co_await this_coro::throw_if_cancelled(true);
    if (part.hand_over) (void)co_await part.hand_over(std::chrono::seconds(2));
  } catch (const system_error& error) {
    if (!is_cancelled(error.code())) throw;
  }
}

template <class Env>
awaitable<void> serve_parts(Env& env, std::vector<served_part<Env>> parts, address where, server_options options) {
  const std::size_t own_frame_bytes = std::exchange(options.channel, parts.front().hello).max_frame_bytes;
  for (const served_part<Env>& each : parts) {
    options.channel.max_frame_bytes =
        std::max(options.channel.max_frame_bytes, each.run ? each.hello.max_frame_bytes : own_frame_bytes);
  }
  basic_server<Env> server(env, where, std::move(options));
  for (const served_part<Env>& each : parts) each.serve_on(parts.size() == 1 ? server : server.as_member(each.hello));

  bool has_ended = false;
  wait_list ended(env.get_executor());
  task_group running(env.get_executor());
  running.spawn(run_part(server.run(), has_ended, ended));
  for (const served_part<Env>& each : parts) {
    if (each.run) running.spawn(run_part(each.run(), has_ended, ended));
  }
  co_await this_coro::throw_if_cancelled(false);
  if (!has_ended) (void)co_await ended.wait();  // or until this is cancelled
  co_await this_coro::reset_cancellation_state();
  first_failure failure;
  for (auto each = parts.rbegin(); each != parts.rend(); ++each) {
    co_await failure.of(hand_over_part(*each));
    co_await this_coro::throw_if_cancelled(false);
    if (each->close) co_await failure.of(each->close());
  }
  co_await failure.of(server.close());
  co_await failure.of(running.join());
  co_await this_coro::throw_if_cancelled(true);
  failure.rethrow();
}

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template awaitable<void> serve_parts(real::env&, std::vector<served_part<real::env>>, address, server_options);
#endif

}  // namespace detail

}  // namespace lockstep
