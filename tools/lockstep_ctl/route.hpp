// route: takes lockstep-ctl's requests to a member, or to the leader.
#pragma once

#include <lockstep/env/real.hpp>
#include <lockstep/raft/client.hpp>

#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::ctl {

/// The silence after which an attempt to connect ends, so that a frozen member leaves time for the others.
inline constexpr duration member_limit = std::chrono::seconds(2);

struct group_access {
  std::vector<address> endpoints;
  std::string cluster;
  std::optional<std::uint32_t> group;
  std::string token;
};

/// A member's answer, or why there is none.
struct reply {
  byte_buffer result;
  rpc_status status;
  std::string trouble;
  bool awaits_name_server = false;  ///< so a later attempt may succeed

  [[nodiscard]] bool is_refused(raft::group_refusal why) const {
    return status.code() == errc::remote_failure && status.remote_code() == why;
  }
};

/// What answers at an address.
struct sighting {
  address at;
  replicated::member_view view;  ///< without one the id is 0, and not_ready has the reason
  std::string trouble;           ///< from route::find_node(): why this is not that node; empty: it is
  bool awaits_name_server = false;
};

/// Call find_group() first: it finds out whether the nodes are raft::members, or serve raft/operators.hpp.
class route final : public replicated::basic_leader_route<real::env> {
 public:
  /// @param given  must outlive this.
  route(real::env& env, const group_access& given)
      : basic_leader_route(env), given_(given), wraps_(given.group.has_value()) {}

  /// Prefers the view of a member that knows a leader. @throws exit_error
  awaitable<replicated::group_view> find_group(duration limit);
  /// For a method that a member answers at once. Only silence ends it. @param connect_timeout  replaces member_limit.
  awaitable<reply> inquire(address at, std::uint32_t method, duration connect_timeout = member_limit);
  /// The address at which find_group() has got its view.
  [[nodiscard]] address informant() const { return address(seen_at_); }
  /// The id of the group that find_group() has found; 0 if its members name none.
  [[nodiscard]] replicated::group_id group() const noexcept { return group_; }
  /// Whether it is of another group. While no endpoint has named the group, also whether it may be.
  [[nodiscard]] bool is_other(const sighting& found) const {
    return found.view.group != 0 && (group_ != 0 ? found.view.group != group_ : !servers_.may_name_group(found.at));
  }
  /// Does not try an address again that has failed, until forget_failures() or the next search for the group.
  awaitable<sighting> look_at(address at, duration connect_timeout = member_limit);
  void forget_failures() { failures_.clear(); }
  /// Looks for a node of this group at the endpoints, and at the address that it advertises.
  /// @return if it is nowhere, what is at `advertised`.
  awaitable<sighting> find_node(node_id node, address advertised, duration connect_timeout = member_limit);
  /// The same for a member that find_group() has listed.
  awaitable<sighting> find_member(node_id member, duration connect_timeout = member_limit);
  /// Whether the address of the member that find_group() has asked reaches it from this machine too.
  awaitable<bool> shares_addresses();
  /// Sends nothing to another node, or to a member of another group.
  awaitable<reply> call_member(node_id member, std::uint32_t method, bytes_view arguments, duration limit);
  /// As raft::client::back_up().
  awaitable<raft::snapshot_info> back_up(std::string directory, time_point deadline);

 private:
  awaitable<replicated::group_answer> ask_once(std::uint32_t method, bytes_view arguments, duration limit) override;
  awaitable<bool> find_leader(time_point deadline) override;

  awaitable<reply> call(address at, std::uint32_t method, bytes_view arguments, duration limit,
                        duration connect_timeout);
  awaitable<std::string> look_for_group(std::vector<address> at, duration limit);
  awaitable<reply> ask_for_group(address at, duration limit);
  [[nodiscard]] address address_of(node_id member) const;
  [[nodiscard]] std::string failures_of_other_endpoints() const;
  [[nodiscard]] rpc_client_options connection_to(std::vector<address> nodes) const;
  [[nodiscard]] byte_buffer wrapped(std::uint32_t method, bytes_view arguments) const;

  const group_access& given_;
  bool wraps_;                                     // requests travel inside raft::operator_method
  std::map<std::string, rpc_client> connections_;  // by address; a new one costs up to four round trips
  std::map<std::string, std::string> failures_;    // by address
  lockstep::detail::server_list servers_{given_.endpoints};
  replicated::group_view seen_;
  std::string seen_at_;  // the address that seen_ is from
  node_id seen_by_ = 0;  // the node there
  replicated::group_id group_ = 0;
  bool has_seen_leader_ = false;
  bool awaits_name_server_ = false;  // for some address of the last look_for_group()
};

}  // namespace lockstep::ctl
