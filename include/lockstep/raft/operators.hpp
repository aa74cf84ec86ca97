// Lets lockstep-ctl operate a group of bare nodes. service/group_calls.hpp has the methods.
#pragma once

#include "lockstep/raft/detail/member/operator_answers.hpp"
#include "lockstep/service/operator_rule.hpp"

#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::raft {

/// Which callers may operate a bare node or a host, and what it reports to them.
struct operator_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  operator_options() {}

  /// With TLS: the certificates that may change the members, move the lead, or take backups. Without names or an
  /// `objection`, every peer that can connect may.
  operator_rule operators;
  /// Sees each request that `operators` admits. @return why it is refused, such as a wrong token; empty: it runs.
  std::function<std::string(const operator_request&)> objection;
  /// Replaces node_status::not_ready, for a program that knows more reasons. Not for a host.
  std::function<std::string()> not_ready;
  /// For a state machine that cannot take snapshots: a backup copies the whole log. Not for a host.
  bool backs_up_log = false;
};

namespace detail {

/// @throws rpc_error
inline operator_request admit_operator(const operator_options& options, const rpc_request& in, bool is_host) {
  std::optional<operator_request> asked = read_value<operator_request>(in.arguments);
  if (!asked) throw rpc_error(refused_malformed, "malformed request");
  if (asked->group.has_value() != is_host) {
    throw rpc_error(refused_request, is_host ? "this machine has many groups: name one" : "this node has one group");
  }
  // The stream sends a backup, whatever method its request names.
  const std::uint32_t method = in.method == operator_backup_method ? std::uint32_t{backup_method} : asked->method;
  const std::string operation = operation_of(method, as_bytes(asked->arguments));
  const std::string where = is_host ? " in group " + std::to_string(*asked->group) : std::string();
  std::string objection = operation.empty() ? std::string() : options.operators.check(*in.peer, operation + where);
  if (objection.empty() && options.objection) objection = options.objection(*asked);
  if (!objection.empty()) throw rpc_error(refused_request, objection);
  return std::move(*asked);
}

template <environment Env>
awaitable<void> answer_operator_as_leader(basic_node_base<Env>& node, const operator_request& asked, duration limit,
                                          rpc_reply& out) {
  if (node.core().leader() != node.core().id()) co_return out.fail(refused_not_leader, "this node does not lead");
  group_answer done;
  try {
    if (asked.method == change_method) done = co_await execute_change(node, as_bytes(asked.arguments), limit);
    if (asked.method == transfer_method) done = co_await execute_transfer(node, as_bytes(asked.arguments), limit);
    reply_with(done, out);
  } catch (const system_error& error) {
    if (error.code() != errc::closed) throw;
    out.fail(refused_unknown, "this node is stopping");
  }
}

/// @param not_ready  may be empty.
template <environment Env>
awaitable<void> answer_operator(basic_node_base<Env>& node, const operator_request& asked, duration limit,
                                const std::function<std::string()>& not_ready, rpc_reply& out) {
  if (asked.method == find_leader_method) {
    write_value(out.body(), group_view_of(node));
  } else if (asked.method == member_view_method) {
    member_view seen = member_view_of(node.core().id(), node.status());
    if (not_ready) seen.not_ready = not_ready();
    write_value(out.body(), seen);
  } else if (asked.method == log_writes_method) {
    write_value(out.body(), node.log().writes_directly());
  } else if (asked.method == check_state_method) {
    co_await answer_check_state(node, limit, out);
  } else if (asked.method == own_snapshot_method) {
    co_await answer_snapshot(node, limit, out);
  } else if (asked.method == change_method || asked.method == transfer_method) {
    co_await answer_operator_as_leader(node, asked, limit, out);
  } else {
    out.fail(refused_request, "this node does not know method " + std::to_string(asked.method));
  }
}

/// A backup has every acknowledged command. If this throws, the client tries another member.
template <environment Env>
awaitable<void> catch_up_for_backup(basic_node_base<Env>& node) {
  const error_code late = co_await node.read_barrier(default_call_limit);
  if (late) throw rpc_error(refused_not_leader, "this node has no leader");
}

template <environment Env>
awaitable<void> open_backup(basic_node_base<Env>& node, outgoing_backup<Env>& into) {
  co_await catch_up_for_backup(node);
  co_await into.open(node);
}

template <environment Env>
struct node_operators {
  awaitable<void> answer(const rpc_request& in, rpc_reply& out) const {
    const operator_request asked = admit_operator(options, in, false);
    if (asked.method == own_snapshot_method && options.backs_up_log) {
      co_return out.fail(refused_request, "this node takes no snapshots");
    }
    co_await answer_operator(node, asked, limit_of(in, env.now()), options.not_ready, out);
  }

  awaitable<void> back_up(const rpc_request& in, rpc_item_writer& out) const {
    const operator_request asked = admit_operator(options, in, false);
    if (options.backs_up_log) {
      co_await catch_up_for_backup(node);
      co_return co_await send_log_as_backup(node, as_bytes(asked.arguments), out);
    }
    outgoing_backup<Env> backup(as_bytes(asked.arguments));
    co_await open_backup(node, backup);
    co_await backup.send(out);
  }

  Env& env;
  basic_node_base<Env>& node;
  operator_options options;
};

}  // namespace detail

/// Lets lockstep-ctl operate a group of bare nodes. It adds the operators' methods to a service, which may have the
/// program's own too.
///
/// @code
///   rpc_service operators;
///   raft::serve_operators(env, operators, *node);
///   server.on(replicated::client_purpose, operators);
/// @endcode
///
/// A raft::member serves these methods by itself, and a host has basic_host_base::serve_operators().
/// @param env, node  must outlive every call: close the server first.
template <environment Env>
void serve_operators(Env& env, rpc_service& methods, basic_node_base<Env>& node,
                     operator_options options = operator_options()) {
  if (!options.objection) options.operators.warn_if_open(env);
  using served_type = detail::node_operators<Env>;
  const auto served = std::make_shared<const served_type>(served_type{env, node, std::move(options)});
  methods.on(operator_method, [served](const rpc_request& in, rpc_reply& out) { return served->answer(in, out); });
  methods.on_stream(operator_backup_method,
                    [served](const rpc_request& in, rpc_item_writer& out) { return served->back_up(in, out); });
}

}  // namespace lockstep::raft
