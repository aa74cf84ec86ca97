// submissions: the submit() calls that wait for an answer, with one alarm for their deadlines and retries.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/sequencer/detail/waiting_table.hpp"
#include "lockstep/sequencer/message.hpp"
#include "lockstep/sequencer/sender_table.hpp"

#include <algorithm>
#include <functional>

namespace lockstep::sequencer::detail {

/// What has happened around a submission that has no answer yet.
enum class traffic : std::uint8_t {
  explains_wait,  ///< it may be on its way, or cannot be sent
  passes_it,      ///< other messages were delivered
  none,
};

template <environment Env>
class submissions {
 public:
  /// A local variable of submit().
  struct waiter : waiting_place<waiter, time_point> {
    waiter(submissions& in, gate& callers, const submission& asked, time_point now, time_point until)
        : owner(in), inside(callers), what(asked), woken(in.env_.get_executor()) {
      this->sender = what.sender;
      this->n = what.n;
      this->deadline = until;
      in.table_.add(*this);
      in.look_at_ = std::min(in.look_at_, now + look_period);
      in.alarm_.at(std::min(until, in.look_at_));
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
    bool was_resubmitted = false;  // an earlier leader may have ordered it
    bool needs_retry = false;
    index_t delivered_as = 0;    // by this node
    bool awaits_number = false;  // the leader has ordered it, and forgotten its number
    bool was_oldest = false;     // at the last look
    bool is_overtaken = false;   // a later call has got an answer since then
    wait_list woken;             // by the answer, the deadline or stop()
  };

  /// @param retry  must submit the waiters that need a retry again.
  submissions(Env& env, std::function<void()> retry, std::function<traffic(time_point since)> look)
      : env_(env),
        retry_(std::move(retry)),
        look_(std::move(look)),
        alarm_(env, [this](time_point now) { return sweep(now); }) {}

  /// The other waiters follow by its `newer`.
  [[nodiscard]] waiter* oldest() const noexcept { return table_.oldest(); }

  /// A sender may have more messages under way than the leader remembers numbers for, so this node notes them too.
  void on_delivered(const entry& of, index_t index) {
    for (waiter* each = table_.some_of(of.sender, of.n); each; each = each->next) {
      if (each->sender != of.sender || each->n != of.n || each->result.status) continue;
      each->delivered_as = index;
      if (each->awaits_number) each->complete({of.sender, of.n, submit_status::ordered, index});
    }
  }
  /// A snapshot may have taken the place of deliveries.
  void on_restored(const sender_table& delivered) {
    for (waiter* each = oldest(); each; each = each->newer) {
      if (!each->awaits_number || each->result.status) continue;
      find_number(*each, {each->sender, each->n, submit_status::forgotten, 0}, delivered);
    }
  }
  void forget_numbers() {
    for (waiter* each = oldest(); each; each = each->newer) each->delivered_as = 0;
  }

  /// @param delivered  by this node. @return whether a call waited for this answer.
  bool complete(const answer& of, const sender_table& delivered) {
    const bool is_ordered = of.status == submit_status::ordered || of.status == submit_status::forgotten;
    waiter* first = nullptr;  // a bucket lists newer waiters first
    for (waiter* each = table_.some_of(of.sender, of.n); each; each = each->next) {
      if (each->what.sender != of.sender || each->what.n != of.n || each->result.status) continue;
      first = each;
      if (of.status == submit_status::ordered) each->complete(of);
      if (of.status == submit_status::forgotten) find_number(*each, of, delivered);
    }
    if (first && first != oldest()) oldest()->is_overtaken = true;
    // A refusal concerns one attempt. Another attempt with the same message may still succeed.
    if (first && !is_ordered) refuse(*first, of);
    return first != nullptr;
  }

  /// The answers may never come, although the messages may be ordered.
  void resubmit() {
    for (waiter* each = oldest(); each; each = each->newer) each->was_resubmitted = each->needs_retry = true;
    retry_();
  }

  void retry_later(waiter& which) {
    which.needs_retry = true;
    retry_at_ = std::min(retry_at_, env_.now() + retry_pause);
    alarm_.at(retry_at_);
  }

  /// Wakes all waiters and stops the alarm.
  void stop() {
    alarm_.stop();
    for (waiter* each = table_.oldest(); each; each = each->newer) each->woken.notify_all();
  }
  awaitable<void> join() { return alarm_.join(); }

 private:
  static constexpr duration retry_pause = std::chrono::milliseconds(50);
  static constexpr duration look_period = std::chrono::seconds(1);
  static constexpr unsigned silent_look = 10;  // weighs as much as this many looks that see other messages pass

  // A node that is busy or of an earlier release may drop a message on a live connection.
  void look_for_loss(time_point now) {
    waiter* const first = oldest();
    look_at_ = first ? now + look_period : lockstep::detail::never;
    if (!first) return;
    const traffic seen = look_(now - look_period);
    const bool is_overtaken = std::exchange(first->is_overtaken, false);  // flowing bytes then explain nothing
    if (!std::exchange(first->was_oldest, true)) {
      doubt_ = 0;
      patience_ = silent_look;
    } else if (seen != traffic::explains_wait || is_overtaken) {
      doubt_ += seen == traffic::none ? silent_look : 1;
    }
    if (doubt_ < patience_) return;
    doubt_ = 0;
    patience_ = std::min(2 * patience_, 8 * silent_look);
    resubmit();
  }

  static void find_number(waiter& which, const answer& forgotten, const sender_table& delivered) {
    const sender_table::verdict here = delivered.check(which.sender, which.n, 0);
    const index_t index = here.index != 0 ? here.index : which.delivered_as;
    if (index != 0) return which.complete({which.sender, which.n, submit_status::ordered, index});
    which.awaits_number = which.was_resubmitted && here.is != sender_table::what::forgotten;
    if (!which.awaits_number) which.complete(forgotten);
  }

  // A resubmitted message never ends as refused. If no retry can succeed, its outcome is unknown.
  void refuse(waiter& which, const answer& with) {
    if (!which.was_resubmitted) return which.complete(with);
    const bool is_temporary = with.status == submit_status::not_leader || with.status == submit_status::overloaded;
    if (is_temporary || waits_for(with.sender, with.n - 1)) return retry_later(which);
    which.woken.notify_all();
  }

  [[nodiscard]] bool waits_for(sender_id sender, std::uint64_t n) {
    for (const waiter* each = table_.some_of(sender, n); each; each = each->next) {
      if (each->sender == sender && each->n == n) return true;
    }
    return false;
  }

  time_point sweep(time_point now) {
    if (look_at_ <= now) look_for_loss(now);
    if (retry_at_ <= now) {
      retry_at_ = lockstep::detail::never;
      retry_();
    }
    while (waiter* const first = table_.earliest()) {
      if (first->deadline > now) return std::min({first->deadline, retry_at_, look_at_});
      table_.forget_deadline(*first);
      first->woken.notify_all();
    }
    return std::min(retry_at_, look_at_);
  }

  Env& env_;
  const std::function<void()> retry_;
  const std::function<traffic(time_point)> look_;
  time_point look_at_ = lockstep::detail::never;
  unsigned doubt_ = 0;
  unsigned patience_ = silent_look;
  time_point retry_at_ = lockstep::detail::never;
  waiting_table<waiter> table_;
  lockstep::detail::alarm<Env> alarm_;
};

}  // namespace lockstep::sequencer::detail
