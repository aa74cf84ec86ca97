// raft::core: membership changes (dissertation, chapter 4), the group's identity, and witnesses.
#pragma once

#include "lockstep/base/detail/sort_compactly.hpp"
#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <cassert>

namespace lockstep::raft {

// --- the leader

template <core_log Log>
const effects& core<Log>::change_members(const change_list& changes, error_code& ec, change_error& reason) {
  begin(now_);
  if (!may_change_members(ec, reason)) return done();
  change_result changed = apply(members(), changes);
  reason = changed.error;
  if (changed && changed.config.witnesses.contains(options_.id))
    ec = errc::wrong_node;
  else if (changed)
    append_configuration(std::move(changed.config));
  return done();
}

template <core_log Log>
const effects& core<Log>::leave_joint(error_code& ec, change_error& reason) {
  begin(now_);
  if (!may_change_members(ec, reason)) return done();
  change_result changed = raft::leave_joint(members());
  reason = changed.error;
  if (changed) append_configuration(std::move(changed.config));
  return done();
}

template <core_log Log>
bool core<Log>::may_change_members(error_code& ec, change_error& why) {
  ec.clear();
  why = change_error::none;
  if (!as_leader())
    ec = errc::not_leader;
  else if (must_delay_change())
    ec = errc::change_pending;
  return !ec;
}

template <core_log Log>
bool core<Log>::must_delay_change() const {
  const leading& lead = *as_leader();
  if (lead.transfer_to != 0) return true;
  if (members_index() > commit_) return true;  // dissertation, 4.1
  // An earlier leader's change may still take effect until a record of this term is committed (Ongaro, "Bug in
  // single-server membership changes", raft-dev, 2015).
  return commit_ < lead.first_index;
}

template <core_log Log>
void core<Log>::append_configuration(configuration config) {
  config_bytes_.clear();
  encode_configuration(config_bytes_, config);
  append_as_leader(config_record, config_bytes_.view());
  configurations_.push_back({last_index_, std::move(config)});
  update_peers();
}

template <core_log Log>
void core<Log>::update_peers() {
  leading& lead = *as_leader();
  std::vector<peer> before = std::exchange(lead.peers, {});
  members().for_each_member([&](node_id id) {
    if (id == options_.id) return;
    const auto known = std::find_if(before.begin(), before.end(), [id](const peer& each) { return each.id == id; });
    if (known != before.end()) {
      lead.peers.push_back(std::move(*known));
    } else {
      lead.peers.push_back({id, progress(last_index_ + 1, options_.in_flight), now_, 0, 0});
    }
    lead.peers.back().progress.learner = !members().voters.contains(id);
  });
  lockstep::detail::sort_compactly(lead.peers, [](const peer& a, const peer& b) { return a.id < b.id; });
  if (lead.transfer_to != 0 && !find_peer(lead.transfer_to)) lead.transfer_to = 0;
}

template <core_log Log>
void core<Log>::finish_committed_change() {
  if (members().auto_leave) {
    append_configuration(raft::leave_joint(members()).config);
  } else if (!members().voters.contains(options_.id)) {
    hand_over();
    become_follower(hard_.term, 0, "it is no longer a voter");  // dissertation, 4.2.2
  }
}

// --- followers

template <core_log Log>
const effects& core<Log>::adopt(index_t index, configuration config) {
  begin(now_);
  assert(index > members_index() && index <= last_index_);
  configurations_.push_back({index, std::move(config)});
  return done();
}

template <core_log Log>
void core<Log>::adopt_group(index_t index, group_id id) {
  assert(index <= position(log_.last()).index);
  if (group_.id == 0) group_ = {index, id};
}

// --- witnesses

// A node may still have to lead until it has the configuration that makes it a witness, and that one is committed.
template <core_log Log>
bool core<Log>::needs_payloads(const peer& witness) const {
  const placed_configuration& in_force = configurations_.front();
  return !in_force.config.witnesses.contains(witness.id) || witness.progress.match() < in_force.index;
}

// The last index that a witness may receive. A witness never campaigns and never votes for a shorter log, so it must
// not get ahead of the voters that can lead. That applies to each half of the latest configuration, and of the previous
// one while the latest is uncommitted. Removed members are skipped, because the leader no longer tracks them.
template <core_log Log>
index_t core<Log>::durable_at_full_voters() {
  index_t least = last_index_;
  const std::size_t count = configurations_.size();
  for (std::size_t i = count - std::min<std::size_t>(count, 2); i != count; ++i) {
    const configuration& each = configurations_[i].config;
    for (const majority* const half : {&each.voters.incoming, &each.voters.outgoing}) {
      std::optional<index_t> most;
      for (const node_id id : *half) {
        const peer* const other = find_peer(id);
        if (each.witnesses.contains(id) || (!other && id != options_.id)) continue;
        most = std::max(most.value_or(0), other ? other->progress.match() : durable_);
      }
      least = std::min(least, most.value_or(least));
    }
  }
  return least;
}

}  // namespace lockstep::raft
