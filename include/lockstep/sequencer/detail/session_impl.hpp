// The function bodies of lockstep/sequencer/session.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/sequencer/session.hpp"

namespace lockstep::sequencer {

LOCKSTEP_SEQUENCER_DECL session::session(sender_id sender, std::uint64_t since_ns, session_options options)
    : options_(options), sender_(sender), since_ns_(since_ns) {}

LOCKSTEP_SEQUENCER_DECL std::uint64_t session::say(bytes_view payload) {
  messages_.push_back({std::vector<std::byte>(payload.begin(), payload.end()), instant::min(), std::nullopt, 0});
  return first_ + messages_.size() - 1;
}

LOCKSTEP_SEQUENCER_DECL std::optional<submission> session::next(instant now) {
  if (ended_) return std::nullopt;
  for (std::size_t i = attended(); i < std::min(messages_.size(), window_); ++i) {
    message_state& each = messages_[i];
    if (i == attended() && (each.index || due_of(each) == instant::max())) unattended_ = first_ + i + 1;
    if (each.index || due_of(each) > now) continue;
    const bool is_late = each.sent != 0 && each.due != instant::min();
    if (is_late) shrink_window(now);
    each.due = now + options_.resend_after;
    ++each.sent;
    each.is_under_way = true;
    submission result;
    result.sender = sender_;
    result.n = first_ + i;
    result.since_ns = since_ns_;
    result.payload = each.payload;
    return result;
  }
  return std::nullopt;
}

LOCKSTEP_SEQUENCER_DECL void session::unanswered(const submission& attempt, instant now) noexcept {
  if (attempt.sender != sender_ || attempt.n < first_ || attempt.n - first_ >= messages_.size()) return;
  message_state& about = messages_[attempt.n - first_];
  about.is_under_way = false;
  unattended_ = std::min(unattended_, attempt.n);
  if (about.sent == 1) about.due = std::min(about.due, now + options_.retry_after);
}

LOCKSTEP_SEQUENCER_DECL bool session::withdraw(std::uint64_t n) {
  if (!transport_reports_loss_ || n < first_ || n - first_ >= messages_.size()) return false;
  const auto at = messages_.begin() + static_cast<std::ptrdiff_t>(n - first_);
  if (std::any_of(at, messages_.end(), [](const message_state& each) { return each.sent != 0; })) return false;
  messages_.erase(at);
  return true;
}

LOCKSTEP_SEQUENCER_DECL void session::reconnected() noexcept {
  for (message_state& each : messages_) each.is_under_way = false;
  due_at(instant::min());
  doubted_.reset();
}

LOCKSTEP_SEQUENCER_DECL instant session::deadline() const noexcept {
  instant earliest = instant::max();
  const std::size_t end = ended_ ? 0 : std::min(messages_.size(), window_);
  for (std::size_t i = attended(); i < end; ++i) {
    if (!messages_[i].index) earliest = std::min(earliest, due_of(messages_[i]));
  }
  return earliest;
}

LOCKSTEP_SEQUENCER_DECL std::size_t session::pending() const noexcept {
  return static_cast<std::size_t>(
      std::count_if(messages_.begin(), messages_.end(), [](const message_state& each) { return !each.index; }));
}

LOCKSTEP_SEQUENCER_DECL void session::shrink_window(instant now) noexcept {
  if (shrunk_at_ && now - *shrunk_at_ < options_.resend_after) return;
  shrunk_at_ = now;
  window_ = slow_start_limit_ = std::max<std::size_t>(1, window_ / 2);
}

LOCKSTEP_SEQUENCER_DECL void session::grow_window() noexcept {
  if (window_ >= options_.most_in_flight) return;
  if (window_ >= slow_start_limit_ && ++answered_ < window_) return;
  answered_ = 0;
  ++window_;
}

LOCKSTEP_SEQUENCER_DECL instant session::retry_wait() const noexcept {
  if (refusals_ < 2) return options_.retry_after;
  const instant wait = std::min(options_.retry_after * (std::int64_t{1} << (refusals_ - 1)), options_.resend_after);
  return wait + wait / 64 * static_cast<std::int64_t>(sender_ % 64);
}

LOCKSTEP_SEQUENCER_DECL void session::due_at(instant when) noexcept {
  unattended_ = 0;
  for (message_state& each : messages_) {
    if (!each.index) each.due = when;
    if (!transport_reports_loss_) each.is_under_way = false;
  }
}

LOCKSTEP_SEQUENCER_DECL instant session::due_of(const message_state& which) const noexcept {
  if (!which.is_under_way) return which.due;
  return transport_reports_loss_ ? instant::max() : std::max(which.due, silent_at_);
}

LOCKSTEP_SEQUENCER_DECL std::optional<session::ordered> session::heard(const answer& reply, instant now) {
  if (reply.sender != sender_ || reply.n < first_ || reply.n - first_ >= messages_.size()) return std::nullopt;
  message_state& about = messages_[reply.n - first_];
  if (about.index || about.sent == 0) return std::nullopt;
  if (reply.status == submit_status::ordered || reply.status == submit_status::forgotten) {
    about.index = reply.index;
    if (reply.n == first_) silent_at_ = now + options_.resend_after;
    known_ = std::max(known_, reply.index);
    doubted_.reset();
    refusals_ = 0;
    refused_until_.reset();
    grow_window();
    while (!messages_.empty() && messages_.front().index) {
      messages_.pop_front();
      ++first_;
    }
    return ordered{reply.n, reply.index};
  }
  --about.sent;
  about.is_under_way = false;
  const bool affects_all = reply.status == submit_status::overloaded || reply.status == submit_status::not_leader;
  if (affects_all) shrink_window(now);
  // Messages that were sent together are refused together. That counts as one refusal.
  const bool is_new = !refused_until_ || now >= *refused_until_;
  if (!affects_all) refusals_ = 0;
  if (affects_all && is_new) refusals_ = std::min(refusals_ + 1, 16U);
  if (!affects_all || is_new) refused_until_ = now + retry_wait();
  due_at(*refused_until_);
  // All messages before first_ were answered as ordered. A sender is unknown until its first message is ordered, so a
  // later message that overtakes the first one is merely out of turn.
  const bool is_lost = reply.status == submit_status::out_of_turn && reply.n == first_;
  const bool is_forgotten = reply.status == submit_status::unknown_sender && (first_ != 1 || reply.n == 1);
  if (is_lost || is_forgotten) {
    // A node whose order reaches known_ is authoritative. A shorter order may come from a deposed leader or a late
    // answer, or it may be all that survived.
    if (!doubted_) doubted_ = now;
    ended_ = ended_ || reply.index >= known_ || now - *doubted_ >= options_.doubt;
  } else if (reply.status == submit_status::not_leader || reply.status == submit_status::overloaded) {
    doubted_.reset();
  }
  return std::nullopt;
}

LOCKSTEP_SEQUENCER_DECL std::vector<std::uint64_t> session::begin_again(sender_id sender, std::uint64_t since_ns) {
  std::vector<std::uint64_t> given_up;
  for (std::size_t i = 0; i != messages_.size(); ++i) {
    if (!messages_[i].index && messages_[i].sent != 0) given_up.push_back(first_ + i);
  }
  std::erase_if(messages_, [](const message_state& each) { return each.index || each.sent != 0; });
  sender_ = sender;
  since_ns_ = since_ns;
  first_ = 1;
  known_ = 0;
  doubted_.reset();
  ended_ = false;
  due_at(instant::min());
  return given_up;
}

}  // namespace lockstep::sequencer
