// group_check: keeps a client's connections within one group. Another group may have the same name and addresses.
//
// The given addresses decide which group is meant. An address that a member has named must have that group's id.
// Once a group from restore_group() or recover_group() has served the client, it does not return to an earlier group
// that it has met. While it tries the given addresses in search of a leader, it keeps to the group of that leader.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/service/detail/known_members.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/group_id.hpp"

#include <algorithm>
#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

namespace lockstep::replicated::detail {

template <environment Env>
class group_check {
 public:
  using connection = std::shared_ptr<basic_rpc_peer<Env>>;

  group_check(Env& env, std::vector<address> given) : env_(env), given_(std::move(given)) {}

  /// 0 until a member has named it.
  [[nodiscard]] group_id group() const noexcept { return group_; }
  [[nodiscard]] bool has_passed(const connection& peer) const noexcept { return peer && passed_.lock() == peer; }

  /// Asks `peer`, the open connection of `rpc`, for its group. Leaves a member of another one.
  /// @return errc::closed, with the reason, if no request may be sent on it.
  awaitable<rpc_status> check(basic_rpc_client<Env>& rpc, connection peer, duration limit) {
    const address at = rpc.where();
    byte_buffer result;
    const rpc_status status = co_await peer->call(member_view_method, {}, result, limit);
    const bool has_answered =
        status.ok() || status.code() == errc::unknown_method || status.code() == errc::remote_failure;
    if (!has_answered) co_return rpc_status(errc::closed, 0, at.to_string() + ": " + status.message());
    const std::optional<member_view> seen = read_value<member_view>(result.view());  // older releases have none
    if (seen && !accept(rpc, at, *seen)) co_return rpc_status(errc::closed, 0, refusal_of(at));
    if (!seen || seen->group != 0) passed_ = peer;
    co_return rpc_status();
  }

  /// Call it when a majority has confirmed an answer in this term.
  void note_service(epoch_t term) {
    for (const auto& [id, its_term] : met_) {
      if (id != group_ && first_term_of_successor(its_term) <= term) superseded_.insert(id);
    }
  }
  /// Likewise, for the member that was checked last.
  void note_service() { note_service(met_[group_]); }

  [[nodiscard]] bool is_foreign(const address& at) const {
    return env_.now() < foreign_until_ && std::find(foreign_.begin(), foreign_.end(), at) != foreign_.end();
  }

  /// Gives `rpc` the addresses that are worth trying. A node without a leader may have been removed long ago, so its
  /// view only adds to them.
  void learn(basic_rpc_client<Env>& rpc, const group_view& view) {
    known_ = known_members(view.members.contains(view.leader) ? given_ : known_, view);
    std::erase_if(known_, [this](const address& each) { return is_foreign(each) && !is_given(each); });
    view_ = view;
    if (!known_.empty()) pass_on(rpc);
    if (is_at_leader(rpc)) servers_of(rpc).end_search();
  }
  /// Takes the group and the addresses of another connection that was given the same ones.
  void inherit(basic_rpc_client<Env>& rpc, const group_check& other) {
    group_ = other.group_;
    met_ = other.met_;
    superseded_ = other.superseded_;
    known_ = other.known_;
    view_ = other.view_;
    pass_on(rpc);
  }
  [[nodiscard]] const std::vector<address>& known() const noexcept { return known_; }

  /// Whether the view that was learned last names a leader.
  [[nodiscard]] bool knows_leader() const { return view_.members.contains(view_.leader); }
  [[nodiscard]] bool is_at_leader(basic_rpc_client<Env>& rpc) const {
    return servers_of(rpc).reaches(rpc.where(), view_.leader);
  }
  /// Moves `rpc` to the next address that may reach that leader. @pre knows_leader()
  void follow_leader(basic_rpc_client<Env>& rpc) {
    if (is_at_leader(rpc)) return;
    const std::optional<address> way = servers_of(rpc).next_way_to(view_.leader, rpc.where());
    if (!way) return rpc.go_on();
    if (way != address::parse(view_.members.at(view_.leader))) settled_until_ = env_.now() + avoided_for;
    rpc.prefer(*way);
  }
  /// Adds to the text of a failure which address was refused a moment ago, and whether only followers were reached.
  [[nodiscard]] std::string explain(basic_rpc_client<Env>& rpc, std::string text) const {
    if (!foreign_.empty() && is_foreign(foreign_.back())) {
      const std::string refusal = refusal_of(foreign_.back());
      if (text.find(refusal) == std::string::npos) text += (text.empty() ? "" : "; ") + refusal;
    }
    const lockstep::detail::server_list& servers = servers_of(rpc);
    if (!knows_leader() || servers.reaches(view_.leader)) return text;
    const auto is_reached = [&servers](const auto& member) { return servers.reaches(member.first); };
    if (std::none_of(view_.members.begin(), view_.members.end(), is_reached)) return text;
    return text + (text.empty() ? "" : "; ") + unreached_leader_text(view_);
  }

 private:
  static constexpr duration avoided_for = std::chrono::seconds(5);  // the node there may yet be replaced by a member

  [[nodiscard]] bool is_given(const address& at) const { return std::count(given_.begin(), given_.end(), at) != 0; }
  [[nodiscard]] std::string refusal_of(const address& at) const {
    return lockstep::detail::foreign_group_text(at, group_ != 0);
  }

  void pass_on(basic_rpc_client<Env>& rpc) const {
    rpc.set_servers(known_);
    advertise_members(servers_of(rpc), view_);
  }

  bool accept(basic_rpc_client<Env>& rpc, const address& at, const member_view& seen) {
    const group_id found = seen.group;
    if (found != 0) met_[found] = std::max(met_[found], seen.term);
    if (found == 0 || found == group_) return true;
    const bool may_change = is_given(at) && !superseded_.contains(found) && env_.now() >= settled_until_;
    if (group_ == 0 ? servers_of(rpc).may_name_group(at) : may_change) {
      if (std::exchange(group_, found) != 0) rpc.set_servers(known_ = given_);
      view_ = {};
      foreign_.clear();
      return true;
    }
    if (env_.now() >= foreign_until_) {
      foreign_.clear();
      foreign_until_ = env_.now() + avoided_for;
    }
    if (!is_foreign(at)) foreign_.push_back(at);
    servers_of(rpc).disown(at);
    if (rpc.where() == at) rpc.go_on();
    return false;
  }

  Env& env_;
  std::vector<address> given_;
  std::vector<address> known_ = given_;
  group_view view_;
  group_id group_ = 0;
  time_point settled_until_{};       // not even a given address changes the group before
  std::map<group_id, epoch_t> met_;  // with the highest term seen
  std::set<group_id> superseded_;
  std::weak_ptr<basic_rpc_peer<Env>> passed_;
  std::vector<address> foreign_;
  time_point foreign_until_{};
};

}  // namespace lockstep::replicated::detail
