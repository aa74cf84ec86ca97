// The function bodies of lockstep/stop_signal.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/stop_signal.hpp"

namespace lockstep {

// Shared with the handler that waits for the signal, which may run after this object is gone.
struct stop_signal::waiting {
  waiting(const asio::any_io_executor& executor, stop_signal& owner)
      : interrupts(executor, SIGINT, SIGTERM), of(&owner) {}
  asio::signal_set interrupts;
  stop_signal* of;
  bool had_first = false;  // another signal ends the process
};

LOCKSTEP_DECL stop_signal::stop_signal(const asio::any_io_executor& executor)
    : closing_(executor), waiting_(std::make_shared<waiting>(executor, *this)) {
  waiting_->interrupts.async_wait([here = waiting_](const error_code& error, int signal_number) {
    if (error || !here->of) return;
    here->interrupts.clear();
    here->had_first = true;
    std::signal(SIGINT, exit_now);
    std::signal(SIGTERM, exit_now);
    if (here->of->on_signal) here->of->on_signal(signal_number);
    here->of->stop();
  });
}

LOCKSTEP_DECL stop_signal::~stop_signal() {
  waiting_->of = nullptr;
  error_code ignored;
  waiting_->interrupts.clear(ignored);
  waiting_->interrupts.cancel(ignored);
  if (!waiting_->had_first) return;
  std::signal(SIGINT, SIG_DFL);
  std::signal(SIGTERM, SIG_DFL);
}

LOCKSTEP_DECL void stop_signal::stop() {
  if (std::exchange(has_come_, true)) return;
  if (close_) closing_.spawn((*close_)());
}

LOCKSTEP_DECL awaitable<void> stop_signal::run_until(awaitable<void> serving, std::function<awaitable<void>()> close) {
  if (has_come_) co_return;
  close_ = &close;
  first_failure failure;
  co_await failure.of(std::move(serving));
  close_ = nullptr;
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  co_await failure.of(closing_.join());
  co_await this_coro::throw_if_cancelled(throws);
  failure.rethrow();
}

}  // namespace lockstep
