// How a host answers operators. See basic_host_base::serve_operators().
#pragma once

#include "lockstep/raft/host.hpp"

#include <memory>
#include <utility>

namespace lockstep::raft {

template <environment Env>
void basic_host_base<Env>::serve_operators(rpc_service& methods, operator_options options) {
  if (!options.objection) options.operators.warn_if_open(env_);
  const auto rules = std::make_shared<const operator_options>(std::move(options));
  methods.on(operator_method,
             [this, rules](const rpc_request& in, rpc_reply& out) { return answer_operator(*rules, in, out); });
  methods.on_stream(operator_backup_method, [this, rules](const rpc_request& in, rpc_item_writer& out) {
    return send_backup(*rules, in, out);
  });
}

template <environment Env>
awaitable<void> basic_host_base<Env>::operate(group_number group, const typename detail::host_thread<Env>::work& use) {
  const error_code absent = co_await with_hosted(group, use);
  if (absent) throw rpc_error(refused_not_leader, "group " + std::to_string(group) + " does not run on this machine");
}

/// Empty: the machine is not known.
template <environment Env>
std::string basic_host_base<Env>::address_of(node_id machine) const {
  for (const mux::machine_status& each : machines()) {
    if (each.id == machine) return each.where.to_string();
  }
  const auto own = options_.machines.find(machine);
  return machine == options_.id && own != options_.machines.end() ? own->second.to_string() : std::string();
}

// A group stores no addresses: the operator's must be the one that the host has for that machine.
template <environment Env>
void basic_host_base<Env>::replace_addresses(std::string& encoded_changes) const {
  std::optional<change_list> list = decode_changes(as_bytes(encoded_changes));
  if (!list) return;
  for (change& each : list->changes) {
    if (each.address.empty()) continue;
    if (each.address != address_of(each.node)) {
      throw rpc_error(refused_request,
                      "the leader's host has no machine " + std::to_string(each.node) + " at " + each.address);
    }
    each.address = hosted_address;
  }
  byte_buffer bytes;
  encode_changes(bytes, *list);
  encoded_changes = as_text(bytes.view());
}

template <environment Env>
awaitable<void> basic_host_base<Env>::answer_operator(const operator_options& rules, const rpc_request& in,
                                                      rpc_reply& out) {
  operator_request asked = detail::admit_operator(rules, in, true);
  if (asked.method == change_method) replace_addresses(asked.arguments);
  const duration limit = detail::limit_of(in, env_.now());
  const std::function<std::string()> own_readiness;
  const typename detail::host_thread<Env>::work answer = [&](hosted& found) {
    return detail::answer_operator(found.engine(), asked, limit, own_readiness, out);
  };
  co_await operate(*asked.group, answer);
  if (asked.method != find_leader_method) co_return;
  group_view seen = read_value<group_view>(out.body().view()).value();
  for (auto& [id, where] : seen.members) where = address_of(id);
  out.body().clear();
  write_value(out.body(), seen);
}

template <environment Env>
awaitable<void> basic_host_base<Env>::send_backup(const operator_options& rules, const rpc_request& in,
                                                  rpc_item_writer& out) {
  const operator_request asked = detail::admit_operator(rules, in, true);
  detail::outgoing_backup<Env> backup(as_bytes(asked.arguments));
  const typename detail::host_thread<Env>::work open = [&backup](hosted& found) {
    return detail::open_backup(found.engine(), backup);
  };
  co_await operate(*asked.group, open);
  co_await backup.send(out);
}

}  // namespace lockstep::raft
