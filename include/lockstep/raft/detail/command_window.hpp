// command_window: assigns a session's sequence numbers, and limits how many commands are in flight.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/env.hpp"

#include <cstdint>
#include <list>
#include <set>
#include <system_error>
#include <utility>

namespace lockstep::raft::detail {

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

  /// Waits for the next number, which the caller must hold in a `number`. Returns 0 at `deadline`.
  /// Cancellation: throws operation_aborted.
  awaitable<std::uint64_t> enter(time_point deadline) {
    if (queue_.empty() && has_room()) co_return take();
    waiting self(*this);
    self.woken.expires_at(deadline);
    const std::error_code ended = co_await self.woken.wait();
    if (self.value == 0 && ended) throw std::system_error(ended);
    co_return std::exchange(self.value, 0);
  }

  [[nodiscard]] std::uint32_t size() const noexcept { return size_; }
  /// Every command up to this number has ended.
  [[nodiscard]] std::uint64_t acknowledged() const noexcept {
    return in_flight_.empty() ? last_ : *in_flight_.begin() - 1;
  }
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

  [[nodiscard]] bool has_room() const { return in_flight_.empty() || last_ + 1 < *in_flight_.begin() + size_; }

  std::uint64_t take() {
    in_flight_.insert(in_flight_.end(), ++last_);
    return last_;
  }

  void leave(std::uint64_t value) {
    in_flight_.erase(value);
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
  std::uint64_t last_ = 0;
  std::set<std::uint64_t> in_flight_;
  std::list<waiting*> queue_;
  gate gate_;
};

}  // namespace lockstep::raft::detail
