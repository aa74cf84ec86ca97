// Who may operate a group.
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/base/member_event.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/quorum/confchange.hpp"
#include "lockstep/service/group_calls.hpp"

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

namespace lockstep::replicated {

namespace detail {

inline std::string operation_of(const change& wanted) {
  const std::string node = "node " + std::to_string(wanted.node);
  if (wanted.type == change_type::remove) return "remove " + node;
  const char* const role = wanted.type == change_type::add_voter     ? " a voter"
                           : wanted.type == change_type::add_learner ? " a learner"
                                                                     : " a witness";
  return "make " + node + role + (wanted.address.empty() ? "" : " at " + wanted.address);
}

}  // namespace detail

/// Decides who may change a group's members, move its lead, or take a backup. docs/tls.md has an example.
///
/// Give every member the same names. A caller that has proved a node id is always admitted, because members forward
/// their own calls. Without TLS every caller is admitted.
struct operator_rule {
  /// Admits every caller.
  operator_rule() {}

  /// Compared with peer_info::certified_name. Empty: every certificate is admitted.
  std::vector<std::string> names;
  /// Gets each request before it runs, and each refusal. In member_options it defaults to the member's on_event.
  std::function<void(const member_event&)> on_event;

  /// The decision of check(), without an event.
  [[nodiscard]] bool admits(const peer_info& caller) const {
    if (names.empty() || !caller.certified_name || caller.node != 0) return true;
    return !caller.certified_name->empty() && std::count(names.begin(), names.end(), *caller.certified_name) != 0;
  }

  /// Decides on a request, and reports it. Call it in each method of your own that operates the group for a client.
  /// @param operation  such as "remove node 3". @return why it is refused; empty: carry it out.
  [[nodiscard]] std::string check(const peer_info& caller, const std::string& operation) const {
    const std::string who = (caller.certified_name ? "'" + *caller.certified_name + "' at " : "") + caller.address;
    if (admits(caller)) {
      lockstep::detail::report_event(on_event, member_event::about::peer, false, who + " asks to " + operation);
      return {};
    }
    std::string why = who + " is not an operator of this group, and may not " + operation;
    lockstep::detail::report_event(on_event, member_event::about::refusal, true, why);
    return why;
  }
  /// The same for a change of the members.
  [[nodiscard]] std::string check(const peer_info& caller, const change& wanted) const {
    return check(caller, detail::operation_of(wanted));
  }

  /// Reports an event if `env` has TLS and there are no names, or the other way round. Members call it when they start.
  template <class Env>
  void warn_if_open([[maybe_unused]] Env& env) const {
    if constexpr (requires { env.encrypted_by(); }) {
      const auto warn = [this](const char* text) {
        lockstep::detail::report_event(on_event, member_event::about::own_trouble, true, text);
      };
      if (env.encrypted_by() && names.empty()) {
        warn("no operators are named: every client's certificate may change the members and take backups");
      } else if (!env.encrypted_by() && !names.empty()) {
        warn("the operators' names have no effect without TLS");
      }
    }
  }
};

namespace detail {

inline std::string transfer_to(node_id next) { return "move the lead to node " + std::to_string(next); }

/// Describes a call for operator_rule::check(). Empty: every client may make it.
inline std::string operation_of(std::uint32_t method, bytes_view arguments) {
  if (method == backup_method) return "take a backup";
  if (method == transfer_method) return transfer_to(field_reader(arguments).number<node_id>());
  if (method != change_method) return {};
  const std::optional<change_list> list = decode_changes(arguments);
  return list && list->changes.size() == 1 ? operation_of(list->changes.front()) : "change the members";
}

/// Outside Raft these purposes copy the log or depose a leader, and do not ask for the caller's node id.
inline bool is_between_fixed_members(std::string_view purpose) {
  const auto all = {"checks", "copies", "data", "follow", "mesh", "sequencer", "service", "shipping"};
  return std::find(all.begin(), all.end(), purpose) != all.end();
}

}  // namespace detail

}  // namespace lockstep::replicated
