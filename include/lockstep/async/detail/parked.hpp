// parked: one suspended coroutine that can be resumed inline.
//
// A wait_list resumes through a posted handler, which costs a turn of the event loop and a poll of the reactor. A
// completion handler with nothing else to do, such as that of a read, saves both by resuming the coroutine directly.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/async/detail/held_handler.hpp"

#include <utility>

namespace lockstep::detail {

/// Is stored in the waiting coroutine's frame, and registers itself in its resumer's pointer during the wait.
/// Thread safety: none; wait and resume on one executor.
class parked : held_handler {
 public:
  parked() = default;

  /// Suspends until resumed. `named_by` points here meanwhile and is null again before the coroutine continues.
  /// The owner of `named_by` must resume the coroutine before it is destroyed.
  /// Cancellation: result() is operation_aborted.
  awaitable<void> wait(const asio::any_io_executor& executor, parked*& named_by);

  /// Like wait(), but ignores cancellation. Joins use it.
  awaitable<void> wait_uncancellable(parked*& named_by);

  [[nodiscard]] const error_code& result() const noexcept { return result_; }

  /// Runs the coroutine inside this call, until it suspends or ends.
  void resume_now(error_code result) {
    leave(result);
    finish_left(true);
  }

  /// Runs the coroutine from a handler posted to `executor`.
  void resume_later(const asio::any_io_executor& executor, error_code result);

  /// Woken coroutines that one posted handler resumes in order.
  class batch {
   public:
    batch() = default;
    explicit batch(parked* only) noexcept : first_(only), last_(only) {}
    batch(batch&& other) noexcept
        : first_(std::exchange(other.first_, nullptr)), last_(std::exchange(other.last_, nullptr)) {}
    batch& operator=(batch&&) = delete;
    ~batch() { finish_all(false); }

    void operator()() { finish_all(true); }

    [[nodiscard]] bool empty() const noexcept { return first_ == nullptr; }

    void add(parked* woken, error_code result) noexcept {
      woken->leave(result);
      (last_ ? last_->next_ : first_) = woken;
      last_ = woken;
    }

   private:
    void finish_all(bool run) {
      while (parked* const each = first_) {
        first_ = each->next_;
        each->finish_left(run);
      }
    }

    parked* first_ = nullptr;
    parked* last_ = nullptr;
  };

  /// Resumes the coroutines of `woken` from one handler posted to `executor`.
  static void post(const asio::any_io_executor& executor, batch&& woken);

 private:
  struct start {
    parked* self;
    const asio::any_io_executor* executor;
    parked** named_by;

    template <class Handler>
    void operator()(Handler&& handler) const {
      if (executor) self->slot_ = asio::get_associated_cancellation_slot(handler);
      self->hold(std::forward<Handler>(handler));
      self->named_by_ = named_by;
      *named_by = self;
      if (self->slot_.is_connected()) self->slot_.assign(on_cancel{self, executor});
    }
  };

  // Remains in its slot until the coroutine continues, so it may be called after the wake-up. It must act only once.
  struct on_cancel {
    parked* waiter;
    const asio::any_io_executor* executor;

    void operator()(asio::cancellation_type type) {
      if (type == asio::cancellation_type::none || !waiter || !waiter->named_by_) return;
      parked* const cancelled = std::exchange(waiter, nullptr);
      cancelled->slot_ = {};  // the slot must not be cleared while this runs in it
      cancelled->resume_later(*executor, asio::error::operation_aborted);
    }
  };

  void leave(error_code result) noexcept {
    result_ = result;
    *std::exchange(named_by_, nullptr) = nullptr;
  }

  void finish_left(bool run) {
    slot_.clear();  // cleared this late so that the coroutine's next wait reuses the memory
    finish(run);
  }

  parked** named_by_ = nullptr;
  parked* next_ = nullptr;
  error_code result_{};
  asio::cancellation_slot slot_{};
};

}  // namespace lockstep::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/async/detail/parked_impl.hpp"
#endif
