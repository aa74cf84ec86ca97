// task_group: owns the coroutines that a block spawns. Everything spawned is joined.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/async/wait_list.hpp"

#include <cassert>
#include <exception>
#include <list>
#include <memory>
#include <utility>

namespace lockstep {

/// A set of coroutines that are cancelled and joined together. They should take their parameters by value, since they
/// may outlive the caller's frame.
///
/// A coroutine that throws cancels the others, and join() rethrows the first such exception. operation_aborted after
/// cancel() does not count as a failure.
/// The destructor never blocks, so join first. It cancels the remaining coroutines and leaves them to finish on their
/// own, which is safe only if their executor is about to be destroyed.
/// Thread safety: none; use it on its executor only.
class task_group {
 public:
  /// Starts empty. All coroutines of the group run on `executor`.
  explicit task_group(asio::any_io_executor executor);
  task_group(const task_group&) = delete;
  task_group& operator=(const task_group&) = delete;
  ~task_group();

  /// Starts `task` on the group's executor. If the caller runs on that executor, the task may start inline and run to
  /// its first suspension before spawn() returns.
  /// After cancel() the task is destroyed without having run.
  void spawn(awaitable<void> task);

  /// Whether every spawned coroutine has ended.
  [[nodiscard]] bool idle() const noexcept { return state_->children.empty(); }

  /// Whether cancel() was called or a coroutine has thrown.
  [[nodiscard]] bool cancelled() const noexcept { return state_->cancelled; }

  /// Sends terminal cancellation to every coroutine, and prevents new ones from starting.
  void cancel();

  /// Waits until every coroutine has ended, even if the caller is cancelled meanwhile. A caller that is already
  /// cancelled must reset its cancellation state first, because Asio throws at its every `co_await`.
  /// @throws the first exception that a coroutine threw.
  awaitable<void> join();

  /// Like join(), but cancelling the caller also cancels the group.
  awaitable<void> join_passing_cancellation();

 private:
  enum class on_cancellation { keep_waiting, cancel_group };

  struct state {
    explicit state(asio::any_io_executor on) : executor(std::move(on)), ended(executor) {}
    asio::any_io_executor executor;
    std::list<asio::cancellation_signal> children;
    wait_list ended;
    std::exception_ptr failure;
    bool cancelled = false;

    void cancel() {
      cancelled = true;
      // Advance first: a child that ends inside emit() erases itself.
      for (auto child = children.begin(); child != children.end();) detail::emit_cancellation(*child++);
    }
  };

  static awaitable<void> wait_for_end(std::shared_ptr<state> joined, on_cancellation policy);

  struct finished;

  std::shared_ptr<state> state_;
};

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/async/detail/task_group_impl.hpp"
#endif
