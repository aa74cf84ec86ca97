// raft::core: elections and changes of role (paper, 5.2; pre-vote: dissertation, 9.6).
#pragma once

#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <cassert>

namespace lockstep::raft {

// --- a node campaigns

template <core_log Log>
void core<Log>::reset_election_deadline() {
  const auto timeout = static_cast<std::uint64_t>(options_.election_timeout.count());
  const std::uint64_t jitter = splitmix64(random_state_) % (timeout / 2);
  election_deadline_ = now_ + instant(static_cast<std::int64_t>(timeout + jitter)) + delay_by_priority();
}

template <core_log Log>
instant core<Log>::delay_by_priority() const {
  return options_.election_timeout / 100 * (100 - std::min<int>(options_.priority, 100));
}

// The voters notice at nearly the same time that their leader is gone. They campaign in the order of their ids, so that
// they do not split the vote.
template <core_log Log>
void core<Log>::hurry() {
  int place = 1;
  members().voters.for_each([&](node_id voter) { place += voter < options_.id ? 1 : 0; });
  const instant turn = std::max<instant>(options_.heartbeat_interval / 10, std::chrono::milliseconds(1));
  election_deadline_ = now_ + turn * place + delay_by_priority();
}

// A removed node must stay electable until its removal is committed: it may be the only node that has that record
// (dissertation, 4.2.2). A node that is a witness in any of these configurations may already lack payloads.
template <core_log Log>
bool core<Log>::may_campaign() const {
  const auto any = [this](auto&& holds) { return std::any_of(configurations_.begin(), configurations_.end(), holds); };
  const bool is_voter = any([&](const auto& each) { return each.config.voters.contains(options_.id); });
  const bool is_witness = any([&](const auto& each) { return each.config.witnesses.contains(options_.id); });
  if (!is_voter) return false;
  if (is_witness) return false;
  if (is_refilling()) return false;
  return options_.priority != 0 && hard_.term < max_epoch;
}

template <core_log Log>
void core<Log>::campaign(campaign_kind kind, node_id requested_by) {
  assert(may_campaign());
  refuse_reads();
  const bool pre = kind == campaign_kind::pre_vote;
  const bool transferred = kind == campaign_kind::transfer;
  last_change_ =
      "term " + std::to_string(hard_.term + 1) + ": " +
      (transferred ? "node " + std::to_string(requested_by) + " asked it to lead" : "it did not hear from a leader");
  if (!pre) enter_term({hard_.term + 1, options_.id});
  state_ = campaigning{pre, {{options_.id, true}}};  // its own vote counts only if it is a voter
  reset_election_deadline();
  if (now_ < hurries_until_) hurry();  // a voter that has not noticed yet rejects this pre-vote
  members().voters.for_each([&](node_id voter) {
    if (voter == options_.id) return;
    message& request = send(voter, message_type::vote_request);
    request.term = pre ? hard_.term + 1 : hard_.term;
    request.at = {last_term_, last_index_, 0};
    request.pre = pre;
    request.transfer = transferred;
  });
  count_votes();
}

// --- a voter decides

template <core_log Log>
void core<Log>::on_vote_request(const message& in) {
  if (hears_leader() && !in.transfer) return reject_vote(in);  // dissertation, 4.2.3
  if (!can_still_vote_for(in)) return reject_vote(in);         // paper, 5.2
  if (!is_up_to_date(in.at)) return reject_vote(in);           // paper, 5.4.1
  if (is_refilling()) return reject_vote(in);                  // it may have lost records that it acknowledged
  grant_vote(in);
}

template <core_log Log>
bool core<Log>::can_still_vote_for(const message& request) const {
  if (request.pre) return request.term > hard_.term;
  return hard_.vote == request.from || (hard_.vote == 0 && leader() == 0);
}

// Whether a log that ends at `last` has every local record that may be committed.
template <core_log Log>
bool core<Log>::is_up_to_date(const position& last) const {
  return std::pair(last.epoch, last.index) >= std::pair(last_term_, last_index_);
}

template <core_log Log>
void core<Log>::grant_vote(const message& request) {
  message& response = reply(request, message_type::vote_response);
  response.pre = request.pre;
  response.granted = true;
  if (request.pre) {
    response.term = request.term;
    // If two such pre-votes cross, both succeed. One node must give way.
    if (now_ < hurries_until_ && request.from < options_.id) state_ = following{};
  } else {
    hard_.vote = request.from;
    reset_election_deadline();
  }
}

template <core_log Log>
void core<Log>::reject_vote(const message& request) {
  reply(request, message_type::vote_response).pre = request.pre;
}

template <core_log Log>
bool core<Log>::hears_leader() const {
  return as_leader() || is_quiet() || (heard_leader_ && now_ - *heard_leader_ < silence_limit());
}

// --- the candidate counts

template <core_log Log>
void core<Log>::on_vote_response(const message& in) {
  campaigning* const candidate = std::get_if<campaigning>(&state_);
  if (!candidate) return;
  // Its removal may have been committed since the pre-vote began.
  if (candidate->pre && !may_campaign()) return become_follower(hard_.term, 0, "it is no longer a voter");
  const bool is_asked_for = candidate->pre == in.pre && (!in.pre || !in.granted || in.term == hard_.term + 1);
  if (!is_asked_for) return;
  const auto already = std::find_if(candidate->votes.begin(), candidate->votes.end(),
                                    [&](const auto& each) { return each.first == in.from; });
  if (already != candidate->votes.end()) return;
  candidate->votes.emplace_back(in.from, in.granted);
  count_votes();
}

template <core_log Log>
void core<Log>::count_votes() {
  const campaigning& candidate = std::get<campaigning>(state_);
  const auto voted = [&](node_id id) -> std::optional<bool> {
    for (const auto& [voter, granted] : candidate.votes) {
      if (voter == id) return granted;
    }
    return std::nullopt;
  };
  switch (members().voters.vote(voted)) {
    case vote_result::pending: return;
    case vote_result::lost: return become_follower(hard_.term, 0, "it lost the election");
    case vote_result::won: return candidate.pre ? campaign(campaign_kind::election) : become_leader();
  }
}

template <core_log Log>
void core<Log>::become_leader() {
  leading& lead = state_.template emplace<leading>();
  lead.first_index = last_index_ + 1;
  uncommitted_.clear();
  update_peers();
  if (group_.id == 0 && options_.new_group != 0) group_ = {last_index_ + 1, options_.new_group};
  group_bytes_ = encode_group(group_.id);
  append_as_leader(epoch_record, group_.id == 0 ? bytes_view() : bytes_view(group_bytes_));
  broadcast_heartbeat();
}

// --- stepping down

template <core_log Log>
void core<Log>::become_follower(term_t term, node_id new_leader, std::string why) {
  assert(term >= hard_.term);
  if (role() != raft::role::follower) last_change_ = "term " + std::to_string(term) + ": " + std::move(why);
  if (term > hard_.term) enter_term({term, 0});
  refuse_reads();
  uncommitted_.clear();
  state_ = following{new_leader};
  reset_election_deadline();
}

// A new term may have a new leader, so only the committed records are known to match.
template <core_log Log>
void core<Log>::enter_term(hard_state next) {
  hard_ = next;
  matched_ = commit_;
  acknowledged_ = 0;
  refusal_.clear();
  refill_target_.reset();
  hurries_until_ = {};
}

template <core_log Log>
void core<Log>::follow(node_id new_leader) {
  following& follower = std::get<following>(state_);
  if (follower.leader != new_leader) refuse_reads();
  follower = {new_leader};
}

// Check-quorum (dissertation, 6.2): whether a quorum has responded to this leader within the election timeout.
template <core_log Log>
bool core<Log>::hears_quorum() {
  const auto heard = [&](node_id id) -> std::optional<bool> {
    const peer* const other = find_peer(id);
    return !other || now_ - other->heard < silence_limit();
  };
  return members().voters.vote(heard) == vote_result::won;
}

template <core_log Log>
const effects& core<Log>::resign(std::string reason) {
  begin(now_);
  while (configurations_.size() > 1 && members_index() > last_index_) configurations_.pop_back();
  if (group_.index > last_index_) group_ = {};
  if (as_leader()) become_follower(hard_.term, 0, std::move(reason));
  return done();
}

template <core_log Log>
const effects& core<Log>::await_refill(instant now) {
  begin(now);
  must_refill_ = std::numeric_limits<index_t>::max();
  refill_target_.reset();
  if (role() != raft::role::follower) become_follower(hard_.term, 0, "it waits for a leader to fill it");
  return done();
}

}  // namespace lockstep::raft
