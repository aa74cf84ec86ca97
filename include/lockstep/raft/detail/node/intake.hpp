// node_intake: a Raft leader's admission queue. A command is under way until it is applied, even if its caller has
// left: its record still takes the links, the disks and the state machine.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/flow/admission_queue.hpp"

#include <list>
#include <utility>

namespace lockstep::raft::detail {

/// A member has admitted its calls already. Unlike a program, it can repeat them at another node, so they do not wait
/// long for a node that does not lead.
enum class called_by : std::uint8_t { program, member };

template <environment Env>
class node_intake {
 public:
  class pass : public admission_queue<Env>::pass {
   public:
    pass(node_intake& in, work_load own, time_point deadline) noexcept
        : admission_queue<Env>::pass(in.queue_, own, deadline), intake_(in) {}
    pass(const pass&) = delete;
    ~pass() {
      if (!this->is_admitted() || !intake_.leads_ || intake_.applied_ >= intake_.last_) return;
      intake_.abandoned_.emplace_back(intake_.last_, this->release());
    }

   private:
    node_intake& intake_;
  };

  explicit node_intake(Env& env) : queue_(env) { queue_.set_bypassed(true); }

  /// @return whether the node has just ceased to lead.
  bool set_leading(bool leads) {
    if (std::exchange(leads_, leads) == leads) return false;
    queue_.set_bypassed(!leads);
    for (; !abandoned_.empty(); abandoned_.pop_front()) queue_.leave(abandoned_.front().second);
    return !leads;
  }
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

}  // namespace lockstep::raft::detail
