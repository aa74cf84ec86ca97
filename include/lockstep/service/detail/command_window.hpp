// command_window: assigns a session's sequence numbers, and limits how many commands are in flight.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/base/detail/block_cache.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/env.hpp"

#include <cstdint>
#include <deque>
#include <list>
#include <utility>

namespace lockstep::replicated::detail {

/// Assigns ascending numbers in FIFO order. All numbers in flight fit into a window that begins at the oldest.
/// Thread safety: none.
template <environment Env>
class command_window {
 public:
  /// Keeps a number in flight until it is destroyed.
  class number {
   public:
    number(command_window& in, std::uint64_t value) noexcept : of_(in), inside_(in.gate_), value_(value) {}
    number(const number&) = delete;
    ~number() {
      if (value_ != 0 && !inside_.owner_is_gone()) of_.leave(value_);
    }
    [[nodiscard]] std::uint64_t value() const noexcept { return value_; }

   private:
    command_window& of_;
    const gate::holder inside_;
    const std::uint64_t value_;
  };

  /// @param env  must outlive the window.
  command_window(Env& env, std::uint32_t size) : env_(env), size_(size), gate_(env.get_executor()) {}
  command_window(const command_window&) = delete;

  /// Returns the next number like enter(), or 0 if the caller would have to wait.
  std::uint64_t try_enter() { return queue_.empty() && has_room() ? take() : 0; }

  /// Waits for the next number, which the caller must hold in a `number`. Returns 0 at `deadline`.
  /// Cancellation: throws operation_aborted.
  awaitable<std::uint64_t> enter(time_point deadline) {
    if (const std::uint64_t at_once = try_enter(); at_once != 0) co_return at_once;
    waiting self(*this);
    self.woken.expires_at(deadline);
    const error_code ended = co_await self.woken.wait();
    if (self.value == 0 && ended) throw system_error(ended);
    co_return std::exchange(self.value, 0);
  }

  [[nodiscard]] std::uint32_t size() const noexcept { return size_; }
  /// Every command up to this number has ended.
  [[nodiscard]] std::uint64_t acknowledged() const noexcept { return acknowledged_; }
  /// The number of callers that wait in enter().
  [[nodiscard]] std::size_t queued() const noexcept { return queue_.size(); }

 private:
  // A local variable of enter().
  struct waiting {
    explicit waiting(command_window& in)
        : of(in), inside(in.gate_), woken(in.env_), place(in.queue_.insert(in.queue_.end(), this)) {}
    waiting(const waiting&) = delete;
    ~waiting() {
      if (inside.owner_is_gone()) return;
      if (place != of.queue_.end()) of.queue_.erase(place);
      if (value != 0) of.leave(value);  // cancelled after it got its number
    }
    command_window& of;
    const gate::holder inside;
    typename Env::timer woken;
    std::uint64_t value = 0;
    typename std::list<waiting*>::iterator place;
  };

  [[nodiscard]] bool has_room() const { return in_flight_.empty() || in_flight_.size() < size_; }

  std::uint64_t take() {
    in_flight_.push_back(true);
    return acknowledged_ + in_flight_.size();
  }

  void leave(std::uint64_t value) {
    in_flight_[value - acknowledged_ - 1] = false;
    for (; !in_flight_.empty() && !in_flight_.front(); in_flight_.pop_front()) ++acknowledged_;
    while (!queue_.empty() && has_room()) {
      waiting* const next = queue_.front();
      queue_.pop_front();
      next->place = queue_.end();
      next->value = take();
      next->woken.cancel();
    }
  }

  Env& env_;
  const std::uint32_t size_;
  std::uint64_t acknowledged_ = 0;
  std::deque<bool, lockstep::detail::cached_allocator<bool>> in_flight_;  // for each number after acknowledged_
  std::list<waiting*> queue_;
  gate gate_;
};

}  // namespace lockstep::replicated::detail
