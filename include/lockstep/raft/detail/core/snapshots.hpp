// raft::core: snapshots for followers that need compacted records (paper, 7). The driver transfers the bytes.
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <cassert>

namespace lockstep::raft {

// --- the leader

template <core_log Log>
void core<Log>::snapshot_sent(node_id peer_id, index_t index) {
  if (peer* const target = find_peer(peer_id)) target->progress.become_snapshot(index);
}

template <core_log Log>
void core<Log>::snapshot_failed(node_id peer_id) {
  if (peer* const target = find_peer(peer_id)) target->progress.abort_snapshot();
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
bool core<Log>::needs_snapshot(const position& last) {
  refresh_log_end();
  if (last.index <= commit_) return false;
  return last.index > last_index_ || term_at(last.index) != last.epoch;
}

template <core_log Log>
const effects& core<Log>::installed(const position& last, configuration config, instant now, group_id group) {
  begin(now);
  if (group != 0)
    group_ = {last.index, group};
  else if (!group_is_certain())
    group_ = {};
  assert(last.index > commit_ && last.index >= matched_ && last.index == last_index_);
  // The campaign was based on the old log and configuration.
  if (std::holds_alternative<campaigning>(state_)) become_follower(hard_.term, 0, "it was given a snapshot");
  durable_ = commit_ = last.index;
  matched_ = std::max(matched_, commit_);
  known_commit_ = std::max(known_commit_, commit_);
  configurations_.clear();
  configurations_.push_back({last.index, std::move(config)});
  if (leader() != 0) acknowledge(leader());
  return done();
}

}  // namespace lockstep::raft
