// serve(): runs a member of any group behind a server, and stops both in the right order.
//
//   const auto member = co_await raft::member<kv>::open(env, options, machine);
//   co_await serve(env, *member, address("0.0.0.0:7101"));      // until it is cancelled
//
// It takes a raft::node, raft::member, raft::mesh_member, shipping::member, sequencer::member or state_member.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/rpc/server.hpp"

#include <chrono>
#include <concepts>
#include <functional>
#include <optional>
#include <utility>

namespace lockstep {

namespace detail {

template <class Member>
concept servable = requires(Member& member) {
  { member.hello() } -> std::same_as<channel_options>;
  member.run();
  member.close();
};

/// A member of any type, so that serve_member() is compiled once.
template <class Env>
struct served_member {
  served_member() {}  // not an aggregate: see server_options

  std::function<void(basic_server<Env>&)> serve_on;
  std::function<awaitable<void>()> run;
  std::function<awaitable<error_code>(duration)> hand_over;  // empty if its leaders cannot
  std::function<awaitable<void>()> close;
};

template <class Env>
awaitable<void> serve_member(Env& env, served_member<Env> member, address where, server_options options);

}  // namespace detail

/// Serves `member` at `where` until it fails, is closed, or the caller is cancelled. Then it hands leadership over,
/// which takes at most two seconds, and closes the member and the server. Call it once, instead of the member's run().
/// @param member  must outlive the call.
/// @param options  the server's limits and events. Its `channel` is the member's.
/// @throws the error that stopped the member, or that of listening. If it cannot listen, the member stays open and has
///   not run: call serve() again, or close the member.
/// Cancellation: completes normally. A second one ends the hand-over, but not the closing.
template <class Env, detail::servable Member>
awaitable<void> serve(Env& env, Member& member, address where, server_options options = server_options()) {
  detail::served_member<Env> any;
  if constexpr (requires(basic_server<Env> & by) { member.serve_on(by); }) {
    any.serve_on = [&member](basic_server<Env>& by) { member.serve_on(by); };
  } else {
    any.serve_on = [&member](basic_server<Env>& by) {
      by.on(member.purpose(), [&member](basic_channel<Env>& from) { return member.serve(from); });
    };
  }
  if constexpr (requires { member.hand_over(duration()); }) {
    any.hand_over = [&member](duration limit) { return member.hand_over(limit); };
  } else if constexpr (requires { member.node().hand_over(duration()); }) {
    any.hand_over = [&member](duration limit) { return member.node().hand_over(limit); };
  }
  any.run = [&member] { return member.run(); };
  any.close = [&member] { return member.close(); };
  options.channel = member.hello();
  return detail::serve_member(env, std::move(any), std::move(where), std::move(options));
}

// --- implementation

namespace detail {

/// Runs `part`, and reports its end however it ends.
inline awaitable<void> run_part(awaitable<void> part, bool& has_ended, wait_list& ended) {
  first_failure failure;
  co_await failure.of(std::move(part));
  has_ended = true;
  ended.notify_all();
  failure.rethrow();
}

template <class Env>
awaitable<void> serve_member(Env& env, served_member<Env> member, address where, server_options options) {
  basic_server<Env> server(env, where, std::move(options));
  member.serve_on(server);

  bool has_ended = false;
  wait_list ended(env.get_executor());
  task_group running(env.get_executor());
  running.spawn(run_part(server.run(), has_ended, ended));
  running.spawn(run_part(member.run(), has_ended, ended));
  co_await this_coro::throw_if_cancelled(false);
  if (!has_ended) (void)co_await ended.wait();  // or until this is cancelled
  co_await this_coro::reset_cancellation_state();
  co_await this_coro::throw_if_cancelled(true);
  try {
    if (member.hand_over) (void)co_await member.hand_over(std::chrono::seconds(2));
  } catch (const system_error& error) {
    if (!is_cancelled(error.code())) throw;
  }
  co_await this_coro::throw_if_cancelled(false);
  first_failure failure;
  co_await failure.of(member.close());
  co_await failure.of(server.close());
  co_await failure.of(running.join());
  co_await this_coro::throw_if_cancelled(true);
  failure.rethrow();
}

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template awaitable<void> serve_member(real::env&, served_member<real::env>, address, server_options);
#endif

}  // namespace detail

}  // namespace lockstep
