// submissions: the submit() calls that wait for an answer, with one alarm for their deadlines.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/sequencer/detail/waiting_table.hpp"
#include "lockstep/sequencer/message.hpp"

namespace lockstep::sequencer::detail {

template <environment Env>
class submissions {
 public:
  /// A local variable of submit().
  struct waiter : waiting_place<waiter, time_point> {
    waiter(submissions& in, gate& callers, const submission& asked, time_point until)
        : owner(in), inside(callers), what(asked), woken(in.env_.get_executor()) {
      this->sender = what.sender;
      this->n = what.n;
      this->deadline = until;
      in.table_.add(*this);
      in.alarm_.at(until);
    }
    ~waiter() {
      if (!inside.owner_is_gone()) owner.table_.remove(*this);
    }
    void complete(const answer& with) {
      result.status = with.status;
      result.index = with.index;
      woken.notify_all();
    }

    submissions& owner;
    const gate::holder inside;
    const submission what;
    outcome result;
    bool was_resubmitted = false;
    wait_list woken;  // by the answer, the deadline or stop()
  };

  explicit submissions(Env& env) : env_(env), alarm_(env, [this](time_point now) { return expire(now); }) {}

  /// The other waiters follow by its `newer`.
  [[nodiscard]] waiter* oldest() const noexcept { return table_.oldest(); }

  /// @return whether a call waited for this answer.
  bool complete(const answer& of) {
    const bool is_ordered = of.status == submit_status::ordered || of.status == submit_status::forgotten;
    waiter* first = nullptr;  // a bucket lists newer waiters first
    for (waiter* each = table_.some_of(of.sender, of.n); each; each = each->next) {
      if (each->what.sender != of.sender || each->what.n != of.n || each->result.status) continue;
      first = each;
      if (is_ordered) each->complete(of);
    }
    // A refusal concerns one attempt. Another attempt with the same message may still succeed.
    if (first && !is_ordered && !first->was_resubmitted) first->complete(of);
    if (first) first->woken.notify_all();
    return first != nullptr;
  }

  /// Wakes all waiters and stops the alarm.
  void stop() {
    alarm_.stop();
    for (waiter* each = table_.oldest(); each; each = each->newer) each->woken.notify_all();
  }
  awaitable<void> join() { return alarm_.join(); }

 private:
  time_point expire(time_point now) {
    while (waiter* const first = table_.earliest()) {
      if (first->deadline > now) return first->deadline;
      table_.forget_deadline(*first);
      first->woken.notify_all();
    }
    return lockstep::detail::never;
  }

  Env& env_;
  waiting_table<waiter> table_;
  lockstep::detail::alarm<Env> alarm_;
};

}  // namespace lockstep::sequencer::detail
