// membership::core: how the leader issues the member list, and how the other nodes choose between lists.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/membership/core.hpp"

namespace lockstep::membership {

// --- issuing a list

LOCKSTEP_SEQUENCER_DECL void core::put(const member& other) {
  const auto at = std::lower_bound(members_.begin(), members_.end(), other.id,
                                   [](const member& each, node_id id) { return each.id < id; });
  if (at != members_.end() && at->id == other.id) {
    *at = other;
  } else {
    members_.insert(at, other);
  }
  effects_.members_changed = true;
}

LOCKSTEP_SEQUENCER_DECL void core::drop(node_id id) {
  std::erase_if(members_, [id](const member& each) { return each.id == id; });
  effects_.members_changed = true;
}

// A leader issues the changed list as its own.
LOCKSTEP_SEQUENCER_DECL void core::publish_change() {
  if (!leads()) return;
  ++version_;
  list_epoch_ = epoch_;
  list_leader_ = leader_;
  announce();
}

LOCKSTEP_SEQUENCER_DECL void core::announce() {
  announce_due_ = now_ + options_.announce_interval;
  for (const member& each : members_) {
    if (each.id != options_.self.id) send_list(each.where, message_type::members);
  }
  // An unreachable seed may have started another cluster.
  for (const address& seed : options_.seeds) {
    const bool is_member =
        std::any_of(members_.begin(), members_.end(), [&seed](const member& each) { return each.where == seed; });
    if (!is_member) send_list(seed, message_type::members);
  }
}

LOCKSTEP_SEQUENCER_DECL message& core::send_list(const address& to, message_type type) {
  message& made = send(to, type);
  made.leader = leader_;
  made.epoch = list_epoch_;
  made.version = version_;
  made.members = members_;
  return made;
}

// --- receiving a list

LOCKSTEP_SEQUENCER_DECL void core::on_members(const message& in) {
  // A partition may have produced two leaders that are not on each other's lists. Send the later list, so that the
  // earlier leader joins the later one.
  const bool is_earlier = std::pair(in.epoch, in.leader) < std::pair(list_epoch_, list_leader_);
  if (is_earlier) send_list(in.from.where, message_type::members).leader = list_leader_;
  if (in.epoch < epoch_ || in.leader == options_.self.id) return;
  adopt_list(in);
  const member* const self = find(options_.self.id);
  if (self && *self == options_.self) {
    if (std::holds_alternative<joined>(state_) && has_leaders_list()) state_ = joined{};
    return;
  }
  put(options_.self);
  if (!std::holds_alternative<joined>(state_)) return;
  // The list predates this node's join, or comes from another leader.
  const auto leader = find(in.leader);
  if (leader) leader_at_ = leader->where;
  backoff_.reset();
  state_ = joining{now_};
  ask_to_join();
}

// Whether the message's list should replace the local one.
LOCKSTEP_SEQUENCER_DECL bool core::is_newer(const message& in) const {
  if (in.epoch != list_epoch_) return in.epoch > list_epoch_;
  if (in.leader == list_leader_) return in.version > version_;
  // Without a majority gate an epoch may have two leaders.
  const auto names = [](const std::vector<member>& list, node_id id) {
    return std::any_of(list.begin(), list.end(), [id](const member& each) { return each.id == id; });
  };
  if (!names(members_, list_leader_)) return true;  // the local list's issuer has left
  if (!names(in.members, in.leader)) return false;
  // If the two leaders know each other, one will step down. Until then, prefer the one that this node follows.
  const bool will_meet = names(members_, in.leader) && names(in.members, list_leader_);
  const bool follows_one = epoch_ == in.epoch && (leader_ == in.leader || leader_ == list_leader_);
  return will_meet && follows_one ? in.leader == leader_ : in.leader > list_leader_;
}

// Lists from before the first leader are merged. After that, a newer list replaces the local one.
LOCKSTEP_SEQUENCER_DECL void core::adopt_list(const message& in) {
  if (in.epoch == 0 && list_epoch_ == 0) {
    for (const member& each : in.members) {
      if (!find(each.id) && admits(each)) put(each);
    }
    return;
  }
  if (!is_newer(in)) return;
  list_epoch_ = in.epoch;
  list_leader_ = in.leader;
  const std::uint64_t before = std::exchange(version_, in.version);
  // A list does not override the leader that the election has named for its epoch.
  if (in.epoch > epoch_ || (in.epoch == epoch_ && leader_ == 0)) {
    epoch_ = in.epoch;
    leader_ = in.leader;
  }
  std::vector<member> admitted = in.members;
  std::erase_if(admitted, [this](const member& each) { return !admits(each); });
  const std::vector<member> known = std::exchange(members_, std::move(admitted));
  effects_.members_changed = effects_.members_changed || members_ != known;
  if (!leads() || !find(options_.self.id)) return;
  // The list comes from another leader, which has not yet heard of this leader's members.
  for (const member& each : known) {
    if (!find(each.id)) put(each);
  }
  version_ = std::max(version_, before);
  publish_change();
}

}  // namespace lockstep::membership
