// wait_list: suspended coroutines in FIFO order, the primitive under every queue and condition of the library.
//
// A wait is stored in the waiting coroutine's frame and allocates nothing in steady state. Asio's alternatives fall
// short: asio::experimental::channel stops accepting items after a cancelled receive and loses its items on close(),
// and a timer that never expires costs an allocation and a reactor operation per wait.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/async/detail/held_handler.hpp"
#include "lockstep/async/detail/wait_registry.hpp"
#include "lockstep/async/recycled_frames.hpp"

#include <cstdint>
#include <exception>
#include <optional>
#include <type_traits>
#include <utility>

namespace lockstep {

/// A condition variable for coroutines. Check the condition again after each wait, or use wait_until().
///
/// Notified coroutines resume from one posted batch on the list's executor, in the order in which they began to wait,
/// never inside the call that notifies. Destroying the list, or the execution context, destroys the coroutines that
/// still wait; the list may outlive the context, and must not be notified then.
/// Thread safety: none; use it on its executor only, and wait only from coroutines that run there.
class wait_list : detail::wait_registry::member {
 public:
  /// A waiting coroutine's node in the list, stored in that coroutine's frame.
  class place : detail::held_handler {
   public:
    place() = default;
    /// The result that wait() would return. Valid after the wait.
    [[nodiscard]] const error_code& result() const noexcept { return result_; }

   private:
    friend class wait_list;
    wait_list* list_ = nullptr;  // null once notified or cancelled
    place* previous_ = nullptr;
    place* next_ = nullptr;
    std::uint64_t number_ = 0;
    error_code result_{};
    asio::cancellation_slot slot_{};
  };

  /// Notified coroutines resume on `executor`.
  explicit wait_list(asio::any_io_executor executor);
  wait_list(const wait_list&) = delete;
  wait_list& operator=(const wait_list&) = delete;
  ~wait_list() { destroy_waiting(); }

  /// Whether no coroutine waits. One that is notified but has not resumed yet does not count.
  [[nodiscard]] bool empty() const noexcept { return waiting_.head == nullptr; }
  /// The executor on which notified coroutines resume.
  [[nodiscard]] const asio::any_io_executor& get_executor() const noexcept { return executor_; }

  /// Suspends until notified.
  /// @return the code given to notify, or operation_aborted if cancelled. A cancelled wait leaves the list.
  awaitable<error_code> wait();

  /// Suspends until `holds()` is true, which is tested now and after each notification.
  /// @return no error; or the error that ended a wait(), and then the condition may not hold.
  template <class Condition>
  awaitable<error_code> wait_until(Condition holds) {
    static_assert(std::is_trivially_copyable_v<Condition>, "g++ 12 would destroy the captures twice: use references");
    while (!holds()) {
      place self;
      co_await wait_at(self);
      if (self.result()) co_return self.result();
    }
    co_return error_code();
  }

  /// Like wait(), but saves a coroutine frame on hot paths. `waiter` must stay valid until the wait ends.
  awaitable<void> wait_at(place& waiter);

  /// Like wait(), but ignores cancellation. Joins use it.
  awaitable<error_code> wait_uncancellable();

  /// The cheapest wait: a single coroutine frame holds both `policy` and the place.
  /// @param policy  is moved into the frame. It provides:
  ///   - `std::uint64_t number`, which notify_up_to() compares;
  ///   - `std::optional<error_code> begin()`, called when the wait begins. A result ends the wait at once;
  ///   - `std::exception_ptr end(error_code)`, called on resumption with the code given to notify, or with
  ///     operation_aborted. It returns the exception for wait_as() to throw, or null.
  template <class How>
  awaitable<void> wait_as(How policy) {
    return detail::initiate_wait<void(std::exception_ptr)>(start_as<How>(*this, std::move(policy)));
  }

  /// Resumes the longest waiting coroutine, if any. @return whether there was one.
  bool notify_one(error_code result = {}) {
    if (empty()) return false;
    resume_alone(waiting_.head, result);
    return true;
  }

  /// Resumes every coroutine that waits now.
  void notify_all(error_code result = {}) {
    if (!empty()) resume(std::move(waiting_), result);
  }

