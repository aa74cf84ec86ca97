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

  explicit intake(Env& env) : admission_queue<Env>(env) { this->set_bypassed(true); }

  /// The deadline for a pass. While other nodes submit too, a part of the limit is kept for their messages.
  [[nodiscard]] time_point plan(time_point now, duration limit) const {
    const time_point deadline = saturating_add(now, limit);
    return shared_for_ == 0 || deadline == time_point::max() ? deadline : deadline - limit / 4;
  }

  /// The admitted message has the number `index`.
  void finish_as(index_t index, const admission_window::ticket& done) {
    const index_t before = std::exchange(last_own_, index);
    shared_for_ = before != 0 && index > before + 1 ? 16 : std::max(shared_for_ - 1, 0);
    this->finish(done);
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
  void on_leader_change() {
    for (const auto& [index, ordered] : std::exchange(undelivered_, {})) this->leave(ordered);
  }

 private:
  index_t last_own_ = 0;
  int shared_for_ = 0;  // counts down with each message that directly follows one of this queue
  index_t delivered_ = 0;
  std::deque<std::pair<index_t, admission_window::ticket>> undelivered_;
};

}  // namespace lockstep::sequencer::detail
