// Numbers for the commands of a session, which may be under way together only within a window.
#pragma once

#include "lockstep/core/errors.hpp"
#include "lockstep/env/env.hpp"

#include <cstdint>
#include <list>
#include <memory>
#include <set>
#include <system_error>
#include <utility>

namespace lockstep::raft::detail {

/// Gives out ascending numbers, first come, first served, none so far above the oldest that is under way that it would
/// leave the window. Thread safety: none.
template <environment Env>
class command_window {
 public:
  /// A number that is under way until this is destroyed.
  class number {
   public:
    number(command_window& in, std::uint64_t value) noexcept : of_(in.home_), value_(value) {}
    number(const number&) = delete;
    ~number() {
      if (value_ != 0 && *of_) (*of_)->leave(value_);
    }
    [[nodiscard]] std::uint64_t value() const noexcept { return value_; }

   private:
    const std::shared_ptr<command_window*> of_;
    const std::uint64_t value_;
  };

  /// @param env  outlives the window.
  command_window(Env& env, std::uint32_t size) : env_(env), size_(size) {}
  command_window(const command_window&) = delete;
  ~command_window() { *home_ = nullptr; }

  /// The next number, for `number` to hold, when all who asked before have theirs; 0 when there is none by `deadline`.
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
  /// The number up to which nobody waits for an answer any more.
  [[nodiscard]] std::uint64_t acknowledged() const noexcept {
    return under_way_.empty() ? last_ : *under_way_.begin() - 1;
  }
  /// How many wait for a number.
  [[nodiscard]] std::size_t queued() const noexcept { return queue_.size(); }

 private:
  // Lies in the frame of enter().
  struct waiting {
    explicit waiting(command_window& in)
        : home(in.home_), woken(in.env_), place(in.queue_.insert(in.queue_.end(), this)) {}
    waiting(const waiting&) = delete;
    ~waiting() {
      if (!*home) return;
      command_window& of = **home;
      if (place != of.queue_.end()) of.queue_.erase(place);
      if (value != 0) of.leave(value);  // it was cancelled when its turn had come
    }
    const std::shared_ptr<command_window*> home;
    typename Env::timer woken;
    std::uint64_t value = 0;
    typename std::list<waiting*>::iterator place;
  };

  [[nodiscard]] bool has_room() const { return under_way_.empty() || last_ + 1 < *under_way_.begin() + size_; }

  std::uint64_t take() {
    under_way_.insert(under_way_.end(), ++last_);
    return last_;
  }

  void leave(std::uint64_t value) {
    under_way_.erase(value);
    while (!queue_.empty() && has_room()) {
      waiting* const next = queue_.front();
      queue_.pop_front();
      next->place = queue_.end();
      next->value = take();
      next->woken.cancel();
    }
  }

  // Null when this is gone: the end of the executor destroys coroutine frames in any order.
  const std::shared_ptr<command_window*> home_ = std::make_shared<command_window*>(this);
  Env& env_;
  const std::uint32_t size_;
  std::uint64_t last_ = 0;
  std::set<std::uint64_t> under_way_;
  std::list<waiting*> queue_;
};

}  // namespace lockstep::raft::detail
