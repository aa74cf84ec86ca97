// A Raft node that serves clients.
#pragma once

#include "lockstep/raft/client.hpp"
#include "lockstep/raft/detail/member/engine.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/service/member.hpp"

namespace lockstep::raft {

/// The part of basic_member that does not depend on the state machine's type, and so is compiled only once.
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_member_base : public basic_serving_member<Env> {
 public:
  /// Takes a snapshot on this member, even if none is due; see basic_node_base::snapshot().
  awaitable<error_code> snapshot(duration limit) { return node_base().snapshot(limit); }
  /// Compares this member's whole state with those of all others; see basic_node_base::check_state().
  awaitable<error_code> check_state(duration limit) { return node_base().check_state(limit); }
  /// Copies the node's role, progress and trouble for monitoring, which allocates.
  [[nodiscard]] node_status status() const { return node_base().status(); }

 protected:
  basic_member_base(Env& env, const member_options& serving, std::unique_ptr<basic_node_base<Env>> unopened,
                    const detail::machine_access& machine);

  [[nodiscard]] basic_node_base<Env>& node_base() const noexcept { return node_; }

 private:
  awaitable<void> answer_backup(const rpc_request& in, rpc_item_writer& out);

  basic_node_base<Env>& node_;
};

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_member_base<real::env>;
#endif

namespace detail {

inline std::function<void(const std::string&)> damage_events(std::function<void(const member_event&)> report) {
  return [report = std::move(report)](const std::string& text) {
    report({member_event::about::own_trouble, true, text});
  };
}

}  // namespace detail

/// A Raft node that serves clients. It adds sessions, rpc methods and forwarding to the leader.
/// replicated::basic_serving_member has most of the functions.
///
/// @code
///   raft::node_options options;                       // as for raft::basic_node
///   const auto member = co_await raft::member<kv>::open(env, options, machine);
///   group.spawn(serve(env, address("0.0.0.0:7101"), *member));
///   ...
///   const replicated::group_answer done = co_await member->apply(command, 2s);   // on any member
/// @endcode
///
/// Remote clients use raft/client.hpp. To serve their read(), the state machine provides `void read(bytes_view query,
/// byte_buffer& answer)`, which must not change the state. To serve their watch(), it has a change_feed
/// (state/change_feed.hpp).
template <environment Env, state_machine Machine>
class basic_member : detail::member_sessions<Machine>, public basic_member_base<Env> {
 public:
  using node_type = basic_node<Env, raft::sessions<Machine>>;

  /// Opens or creates the directory, with the errors and the cancellation of basic_node::open().
  /// @param env, machine  must outlive the member. The machine sees commands without their session header.
  static awaitable<std::unique_ptr<basic_member>> open(Env& env, node_options options, Machine& machine,
                                                       member_options serving = member_options()) {
    if (!options.on_damage && serving.on_event) options.on_damage = detail::damage_events(serving.on_event);
    std::unique_ptr<basic_member> made(new basic_member(env, std::move(options), machine, serving));
    co_await made->node_base().open_directory();
    co_return made;
  }

  /// Watches the changes that this node applies from now on.
  /// @param topic  empty: all changes.
  [[nodiscard]] basic_feed_watch<Env> watch(std::string topic = {}) requires publishing_machine<Machine> {
    return this->watch_feed(std::move(topic));
  }

  /// The Raft node underneath. Send commands through apply(), because the node's own proposals lack a session header.
  [[nodiscard]] node_type& node() noexcept { return static_cast<node_type&>(this->node_base()); }
  /// The Raft node underneath, for inspection.
  [[nodiscard]] const node_type& node() const noexcept { return static_cast<const node_type&>(this->node_base()); }
  /// The number of open client sessions.
  [[nodiscard]] std::size_t sessions() const noexcept { return this->with_sessions.table().size(); }

 private:
  using wrapped = detail::member_sessions<Machine>;

  basic_member(Env& env, node_options options, Machine& machine, const member_options& with)
      : wrapped(machine),
        basic_member_base<Env>(env, with, detail::unopened_node(env, std::move(options), wrapped::with_sessions),
                               wrapped::access) {}
};

template <state_machine Machine>
using member = basic_member<real::env, Machine>;

// --- implementation

template <environment Env>
basic_member_base<Env>::basic_member_base(Env& env, const member_options& serving,
                                          std::unique_ptr<basic_node_base<Env>> unopened,
                                          const detail::machine_access& machine)
    : basic_serving_member<Env>(
          env, serving,
          std::make_unique<detail::member_engine<Env>>(env, std::move(unopened), machine, serving.on_event), machine),
      node_(static_cast<detail::member_engine<Env>&>(this->engine()).node()) {
  rpc_service& calls = this->service();
  calls.on_arriving = [this](const peer_info& from) {
    static_cast<detail::member_engine<Env>&>(this->engine()).on_arriving(from.node);
  };
  calls.on(check_state_method, [this](const rpc_request& in, rpc_reply& out) {
    return detail::answer_check_state(node_, this->limit_of(in), out);
  });
  calls.on(own_snapshot_method, [this](const rpc_request& in, rpc_reply& out) {
    return detail::answer_snapshot(node_, this->limit_of(in), out);
  });
  calls.on_stream(backup_method,
                  [this](const rpc_request& in, rpc_item_writer& out) { return answer_backup(in, out); });
}

template <environment Env>
awaitable<void> basic_member_base<Env>::answer_backup(const rpc_request& in, rpc_item_writer& out) {
  this->check_operator(in);
  co_await this->catch_up();
  detail::outgoing_backup<Env> backup(in.arguments);
  co_await backup.open(node_);
  co_await backup.send(out);
}

}  // namespace lockstep::raft
