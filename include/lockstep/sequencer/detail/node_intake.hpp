// intake: an admission queue for messages. A message passes two of them:
//   - That of the node where it is submitted, which refuses overload. Once it has left, no refusal is certain.
//   - That of the leader, which refuses nothing. It gives all senders equal shares, and keeps the followers' queues
//   short.
#pragma once

#include "lockstep/flow/admission_queue.hpp"
#include "lockstep/sequencer/message.hpp"

#include <algorithm>
#include <deque>
#include <utility>

namespace lockstep::sequencer::detail {

template <environment Env>
class intake : public admission_queue<Env> {
 public:
  using pass = typename admission_queue<Env>::pass;

  explicit intake(Env& env) : admission_queue<Env>(env), env_(env) { this->set_bypassed(true); }

  /// The deadline for a pass. While other nodes submit too, a part of the limit is kept for their messages.
  [[nodiscard]] time_point plan(time_point now, duration limit) const {
    const time_point deadline = saturating_add(now, limit);
    return shared_for_ == 0 || deadline == time_point::max() ? deadline : deadline - limit / 4;
  }

  /// The admitted message has the number `index`.
  void finish_as(index_t index, admission_window::ticket done) {
    const index_t before = std::exchange(last_own_, index);
    shared_for_ = before != 0 && index > before + 1 ? 16 : std::max(shared_for_ - 1, 0);
    const instant waited = note_wait(done);
    // All of the first messages may have waited behind those of other members, which looks like a long link.
    const bool is_first_round = this->window().sure_time_alone(done.own) == instant();
    this->set_contended(shared_for_ != 0 && (waited != instant() || is_first_round));
    // A forwarded message waits twice on the leader's links, with its record and with its answer. If the leader
    // allowed itself as long a queue as the others do, their windows would close.
    if (leads_ && shared_for_ != 0) done.since -= waited / 2;
    this->finish(done);
  }
  /// On the leader: a message of `member` has got its number.
  /// @return how long the next one should wait. A window that enters at once shares one sync or frame, and ends at
  ///   once. The disk or link would then be idle for a round trip.
  [[nodiscard]] duration on_numbered(node_id member, const admission_window::ticket& admitted) {
    if (const node_id before = std::exchange(last_member_, member); before != 0 && before != member) shared_for_ = 16;
    const bool has_lasted = queue_.seen_at - queue_.since >= std::chrono::seconds(2);  // TCP's slow start passes
    if (!queue_.stands_at(admitted.since) || (!has_lasted && shared_for_ == 0)) return {};
    const std::uint64_t parts = std::max(queue_.load.calls, queue_.load.bytes / (admitted.own.bytes + 1));
    owed_ += queue_.took * 85 / 100 / static_cast<duration::rep>(parts);      // a little faster than they end
    return owed_ < queue_.took / 12 ? duration() : std::exchange(owed_, {});  // small messages still share frames
  }

  /// As pass::wait(), but a cancelled call is refused.
  static awaitable<void> wait_for_turn(pass& call, std::uint64_t client) {
    try {
      co_await call.wait(client);
    } catch (const system_error& error) {
      if (!is_cancelled(error.code())) throw;
    }
  }

  /// Keeps the work under way until this node has delivered message `index`.
  void finish_at(index_t index, const admission_window::ticket& ordered) {
    if (index <= delivered_) return finish_as(index, ordered);
    undelivered_.emplace_back(index, ordered);
  }
  void on_delivered(index_t last) {
    delivered_ = last;
    for (; !undelivered_.empty() && undelivered_.front().first <= last; undelivered_.pop_front()) {
      finish_as(undelivered_.front().first, undelivered_.front().second);
    }
  }
  /// The next leader's order may be shorter.
  void on_leader_change(bool leads) {
    leads_ = leads;
    queue_ = {};
    for (const auto& [index, ordered] : std::exchange(undelivered_, {})) this->leave(ordered);
  }

 private:
  // As the last message that has waited in it saw it.
  struct standing_queue {
    instant since{}, seen_at{}, took{};
    work_load load;

    [[nodiscard]] bool stands_at(instant now) const { return load.calls != 0 && now - seen_at <= 2 * took; }
  };

  // @return how long the message has waited behind others; 0 if that, or the round trip, is too short to matter.
  instant note_wait(const admission_window::ticket& done) {
    const instant base = this->window().time_alone({UINT64_MAX, UINT64_MAX});
    if (done.ahead.calls == 0 || base < std::chrono::milliseconds(20)) return {};
    const instant now = env_.now().time_since_epoch();
    const instant took = now - done.since;
    if (took - base < std::chrono::milliseconds(50)) return {};
    if (leads_ && 2 * (took - base) > base * static_cast<instant::rep>(done.ahead.calls)) return {};  // all is work
    const bool is_stall = took > 4 * base + std::chrono::milliseconds(400);  // which shows no rate
    if (!is_stall) queue_ = {queue_.stands_at(now) ? queue_.since : now, now, took, done.ahead + done.own};
    return took - base;
  }

  Env& env_;
  bool leads_ = false;
  standing_queue queue_;
  duration owed_{};
  node_id last_member_ = 0;
  index_t last_own_ = 0;
  int shared_for_ = 0;  // counts down with each message that directly follows one of the same member
  index_t delivered_ = 0;
  std::deque<std::pair<index_t, admission_window::ticket>> undelivered_;
};

}  // namespace lockstep::sequencer::detail
