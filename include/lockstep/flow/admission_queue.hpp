// admission_queue: makes calls wait before they have any effect, so that they can still be refused.
#pragma once

#include "lockstep/async/detail/parked.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/base/detail/wire_texts.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/sleep.hpp"
#include "lockstep/flow/admission_window.hpp"

#include <exception>
#include <list>
#include <map>
#include <utility>

namespace lockstep {

/// The text that goes with errc::overloaded after a refusal.
inline constexpr const char* overloaded_text = detail::wire_text::overloaded;

/// Makes calls wait before they have any effect, so that an overloaded node can still refuse them.
///
/// @code
/// typename admission_queue<Env>::pass pass(admission, {1, command.size()}, deadline);
/// if (!pass.try_enter(env.now())) co_await pass.wait(client_id);
/// if (!pass.is_admitted()) co_return errc::overloaded;       // nothing was changed
/// co_await replicate_and_apply(command);
/// pass.finish();
/// @endcode
///
/// An admission_window decides how much work is under way. The other calls wait: those of one client in their order,
/// and the clients with equal shares. A call is refused when it could no longer finish by its deadline, and never
/// without one. That proves an overload. While it lasts, calls are refused sooner, and on arrival if they would wait
/// for over half of their time.
///
/// The queue owns no requests, so whatever holds them bounds their bytes.
///
/// Destroying it destroys the coroutines that wait, as a wait_list does.
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class admission_queue {
 public:
  using ticket = admission_window::ticket;

  /// One call, or one batch of calls. A local variable of the caller. Its work is under way until it is destroyed.
  class pass {
   public:
    /// Describes a call that must end by `deadline`. Only try_enter() or wait() admits it.
    pass(admission_queue& queue, work_load load, time_point deadline) noexcept
        : of_(queue), inside_(queue.users_), deadline_(deadline), ticket_{load, {}, {}} {}
    pass(const pass&) = delete;
    ~pass() {
      if (is_admitted()) of_.drop(release());
    }

    /// @return false if the call must wait().
    bool try_enter(time_point now) { return of_.turns_.empty() && of_.admit(*this, now); }
    /// Completes when the call is admitted or refused. Admitted calls resume in the order of their admission.
    /// @param client  any number that is the same for the calls of one client.
    /// Cancellation: throws operation_aborted.
    awaitable<void> wait(std::uint64_t client) { return of_.wait(*this, client); }

    /// Whether the work may run. False after a refusal, finish() or release().
    [[nodiscard]] bool is_admitted() const noexcept { return is_admitted_ && !inside_.owner_is_gone(); }
    /// When the wait ended and the work began. Valid once the call is admitted.
    [[nodiscard]] time_point admitted_at() const noexcept { return time_point(ticket_.since); }
    /// Call it when the work has ended without a retry or an early error. The window learns from its duration.
    void finish() {
      if (is_admitted()) of_.finish(release());
    }
    /// For work that goes on after its caller has left. Give the ticket to the queue's finish() or leave() later.
    /// @pre is_admitted()
    [[nodiscard]] ticket release() noexcept {
      is_admitted_ = false;
      return ticket_;
    }

   private:
    friend admission_queue;

    admission_queue& of_;
    const gate::holder inside_;
    const time_point deadline_;
    ticket ticket_;
    bool is_admitted_ = false;
  };

  /// While one exists, calls wait as if the window were full.
  class pause {
   public:
    /// Holds back new calls; admitted ones continue. Pauses may overlap.
    explicit pause(admission_queue& queue) noexcept : of_(queue), inside_(queue.users_) { ++of_.pauses_; }
    pause(const pause&) = delete;
    ~pause() {
      if (!inside_.owner_is_gone() && --of_.pauses_ == 0) of_.wake_usher();
    }

   private:
    admission_queue& of_;
    const gate::holder inside_;
  };

  /// @param env  must exist for as long as its executor runs.
  explicit admission_queue(Env& env) : env_(env), executor_(env.get_executor()), users_(executor_) {}
  admission_queue(const admission_queue&) = delete;
  ~admission_queue();

  /// Ends released work that has completed normally. The window learns from its duration.
  void finish(const ticket& done);
  /// Ends released work that was given up, and frees its share of the window.
  void leave(const ticket& gone) {
    seen_at_ = env_.now();
    drop(gone);
  }
  /// While it is bypassed, all calls are admitted, also those that wait. Use it while they fail at once anyway, for
  /// example on a node that has stopped or no longer leads.
  void set_bypassed(bool value) {
    if (std::exchange(is_bypassed_, value) != value) wake_usher();
  }
  /// While others compete for the resource, a call with a limit counts on no more than the rate that was seen.
  void set_contended(bool value) noexcept { is_contended_ = value; }

  /// The calls and bytes that are neither admitted nor refused yet.
  [[nodiscard]] work_load waiting() const noexcept { return waiting_; }
  /// The current limit and the admitted work, for metrics.
  [[nodiscard]] const admission_window& window() const noexcept { return window_; }

 private:
  struct waiter;
  struct usher_mark;

  // The waiting calls of one client.
  struct line {
    std::list<waiter*> waiters;
    std::multimap<std::uint64_t, std::uint64_t>::iterator turn;
    std::uint64_t admitted = 0;
    duration pace{};  // between two of its admissions, as the last admitted call has seen it
  };

  void drop(const ticket& gone);
  bool admit(pass& which, time_point now);
  awaitable<void> wait(pass& which, std::uint64_t client);
  [[nodiscard]] time_point last_chance(const pass& of, time_point arrived) const;
  [[nodiscard]] bool is_hopeless(const pass& which, std::uint64_t client, time_point now) const;
  void enqueue(waiter& added);
  void dequeue(waiter& gone);
  void take_turn(std::uint64_t client, line& of);
  static awaitable<void> usher(usher_mark given);
  waiter* next_to_resume(time_point now);
  [[nodiscard]] bool is_outgrown(const waiter& due, time_point now) const;
  void note_overload(const waiter& shown_by, time_point now);
  waiter* next_to_refuse(waiter& first, time_point now);
  [[nodiscard]] bool is_overloaded(time_point now) const noexcept {
    return now < overloaded_until_ && (!turns_.empty() || now - dequeued_at_ < std::chrono::seconds(1));
  }
  void wake_usher() {
    if (usher_timer_) std::exchange(usher_timer_, nullptr)->cancel();
  }
  [[nodiscard]] detail::parked::batch take_waiters();

  Env& env_;
  const asio::any_io_executor executor_;
  admission_window window_;
  time_point seen_at_{};  // the last reading of the clock
  unsigned unmeasured_ = 0;
  unsigned pauses_ = 0;
  bool is_bypassed_ = false;
  bool is_contended_ = false;

  std::map<std::uint64_t, line> lines_;
  // The clients, by the virtual time at which their next call would end (self-clocked fair queueing).
  std::multimap<std::uint64_t, std::uint64_t> turns_;
  std::uint64_t virtual_time_ = 0;
  std::multimap<time_point, waiter*> last_chances_;
  work_load waiting_;
  time_point admitted_at_{};   // of the last call that had waited
  time_point steady_since_{};  // no pause between two admissions has been most of a wait
  time_point dequeued_at_{};
  time_point overloaded_until_{};

  bool has_usher_ = false;  // the coroutine that resumes the waiters, while there are some
  typename Env::timer* usher_timer_ = nullptr;
  gate users_;
};

}  // namespace lockstep

#include "lockstep/flow/detail/admission_queue_impl.hpp"
