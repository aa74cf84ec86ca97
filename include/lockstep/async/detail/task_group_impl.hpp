// The function bodies of lockstep/async/task_group.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/detail/spawn.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/base/detail/linkage.hpp"

namespace lockstep {

// A task's completion handler.
struct task_group::finished {
  std::shared_ptr<state> of;
  std::list<asio::cancellation_signal>::iterator child;

  finished(std::shared_ptr<state> group, std::list<asio::cancellation_signal>::iterator task) noexcept
      : of(std::move(group)), child(task) {}
  finished(finished&&) noexcept = default;
  finished& operator=(finished&&) = delete;
  // If the task was destroyed unfinished, its signal still points to its operations and must not be emitted.
  ~finished() {
    if (of) of->children.erase(child);
  }

  void operator()(std::exception_ptr failure) {
    const std::shared_ptr<state> group = std::move(of);
    group->children.erase(child);
    finish(*group, failure);
  }

 private:
  static void finish(state& group, const std::exception_ptr& failure) {
    if (failure && !is_stop(group, failure) && !group.failure) {
      group.failure = failure;
      group.cancel();
    }
    if (group.children.empty()) group.ended.notify_all();
  }

  static bool is_stop(const state& group, const std::exception_ptr& failure) {
    if (!group.cancelled) return false;
    try {
      std::rethrow_exception(failure);
    } catch (const system_error& error) {
      return is_cancelled(error.code());
    } catch (...) {
      return false;
    }
  }
};

LOCKSTEP_DECL task_group::task_group(asio::any_io_executor executor)
    : state_(std::make_shared<state>(std::move(executor))) {}

LOCKSTEP_DECL task_group::~task_group() { state_->cancel(); }

LOCKSTEP_DECL void task_group::spawn(awaitable<void> task) {
  if (state_->cancelled) return;
  auto child = state_->children.emplace(state_->children.end());
  detail::spawn_cancellable(state_->executor, std::move(task), child->slot(), finished(state_, child));
}

LOCKSTEP_DECL void task_group::cancel() { state_->cancel(); }

LOCKSTEP_DECL awaitable<void> task_group::join() { co_await wait_for_end(state_, on_cancellation::keep_waiting); }

LOCKSTEP_DECL awaitable<void> task_group::join_passing_cancellation() {
  co_await wait_for_end(state_, on_cancellation::cancel_group);
}

LOCKSTEP_DECL awaitable<void> task_group::wait_for_end(std::shared_ptr<state> joined, on_cancellation policy) {
  const bool pass_cancellation = policy == on_cancellation::cancel_group;
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  while (!joined->children.empty()) {
    const auto caller = co_await this_coro::cancellation_state;
    if (pass_cancellation && caller.cancelled() != asio::cancellation_type::none && !joined->cancelled) {
      joined->cancel();
    }
    if (pass_cancellation && !joined->cancelled) {
      (void)co_await joined->ended.wait();
    } else {
      (void)co_await joined->ended.wait_uncancellable();
    }
  }
  co_await this_coro::throw_if_cancelled(throws);
  if (joined->failure) std::rethrow_exception(std::exchange(joined->failure, nullptr));
}

}  // namespace lockstep
