// driver: runs a pure core. Election, membership, sequencer and Raft all use it.
//
// A core takes an input and returns effects. The core's host (a node) knows how to carry the effects out. The driver
// decides when:
//
//   step(input) ──> core ──> effects ──┬────────────────────────> host.perform()     inside the call, no coroutine
//                                      └──> host.persist() ─────> host.perform()     if host.must_persist()
//
// 1. Inputs one by one. The driver is busy from an input until its effects are performed.
// 2. Persist before send. If persist() fails, perform() is not called.
// 3. Inputs that were posted while the driver was busy run in order, before any waiting coroutine resumes.
// 4. While run() runs, the host gets a tick at its deadline, but never while the driver is busy.
// 5. The first exception of an input, of the host or of a task stops the driver, and run() throws it.
// 6. close() waits for the tasks and for the callers inside the gate. Then the host releases its files, once.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/time.hpp"
#include "lockstep/env/alarm.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

#include <cassert>
#include <deque>
#include <exception>
#include <functional>
#include <optional>
#include <utility>

namespace lockstep::detail {

/// The calls that a driver makes to the node that owns it.
template <class Effects>
class core_host {
 public:
  /// When the core needs its next tick.
  [[nodiscard]] virtual instant deadline() const = 0;
  virtual const Effects& tick() = 0;

  /// Whether something must be durable before these effects are performed.
  [[nodiscard]] virtual bool must_persist(const Effects&) const { return false; }
  /// Makes it durable. Called inside step(), but the coroutine may start later. Only stop() cancels it.
  virtual awaitable<void> persist(const Effects&) { co_return; }
  /// Sends, delivers and answers.
  virtual void perform(const Effects& decided) = 0;

  /// The driver has stopped. Wakes the callers that wait inside the host.
  virtual void on_stop() {}
  /// The last step of close(): no task and no caller is left.
  virtual awaitable<void> release() { co_return; }

 protected:
  ~core_host() = default;
};

/// Thread safety: none; use it on the environment's executor only.
template <class Env, class Effects>
class driver {
 public:
  driver(Env& env, core_host<Effects>& host)
      : env_(env),
        host_(host),
        tasks_(env.get_executor()),
        stepped_(env.get_executor()),
        stopped_(env.get_executor()),
        closing_(env.get_executor()),
        callers_(env.get_executor()) {}

  // --- inputs

  [[nodiscard]] instant now() const { return env_.now().time_since_epoch(); }
  [[nodiscard]] bool busy() const noexcept { return pauses_ != 0; }
  /// Whether the node has failed, was cancelled, or is being closed.
  [[nodiscard]] bool stopped() const noexcept { return tasks_.cancelled(); }
  /// Whether step() may be called.
  [[nodiscard]] bool ready() const noexcept { return !busy() && !stopped(); }

  /// Calls `input`, which gives one input to the core and returns its effects, and carries the effects out.
  template <class Input>
  void step(const Input& input) {
    assert(ready());
    pause();
    try {
      const Effects& decided = input();
      if (host_.must_persist(decided)) {
        exclusively(perform_after(host_.persist(decided), decided));
      } else {
        host_.perform(decided);
      }
    } catch (...) {
      return fail(std::current_exception());
    }
    resume();
  }

  /// Calls `action`, which may step(), as soon as the driver is ready: now, later, or never if it stops.
  void post(std::function<void()> action) {
    if (ready()) return action();
    if (!stopped()) posted_.push_back(std::move(action));
  }
  /// As post(), but ahead of the actions that wait.
  void post_first(std::function<void()> action) {
    if (ready()) return action();
    if (!stopped()) posted_.push_front(std::move(action));
  }
  /// As post(), but never inside this call.
  void post_later(std::function<void()> action) {
    if (ready()) exclusively(asio::post(env_.get_executor(), use_awaitable));
    post(std::move(action));
  }
  [[nodiscard]] std::size_t posted() const noexcept { return posted_.size(); }

  /// Keeps the driver busy until the matching resume().
  void pause() noexcept { ++pauses_; }
  void resume();
  /// Runs `work` as a task, and keeps the driver busy until it ends. Call it when ready, or from perform().
  void exclusively(awaitable<void> work) {
    pause();
    spawn(resume_after(std::move(work)));
  }

  // --- waiting

  /// Notified whenever the driver becomes ready, that is after each step, and when it stops. A host may notify it
  /// too, for a change outside its core.
  [[nodiscard]] wait_list& stepped() noexcept { return stepped_; }
  /// Waits until `holds()` after a step. @return no error; closed: the driver has stopped; operation_aborted.
  template <class Condition>
  awaitable<error_code> wait_until(Condition holds) {
    static_assert(std::is_trivially_copyable_v<Condition>, "g++ 12 would destroy the captures twice: use references");
    while (!stopped() && !holds()) {
      const error_code ec = co_await stepped_.wait();
      if (ec) co_return ec;
    }
    co_return stopped() ? errc::closed : error_code();
  }
  awaitable<error_code> wait_until_ready() {
    return wait_until([this] { return !busy(); });
  }

  // --- lifetime

  /// Starts a task of the host. stop() cancels it.
  void spawn(awaitable<void> task) { tasks_.spawn(supervise(std::move(task))); }
  /// A coroutine that calls into the host holds this gate, so that close() waits for it.
  [[nodiscard]] gate& callers() noexcept { return callers_; }

