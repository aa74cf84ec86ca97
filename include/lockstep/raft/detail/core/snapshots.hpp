// raft::core: snapshots for followers that need compacted records (paper, 7). The driver transfers the bytes.
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <cassert>

namespace lockstep::raft {

// --- the leader

template <core_log Log>
void core<Log>::snapshot_sent(node_id to, index_t index) {
  if (peer* const target = find_peer(to)) target->progress.become_snapshot(index);
}

template <core_log Log>
void core<Log>::snapshot_failed(node_id to) {
  if (peer* const target = find_peer(to)) target->progress.abort_snapshot();
}

// --- the follower

template <core_log Log>
void core<Log>::on_snapshot_offer(const message& in) {
  if (!accept_leader(in) || !agrees_with_commit(in, in.at)) return;
  if (needs_snapshot(in.at)) {
    effects_.offer_accepted = true;
    return;
  }
  matched_ = std::max({matched_, commit_, in.at.index});
  known_commit_ = std::max(known_commit_, in.at.index);
  follow_commit();
  acknowledge(in.from);
}

template <core_log Log>
bool core<Log>::needs_snapshot(const position& at) {
  refresh_log_end();
  if (at.index <= commit_) return false;
  return at.index > last_index_ || term_at(at.index) != at.epoch;
}

template <core_log Log>
const effects& core<Log>::installed(const position& at, configuration config, instant now, group_id group) {
  begin(now);
  if (group != 0)
    group_ = {at.index, group};
  else if (!group_is_certain())
    group_ = {};
  assert(at.index > commit_ && at.index >= matched_ && at.index == last_index_);
  // The campaign was based on the old log and configuration.
  if (std::holds_alternative<campaigning>(state_)) become_follower(hard_.term, 0, "it was given a snapshot");
  durable_ = commit_ = at.index;
  matched_ = std::max(matched_, commit_);
  known_commit_ = std::max(known_commit_, commit_);
  configurations_.clear();
  configurations_.push_back({at.index, std::move(config)});
  if (leader() != 0) acknowledge(leader());
  return done();
}

}  // namespace lockstep::raft
