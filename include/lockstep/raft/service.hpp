// raft::service: a typed service under Raft. lockstep/service.hpp has an example.
#pragma once

#include "lockstep/raft/heal.hpp"
#include "lockstep/raft/member.hpp"
#include "lockstep/service/basic_service.hpp"

namespace lockstep::raft {

namespace detail {

template <class Node>
bool is_known_elsewhere(const Node& node, const std::string& where) {
  const auto& known = node.core().members().addresses;
  const auto own = known.find(node.core().id());
  return !where.empty() && own != known.end() && own->second != where;
}

// Only a ready member knows that it has not been removed, and so does not add itself again.
template <environment Env, class Member>
awaitable<void> announce_address(Env& env, Member& member, std::string where) {
  auto& node = member.node();
  const change moved{change_type::add_learner, node.core().id(), where};
  term_t accepted_in = 0;  // a leader of an earlier release accepts this, and keeps the address
  for (time_point next = env.now(); is_known_elsewhere(node, where);) {
    const term_t term = node.core().term();
    if (env.now() >= next && term != accepted_in && node.status().not_ready.empty()) {
      try {
        const group_answer done = co_await member.change(moved, std::chrono::seconds(5));
        if (done.ok()) accepted_in = term;
      } catch (const system_error& error) {
        if (error.code() != errc::closed) throw;
      }
      next = env.now() + std::chrono::seconds(1);
    }
    const error_code closed = co_await node.changed(env.now() + std::chrono::seconds(1));
    if (closed) co_return;
  }
}

template <environment Env, class Member>
awaitable<void> serve_after_move(Env& env, Member& member, std::string where, server_options options) {
  task_group running(env.get_executor());
  running.spawn(serve(env, member, address(where), std::move(options)));
  running.spawn(announce_address(env, member, where));
  co_await running.join_passing_cancellation();
}

struct service_engine {
  using options = node_options;
  template <environment Env>
  using client = basic_client<Env>;
  template <environment Env, class Machine>
  using member = basic_member<Env, Machine>;
  static constexpr bool followers_read = true;

  static void place(options& own, const cluster& group, node_id id, starts how) {
    own.core.id = id;
    own.members = group.members;
    if (how == starts::by_joining) own.members.clear();
  }
  /// A member that has moved also gives the group its new address.
  template <environment Env, class Member>
  static awaitable<void> serve(Env& env, Member& self, address listen, const std::string& certain_address,
                               server_options port = server_options()) {
    if (is_known_elsewhere(self.node(), certain_address)) {
      return serve_after_move(env, self, certain_address, std::move(port));
    }
    return lockstep::serve(env, self, std::move(listen), std::move(port));
  }
  static awaitable<void> keep_running(const std::function<awaitable<void>()>& start,
                                      const std::function<void(const std::string&)>& warn) {
    return heal(start, warn);
  }
};

}  // namespace detail

/// A typed service that Raft replicates. A request is acknowledged when a majority has it. The group elects its leader,
/// and its members can change while it runs.
///
/// replicated::basic_service has the functions and an example.
template <class State, class... Requests>
struct service : replicated::basic_service<service<State, Requests...>, detail::service_engine, State, Requests...> {};

}  // namespace lockstep::raft
