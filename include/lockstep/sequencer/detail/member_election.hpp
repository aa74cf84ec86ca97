// When a sequencer member begins to elect, how its node follows the results, and when a leader steps down. See
// sequencer/member.hpp.
#pragma once

#include "lockstep/sequencer/member.hpp"

namespace lockstep::sequencer {

template <environment Env>
std::vector<node_id> basic_member<Env>::find_missing() const {
  std::vector<node_id> missing;
  for (const auto& [id, where] : options_.members) {
    const bool is_there = id == options_.id || (membership_ ? membership_->core().find(id) != nullptr
                                                            : nodes_.connected(id) && data_->connected(id));
    if (!is_there) missing.push_back(id);
  }
  return missing;
}

template <environment Env>
bool basic_member<Env>::is_gathered() const {
  if (membership_ && membership_->state() != membership::state::joined) return false;
  return missing_.empty() || hears_leader_ || (membership_ && membership_->core().leader() != 0);
}

template <environment Env>
duration basic_member<Env>::find_patience() const {
  const bool has_begun = ordering_->status().last != 0 || elector_->epoch() != 0;
  return options_.patience.value_or((has_begun && options_.quorum_acks ? 2 : 10) * options_.leader_timeout);
}

template <environment Env>
awaitable<void> basic_member<Env>::elect() {
  const time_point until = saturating_add(env_.now(), find_patience());
  while (!gate_.is_closed()) {
    const std::vector<node_id> before = std::exchange(missing_, find_missing());
    if (is_gathered()) break;
    const duration left = std::max<duration>(until - env_.now(), duration(0));
    if (left == duration(0) && !would_found_second_group() && !(options_.must_wait && options_.must_wait())) break;
    if (options_.on_missing && missing_ != before && !missing_.empty()) options_.on_missing(missing_, left);
    // Polls, because must_wait() and hears_leader_ change without a notification.
    const time_point next = saturating_add(env_.now(), options_.heartbeat_interval);
    const error_code ended = co_await gathering_.wait(left == duration(0) ? next : std::min(until, next));
    if (is_cancelled(ended)) throw system_error(ended, "sequencer member");
  }
  missing_.clear();
  if (gate_.is_closed()) co_return;
  // A lone node has no cluster to join. Without the majority gate it leads anyway.
  const bool is_alone = membership_ && membership_->state() == membership::state::joining;
  if (!options_.majority_gate && is_alone) elector_->set_members(all_members());
  co_await elector_->run();
}

template <environment Env>
awaitable<void> basic_member<Env>::follow_election() {
  for (election::leadership known;;) {
    const error_code closed = co_await elector_->changed(known);
    if (closed) co_return;
    show_conflict();
    to_.elected(known);
    error_code refused;
    if (known.role == election::role::leader) {
      if (state_) co_await state_->prepare_to_lead();
      refused = ordering_->lead(known.epoch);
    } else {
      refused = ordering_->follow(known.leader, known.epoch);
    }
    submitter_.wake();
    if (refused && !gate_.is_closed()) to_.refused_leader(known.leader, known.epoch, refused);
  }
}

// The elector knows nothing of the log, and would keep a leader that orders nothing.
template <environment Env>
awaitable<void> basic_member<Env>::watch_leadership() {
  for (time_point agreed_at = env_.now(); !gate_.is_closed();) {
    if (is_disk_full_ || ordering_->lacks_space_in()) co_await mind_full_disk();
    if (certificate_trouble(env_).empty()) {
      keeps_lead_until_ = {};
      kept_epoch_ = 0;
    } else if (elector_->leads()) {
      co_await mind_certificate();
    }
    if (disk_holds_up_group()) {
      warn("the disk of this node does not finish a write, so it steps down as leader. Check the disk");
      elector_->suspend();
      while (!gate_.is_closed() && ordering_->disk_wait() >= lockstep::detail::disk_patience) co_await rest();
      elector_->resume();
    }
    if (!contradicts_election()) agreed_at = env_.now();
    if (env_.now() - agreed_at >= 2 * options_.leader_timeout) {
      elector_->end_epoch(std::max(elector_->epoch(), ordering_->core().epoch()));
      agreed_at = env_.now();
    }
    co_await rest();
  }
}

// Another member may have space, so a leader makes way. It does so once: if all disks are full, elections do not help.
// But a takeover that has no space for the order would never end.
template <environment Env>
awaitable<void> basic_member<Env>::mind_full_disk() {
  const bool was_full = std::exchange(is_disk_full_, ordering_->lacks_space_in().has_value());
  if (!was_full) warn("the disk of this node is full, so it stores no more messages. Free some space");
  has_made_way_ = has_made_way_ && was_full;
  if (!is_disk_full_ || !has_successor() || !elector_->leads()) co_return;
  const bool cannot_adopt =
      ordering_->core().role() != role::leader && ordering_->lacks_space_in() == elector_->epoch();
  if (std::exchange(has_made_way_, true) && !cannot_adopt) co_return;
  co_await make_way();
}

// The members' open connections outlast the certificate, so they would keep a leader to which no client can connect.
// If the lead comes back at once, the others are no better, and more elections would not help.
template <environment Env>
awaitable<void> basic_member<Env>::mind_certificate() {
  if (env_.now() < keeps_lead_until_) kept_epoch_ = elector_->epoch();
  const std::size_t needed = guarantees_.needs_majority() ? all_members().quorum() : 1;
  if (elector_->epoch() == kept_epoch_ || options_.members.size() - 1 - find_missing().size() < needed) co_return;
  warn(certificate_trouble(env_) + ", so it steps down as leader");
  co_await make_way();
  keeps_lead_until_ = env_.now() + 10 * options_.leader_timeout;
}

template <environment Env>
bool basic_member<Env>::has_successor() const {
  return options_.members.size() >= (guarantees_.needs_majority() ? 3U : 2U);
}

// Stays out of the election until another member leads, or none has for long.
template <environment Env>
awaitable<void> basic_member<Env>::make_way() {
  const epoch_t led = elector_->epoch();
  const time_point until = env_.now() + 5 * options_.leader_timeout;
  elector_->suspend();
  while (!gate_.is_closed() && ordering_->core().epoch() <= led && env_.now() < until) co_await rest();
  elector_->resume();
}

// The limits are Raft's. The short one needs a majority of faster disks: an election does not help if all are slow.
template <environment Env>
bool basic_member<Env>::disk_holds_up_group() const {
  if (!guarantees_.needs_majority()) return false;
  const duration waited = ordering_->disk_wait();
  if (waited < lockstep::detail::disk_patience || !elector_->leads() || options_.members.size() < 3) return false;
  const node_status now = ordering_->status();
  std::size_t ahead = 0;
  for (const auto& [id, acked] : now.acked) ahead += acked > now.durable ? 1U : 0U;
  return ahead >= all_members().quorum() || waited >= 5 * lockstep::detail::disk_patience;
}

// Members that have lost their files may elect a leader for an epoch that was used before, or for an earlier one.
template <environment Env>
bool basic_member<Env>::contradicts_election() const {
  if (elector_->leader() == 0 || !ordering_->settled()) return false;
  const auto& core = ordering_->core();
  // The election itself then decides between two leaders of one epoch.
  if (!guarantees_.needs_majority()) return core.epoch() > elector_->epoch();
  const node_id leader = core.role() == role::taking_over ? options_.id : core.leader();
  return core.epoch() >= elector_->epoch() && leader != elector_->leader();
}

// Waits for at most a heartbeat interval.
template <environment Env>
awaitable<void> basic_member<Env>::rest() {
  if (gate_.is_closed()) co_return;
  const error_code ended = co_await gathering_.wait(saturating_add(env_.now(), options_.heartbeat_interval));
  if (is_cancelled(ended)) throw system_error(ended, "sequencer member");
}

}  // namespace lockstep::sequencer
