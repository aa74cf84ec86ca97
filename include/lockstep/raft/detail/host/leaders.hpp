// host_leaders: spreads the leaders of a host's groups over the machines.
//
// The voters of a group take turns by its number, so the machines agree without a message. A leader looks at its group
// only after a member has come or gone. It therefore costs an idle group nothing, and a transfer by hand lasts until
// then.
#pragma once

#include "lockstep/raft/host_options.hpp"
#include "lockstep/raft/node.hpp"

#include <algorithm>
#include <functional>
#include <map>
#include <vector>

namespace lockstep::raft::detail {

/// Returns the voter that should lead, as its leader sees the group; 0: none has the full priority.
inline node_id preferred_leader(group_number number, const node_status& group, bool has_full_priority) {
  std::vector<node_id> voters, able;
  for (const node_id id : group.core.members.voters.incoming) {
    if (group.core.members.witnesses.contains(id)) continue;
    const auto is_able = [id](const member_status& it) { return it.id == id && it.connected && it.has_full_priority; };
    voters.push_back(id);
    if (id == group.core.id ? has_full_priority : std::any_of(group.members.begin(), group.members.end(), is_able))
      able.push_back(id);
  }
  if (able.empty()) return 0;
  const node_id first = voters[number % voters.size()];
  return std::count(able.begin(), able.end(), first) != 0 ? first : able[number / voters.size() % able.size()];
}

/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class host_leaders {
 public:
  /// @param find  returns the group's node, or null if it is not running.
  host_leaders(Env& env, const host_options& options, std::function<basic_node_base<Env>*(group_number)> find)
      : env_(env), options_(options), find_(std::move(find)), tasks_(env.get_executor()) {}

  void on_connection_changed(group_number number) {
    if (!options_.spreads_leaders || tasks_.cancelled()) return;
    unsettled_[number] = visit();
    if (!std::exchange(is_running_, true)) tasks_.spawn(run());
  }

  awaitable<void> close() {
    tasks_.cancel();
    return tasks_.join();
  }

 private:
  struct visit {
    bool is_fresh = true;  // the members may not have exchanged their reports yet
    int transfers = 0;
  };
  static constexpr int most_transfers = 3;
  static constexpr int transfers_at_once = 100;
  static constexpr index_t small_lag = 1024;

  awaitable<void> run() {
    typename Env::timer timer(env_);
    while (!unsettled_.empty()) {
      timer.expires_after(options_.group.core.election_timeout);
      const error_code cancelled = co_await timer.wait();
      if (cancelled) co_return;
      int transfers = 0;
      for (auto next = unsettled_.begin(); next != unsettled_.end();) {
        const group_number number = next->first;
        const std::optional<node_id> to = successor(number, next->second);
        if (!to) unsettled_.erase(next);
        if (to.value_or(0) != 0) {
          (void)co_await find_(number)->transfer(*to);
          timer.expires_after(options_.group.core.heartbeat_interval);
          if (++transfers % transfers_at_once == 0) (void)co_await timer.wait();
        }
        next = unsettled_.upper_bound(number);
      }
    }
    is_running_ = false;
  }

  // Empty: the group is settled. 0: look again later.
  std::optional<node_id> successor(group_number number, visit& so_far) const {
    const basic_node_base<Env>* const node = find_(number);
    if (!node || so_far.transfers == most_transfers) return std::nullopt;
    if (std::exchange(so_far.is_fresh, false) || !node->settled()) return 0;
    const node_id leader = node->core().leader();
    if (leader != options_.id) return node->connected(leader) ? std::nullopt : std::optional<node_id>(0);
    const node_status now = node->status();
    const node_id wanted = preferred_leader(number, now, options_.group.core.priority >= 100);
    const auto is_wanted = [wanted](const member_status& each) { return each.id == wanted; };
    const auto peer = std::find_if(now.members.begin(), now.members.end(), is_wanted);
    if (peer == now.members.end()) return std::nullopt;
    const bool keeps_up = peer->match >= now.core.commit || peer->lag <= small_lag;
    if (peer->state != progress::state_t::replicate || !keeps_up) return 0;
    ++so_far.transfers;
    return wanted;
  }

  Env& env_;
  const host_options& options_;
  const std::function<basic_node_base<Env>*(group_number)> find_;
  std::map<group_number, visit> unsettled_;
  bool is_running_ = false;
  task_group tasks_;
};

}  // namespace lockstep::raft::detail
