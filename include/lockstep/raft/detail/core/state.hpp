// raft::core: construction, accessors and invariants.
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <cassert>
#include <iterator>

namespace lockstep::raft {

template <core_log Log>
core<Log>::core(const core_options& options, Log& log, stored_state stored, instant now)
    : options_(options),
      log_(log),
      hard_(stored.hard),
      stored_hard_(stored.hard),
      durable_(position(log.acked()).index),
      commit_(stored.commit),
      matched_(stored.commit),
      known_commit_(stored.commit),
      must_refill_(options.must_refill),
      configurations_(std::move(stored.configurations)),
      group_(stored.group),
      now_(now),
      uncommitted_({std::numeric_limits<std::size_t>::max(), std::numeric_limits<std::uint64_t>::max()}),
      random_state_(options.seed) {
  if (configurations_.empty()) configurations_.emplace_back();
  refresh_log_end();
  // Before the restart this node may have backed a leader's lease, so it assumes that it did.
  if (options_.lease_drift > 0) heard_leader_ = now_;
  reset_election_deadline();
}

// --- accessors

template <core_log Log>
raft::role core<Log>::role() const noexcept {
  if (as_leader()) return role::leader;
  const campaigning* const candidate = std::get_if<campaigning>(&state_);
  if (!candidate) return role::follower;
  return candidate->pre ? role::pre_candidate : role::candidate;
}

template <core_log Log>
node_id core<Log>::leader() const noexcept {
  if (as_leader()) return options_.id;
  const following* const follower = std::get_if<following>(&state_);
  return follower ? follower->leader : 0;
}

template <core_log Log>
const configuration& core<Log>::members_at(index_t index) const {
  auto at = configurations_.rbegin();
  while (std::next(at) != configurations_.rend() && at->index > index) ++at;
  return at->config;
}

template <core_log Log>
instant core<Log>::deadline() const noexcept {
  if (is_quiet()) return instant::max();
  const leading* const lead = as_leader();
  if (!lead) return election_deadline_ + (leader() == 0 ? instant() : allowed_delay_);
  return lead->pace == leading::pace_t::waking ? now_ : lead->heartbeat_due;
}

template <core_log Log>
core_status core<Log>::status() const {
  core_status result;
  result.id = options_.id;
  result.role = role();
  result.leader = leader();
  result.term = hard_.term;
  result.commit = commit_;
  result.applicable = applicable();
  result.last = position(log_.last()).index;
  result.quiet = is_quiet();
  result.members = members();
  result.members_index = members_index();
  result.quorum = members().voters.incoming.quorum();
  result.last_change = last_change_;
  const leading* const lead = as_leader();
  if (!lead) return result;
  for (const peer& each : lead->peers) {
    const bool heard = now_ - each.heard < options_.election_timeout;
    const progress& known = each.progress;
    result.peers.push_back({each.id, members().voters.contains(each.id), heard, known.state(), known.match(),
                            known.next(), result.last - std::min(result.last, known.match())});
  }
  return result;
}

template <core_log Log>
const progress* core<Log>::progress_of(node_id id) const {
  const peer* const found = const_cast<core*>(this)->find_peer(id);
  return found ? &found->progress : nullptr;
}

template <core_log Log>
auto core<Log>::find_peer(node_id id) -> peer* {
  leading* const lead = as_leader();
  if (!lead) return nullptr;
  const auto at = std::lower_bound(lead->peers.begin(), lead->peers.end(), id,
                                   [](const peer& each, node_id wanted) { return each.id < wanted; });
  return at != lead->peers.end() && at->id == id ? &*at : nullptr;
}

template <core_log Log>
void core<Log>::refresh_log_end() {
  const position last = log_.last();
  last_index_ = last.index;
  last_term_ = last.epoch;
}

// `index` must be in [base, last].
template <core_log Log>
term_t core<Log>::term_at(index_t index) {
  if (index == last_index_) return last_term_;
  const std::optional<position> found = log_.position_at(index);
  assert(found);
  return found->epoch;
}

// --- invariants

template <core_log Log>
std::string core<Log>::broken_rule() const {
  const position last = log_.last();
  if (commit_ > last.index) return "the commit index exceeds the log";
  if (durable_ > last.index) return "the durable index exceeds the log";
  if (last.epoch > hard_.term) return "the log has a record of a later term than this node";
  if (const auto broken = broken_invariant(members())) return std::string(*broken);
  for (std::size_t i = 1; i < configurations_.size(); ++i) {
    if (configurations_[i].index <= configurations_[i - 1].index) return "configurations are out of order";
    if (configurations_[i].index <= commit_) return "a superseded configuration is kept";
  }
  if (members_index() > last.index) return "the latest configuration is not in the log";
  const leading* const lead = as_leader();
  if (!lead) {
    return uncommitted_.bytes() == 0 && uncommitted_.messages() == 0 ? "" : "a follower counts uncommitted proposals";
  }
  if (last.epoch != hard_.term || last.index < lead->first_index) return "a leader has no record of its term";
  if (members().witnesses.contains(options_.id)) return "a witness leads";
  const bool is_settled = members_index() <= commit_ && commit_ >= lead->first_index;
  if (is_settled && !members().voters.contains(options_.id)) return "the leader is not a voter";
  if (uncommitted_.messages() != last.index - std::max(commit_, lead->first_index - 1)) {
    return "the number of uncommitted records is wrong";
  }
  for (const peer& each : lead->peers) {
    if (each.progress.match() > last.index) return "a follower has acknowledged more than its leader has";
    if (each.progress.next() <= each.progress.match()) return "a follower's next index is not after its match index";
  }
  return {};
}

}  // namespace lockstep::raft
