// leader_intake: a leader's admission queue. A command is under way until it is applied, even if its caller has
// left: its record still takes the links, the disks and the state machine.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/flow/admission_queue.hpp"

#include <list>
#include <utility>

namespace lockstep::detail {

template <environment Env>
class leader_intake {
 public:
  class pass : public admission_queue<Env>::pass {
   public:
    pass(leader_intake& in, work_load own, time_point deadline) noexcept
        : admission_queue<Env>::pass(in.queue_, own, deadline), intake_(in) {}
    pass(const pass&) = delete;
    ~pass() {
      if (!this->is_admitted() || !intake_.leads_ || intake_.applied_ >= intake_.last_) return;
      intake_.abandoned_.emplace_back(intake_.last_, this->release());
    }

   private:
    leader_intake& intake_;
  };

  explicit leader_intake(Env& env) : queue_(env) { queue_.set_bypassed(true); }

  /// @return whether the node has just ceased to lead.
  bool set_leading(bool leads) {
    if (std::exchange(leads_, leads) == leads) return false;
    queue_.set_bypassed(!leads);
    for (; !abandoned_.empty(); abandoned_.pop_front()) queue_.leave(abandoned_.front().second);
    return !leads;
  }
  [[nodiscard]] typename admission_queue<Env>::pause pause() { return typename admission_queue<Env>::pause(queue_); }
  void on_appended(index_t last) noexcept { last_ = last; }
  void on_applied(index_t index) {
    applied_ = index;
    for (; !abandoned_.empty() && abandoned_.front().first <= index; abandoned_.pop_front()) {
      queue_.finish(abandoned_.front().second);
    }
  }

 private:
  bool leads_ = false;
  index_t last_ = 0;
  index_t applied_ = 0;
  std::list<std::pair<index_t, admission_window::ticket>> abandoned_;  // each has ended when that record is applied
  admission_queue<Env> queue_;
};

}  // namespace lockstep::detail
