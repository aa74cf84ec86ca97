// A leader with followers that fails over by itself, and an rpc of its own, on one port.
#pragma once
#include <lockstep/election.hpp>
#include <lockstep/raft/service.hpp>
#include <lockstep/shipping/member.hpp>
using namespace lockstep;

struct turnstile {
  std::uint64_t visitors = 0;

  void apply(const replicated::entry&, byte_buffer& result) { write_value(result, ++visitors); }
  awaitable<void> snapshot(replicated::snapshot_sink& to) const { return replicated::write_snapshot(to, visitors); }
  awaitable<void> restore(replicated::snapshot_source& from) {
    visitors = co_await replicated::read_snapshot<std::uint64_t>(from);
  }
};
inline constexpr rpc_method<rpc_nothing, std::uint64_t> visit_method{1};

template <class Env>
awaitable<std::uint64_t> count_visitor(shipping::basic_member<Env>& replica) {
  const replicated::group_answer done = co_await replica.apply(as_bytes("visit"), std::chrono::seconds(20));
  if (!done.ok()) throw system_error(done.error);
  co_return read_value<std::uint64_t>(done.result.view()).value();
}

template <class Env>
awaitable<void> one_port(Env& env, node_id id, std::map<node_id, address> members) {
  turnstile state;
  shipping::member_options options("museum", id, members);
  options.min_followers = 1;  // so that a failover loses nothing
  const auto replica = co_await shipping::basic_member<Env>::open(env, options, state);
  const auto elected = co_await election::basic_member<Env>::open(env, election::member_options("museum", id, members));
  elected->while_leading([&](epoch_t) { return replica->keep_leading(); });
  rpc_service door;
  door.on(visit_method, [&](rpc_nothing) { return count_visitor(*replica); });
  co_await serve(env, members.at(id), *replica, *elected, served_as("door", door));
}