  /// Resumes the coroutines in wait_as() whose number is at most `limit`. Other waits have the number 0.
  void notify_up_to(std::uint64_t limit) {
    list woken;
    for (place* each = waiting_.head; each;) {
      place* const next = each->next_;
      if (each->number_ <= limit) {
        waiting_.unlink(each);
        woken.push_back(each);
      }
      each = next;
    }
    if (woken.head) resume(std::move(woken), {});
  }

 private:
  struct list {
    place* head = nullptr;
    place* tail = nullptr;
    list() = default;
    list(list&& other) noexcept : head(std::exchange(other.head, nullptr)), tail(std::exchange(other.tail, nullptr)) {}
    list& operator=(list&&) = delete;
    void push_back(place* added) noexcept {
      added->previous_ = tail;
      added->next_ = nullptr;
      (tail ? tail->next_ : head) = added;
      tail = added;
    }
    void unlink(place* gone) noexcept {
      (gone->previous_ ? gone->previous_->next_ : head) = gone->next_;
      (gone->next_ ? gone->next_->previous_ : tail) = gone->previous_;
    }
  };

  // Owns notified waits until they have run. A batch that is destroyed before it runs destroys its coroutines.
  struct batch {
    list nodes;
    explicit batch(list&& from) : nodes(std::move(from)) {}
    batch(batch&&) noexcept = default;
    batch& operator=(batch&&) = delete;
    ~batch() { finish_all(false); }
    void operator()() { finish_all(true); }

   private:
    void finish_all(bool run) {
      while (place* const first = nodes.head) {
        nodes.unlink(first);
        // The slot is cleared this late so that the coroutine's next wait reuses its handler's memory.
        first->slot_.clear();
        first->finish(run);
      }
    }
  };

  struct start_waiting {
    wait_list* self;
    place* added;
    bool cancellable;
    template <class Handler>
    void operator()(Handler&& handler) const {
      const asio::cancellation_slot slot =
          cancellable ? asio::get_associated_cancellation_slot(handler) : asio::cancellation_slot{};
      self->begin(*added, slot, std::forward<Handler>(handler));
    }
  };

  // Asio keeps this object in the wait's frame until the wait ends.
  template <class How>
  struct start_as {
    wait_list* self;
    How how;
    place at{};

    start_as(wait_list& of, How&& with) : self(&of), how(std::move(with)) {}
    start_as(start_as&& other) noexcept : self(other.self), how(std::move(other.how)) {}

    template <class Handler>
    void operator()(Handler&& handler) {
      at.number_ = how.number;
      const asio::cancellation_slot slot = asio::get_associated_cancellation_slot(handler);
      self->begin(at, slot, resumption<How, std::decay_t<Handler>>{this, std::forward<Handler>(handler)});
      if (const std::optional<error_code> ended = how.begin()) self->resume_alone(&at, *ended);
    }
  };

  template <class How, class Handler>
  struct resumption {
    start_as<How>* wait;
    Handler handler;
    void operator()() {
      std::exception_ptr thrown = wait->how.end(wait->at.result_);
      std::move(handler)(std::move(thrown));  // destroys `*wait`
    }
  };

  template <class Handler>
  void begin(place& added, const asio::cancellation_slot& slot, Handler&& handler) {
    added.list_ = this;
    added.slot_ = slot;
    added.hold(std::forward<Handler>(handler));
    waiting_.push_back(&added);
    if (slot.is_connected()) added.slot_.assign(on_cancel{&added});
  }

  // Remains in its slot until the coroutine's next operation, so it may be called again. It must act only once.
  struct on_cancel {
    place* waiter;
    void operator()(asio::cancellation_type type) {
      if (type == asio::cancellation_type::none || !waiter || !waiter->list_) return;
      place* const cancelled = std::exchange(waiter, nullptr);
      cancelled->slot_ = {};  // the batch must not clear the slot that this runs in
      cancelled->list_->resume_alone(cancelled, asio::error::operation_aborted);
    }
  };

  // May destroy this list, if a waiting coroutine's frame contains it.
  void destroy_waiting();

  void resume_alone(place* woken, error_code result) {
    waiting_.unlink(woken);
    list one;
    one.push_back(woken);
    resume(std::move(one), result);
  }

  void resume(list&& woken, error_code result);

  asio::any_io_executor executor_;
  list waiting_;
};

template <>
inline constexpr bool recycles_frames<wait_list> = true;

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/async/detail/wait_list_impl.hpp"
#endif
