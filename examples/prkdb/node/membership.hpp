// membership: the members of a node's cluster by name, and the leader's changes to them.
//
// Raft knows a member by the number at the end of its name. The founders' names come from the configuration. Before it
// adds a member, the leader writes all names into the state, which takes them to every node and into snapshots.
#pragma once

#include "prkdb/core/members.hpp"
#include "prkdb/node/node.hpp"

#include <lockstep/raft/node.hpp>
#include <lockstep/raft/operators.hpp>

namespace lockstep::prkdb {

using raft_node = raft::basic_node<env, state>;

inline constexpr const char* no_leader = "no leader with a quorum can be reached";

class membership {
 public:
  membership(node& of, raft_node& in) : node_(of), raft_(in) {}

  /// The number as a text, if the name is not known.
  std::string name_of(node_id number);
  /// Where clients find a member. Empty: not known.
  std::string address_for_clients(node_id number);
  [[nodiscard]] member_role own_role() const;
  [[nodiscard]] bool knows_leader() const { return raft_.core().leader() != 0; }
  [[nodiscard]] bool awaits_repair() const { return raft_.core().must_refill() != 0; }

  member_list known();
  /// @throws error: unavailable.
  awaitable<member_list> list(const members_request& asked);
  /// Completes when the change is committed. @throws error. Cancellation: the outcome is unknown.
  awaitable<void> change(const member_change& wanted);

  /// For lockstep-ctl. To look needs the right `read`, and all else `replicate`.
  void serve_operators(rpc_service& on);

  /// Whether an operator has just made this node give up the lead. True once.
  bool take_hand_over() { return node_.in.now() < std::exchange(hands_over_until_, time_point()); }

 private:
  struct stored_name {
    std::string name;
    bool was_added = false;  // so its address in replication_config::members no longer counts
  };

  [[nodiscard]] const replicated::configuration& group() const { return raft_.core().members(); }
  [[nodiscard]] const replica_node* configured(node_id number) const;
  std::optional<stored_name> stored(node_id number);
  awaitable<void> store(node_id number, const stored_name& entry);

  [[nodiscard]] std::string address_of(node_id number) const;
  bool is_called(node_id number, const std::string& name);
  std::string objection_to(const replicated::operator_request& asked);
  void require_member(const std::string& name);
  void require_free(const std::string& name, const std::string& address);
  awaitable<void> commit(const replicated::change& one, const std::string& name, duration limit);
  awaitable<bool> comes_to_apply(position at);
  void refuse_for(replicated::change_error why, const std::string& name) const;

  awaitable<void> add(const std::string& name, const std::string& address);
  awaitable<void> promote(const std::string& name, duration wait);
  awaitable<void> remove(const std::string& name);

  node& node_;
  raft_node& raft_;
  time_point hands_over_until_{};
};

}  // namespace lockstep::prkdb