  /// Ticks until the driver stops, then waits for the tasks. Call it once. @throws failure().
  /// Cancellation: stops the driver, and this returns.
  awaitable<void> run();

  void stop();
  void fail(std::exception_ptr why) {
    if (!failure_) failure_ = std::move(why);
    stop();
  }
  [[nodiscard]] const std::exception_ptr& failure() const noexcept { return failure_; }

  /// Idempotent. The host may be destroyed as soon as one call returns. The first call throws what release() throws.
  /// Cancellation: not honoured.
  awaitable<void> close() { return closing_.run(close_parts()); }

 private:
  awaitable<void> perform_after(awaitable<void> persisting, const Effects& decided);
  awaitable<void> resume_after(awaitable<void> work);
  awaitable<void> supervise(awaitable<void> task);
  void run_posted();
  time_point tick_if_due();
  awaitable<void> close_parts();

  Env& env_;
  core_host<Effects>& host_;
  task_group tasks_;
  std::size_t pauses_ = 0;
  std::deque<std::function<void()>> posted_;
  bool runs_posted_ = false;          // keeps a long queue from becoming a deep recursion
  std::optional<alarm<Env>> ticker_;  // from run() on
  std::exception_ptr failure_;
  wait_list stepped_;
  wait_list stopped_;
  close_once closing_;
  gate callers_;  // last, so that it is gone before the lists destroy their waiters
};

// --- implementation

template <class Env, class Effects>
awaitable<void> driver<Env, Effects>::perform_after(awaitable<void> persisting, const Effects& decided) {
  co_await std::move(persisting);
  if (!stopped()) host_.perform(decided);
}

template <class Env, class Effects>
awaitable<void> driver<Env, Effects>::resume_after(awaitable<void> work) {
  co_await std::move(work);
  resume();
}

template <class Env, class Effects>
void driver<Env, Effects>::resume() {
  if (stopped() || --pauses_ != 0) return;  // after a stop, effects may be left half done: the driver stays busy
  if (!posted_.empty()) run_posted();
  stepped_.notify_all();
  if (ticker_ && ready()) ticker_->at(time_point(host_.deadline()));
}

template <class Env, class Effects>
void driver<Env, Effects>::run_posted() {
  if (std::exchange(runs_posted_, true)) return;
  try {
    while (ready() && !posted_.empty()) {
      const std::function<void()> next = std::move(posted_.front());
      posted_.pop_front();
      next();
    }
  } catch (...) {
    fail(std::current_exception());
  }
  runs_posted_ = false;
}

// Returns the time of the next tick. If the driver is busy, resume() sets the alarm again.
template <class Env, class Effects>
time_point driver<Env, Effects>::tick_if_due() {
  if (ready() && host_.deadline() <= now()) step([this]() -> const Effects& { return host_.tick(); });
  return ready() ? time_point(host_.deadline()) : never;
}

template <class Env, class Effects>
awaitable<void> driver<Env, Effects>::supervise(awaitable<void> task) {
  try {
    if (!stopped()) co_await std::move(task);
  } catch (const system_error& error) {
    if (!stopped() || !is_cancelled(error.code())) fail(std::current_exception());
  } catch (...) {
    fail(std::current_exception());
  }
}

template <class Env, class Effects>
awaitable<void> driver<Env, Effects>::run() {
  const gate::holder inside(callers_);
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  const asio::cancellation_state caller = co_await this_coro::cancellation_state;
  if (caller.cancelled() != asio::cancellation_type::none) stop();
  if (!stopped()) {
    ticker_.emplace(env_, [this](time_point) { return tick_if_due(); });
    ticker_->at(env_.now());
    (void)co_await stopped_.wait();
    stop();
    co_await ticker_->join();
  }
  co_await tasks_.join();
  co_await this_coro::throw_if_cancelled(throws);
  if (failure_) std::rethrow_exception(failure_);
}

template <class Env, class Effects>
void driver<Env, Effects>::stop() {
  if (stopped()) return;
  tasks_.cancel();
  if (ticker_) ticker_->stop();
  posted_.clear();
  stepped_.notify_all();
  stopped_.notify_all();
  host_.on_stop();
}

template <class Env, class Effects>
awaitable<void> driver<Env, Effects>::close_parts() {
  callers_.close();
  stop();
  co_await tasks_.join();
  co_await callers_.join();
  co_await host_.release();
}

// --- tasks for a core that works on a log, as those of the sequencer and of Raft do

/// Gives the core the input `persisted` whenever the log's durable end has moved. It watches that end instead of
/// counting appends, because a truncation or a compaction also makes records durable.
template <class Driver, class Log, class Input>
awaitable<void> report_durable_records(Driver& to, Log& log, Input persisted) {
  position reported = log.acked();
  while (!to.stopped()) {
    if (to.busy() || (log.acked() == reported && log.last() == reported)) {
      (void)co_await to.stepped().wait();  // woken after each step, which may have appended
    } else if (log.acked() != reported) {
      reported = log.acked();
      to.step(persisted);
    } else {
      co_await log.durable(log.last().index);
    }
  }
}

/// Stops the driver when the log fails. That can happen without a write, for example if its directory is removed.
template <class Driver, class Log>
awaitable<void> stop_on_log_failure(Driver& to, Log& log) {
  (void)co_await log.failed();
  if (!to.stopped() && log.failure()) throw system_error(errc::log_failed, log.failure_text());
}

}  // namespace lockstep::detail
