// gate: knows which coroutines are inside an object, whether the object is closing, and when it may be destroyed.
#pragma once

#include "lockstep/async/wait_list.hpp"

#include <utility>

namespace lockstep {

/// Counts the coroutines inside an object, so that its close() can wait until the object may be destroyed.
///
/// @code
/// awaitable<error_code> store::get() {
///   if (gate_.is_closed()) co_return errc::closed;
///   const gate::holder inside(gate_);
///   ...
/// }
/// awaitable<void> store::close() {
///   gate_.close();
///   ... wake the coroutines that wait inside ...
///   co_await gate_.join();                        // now the store may be destroyed
/// }
/// @endcode
///
/// A task_group owns the coroutines that an object spawns. A gate counts the coroutines that call the object.
///
/// Allocates nothing. Thread safety: none; use it on its executor only.
class gate {
 public:
  /// Keeps join() waiting for as long as it exists. Usually a local variable of a coroutine.
  ///
  /// A holder may outlive its gate: an execution context that ends, and a simulated crash, destroy coroutine frames in
  /// any order. A destructor in such a frame asks owner_is_gone() before it touches the object.
  class holder {
   public:
    /// Enters even a closed gate: the object decides which calls it still serves.
    explicit holder(gate& owner) noexcept { enter(&owner); }
    /// Enters the same gate again; join() waits for both holders.
    holder(const holder& other) noexcept { enter(other.gate_); }
    /// Takes the place of `other`, which no longer keeps join() waiting.
    holder(holder&& other) noexcept {
      enter(other.gate_);
      other.leave();
    }
    holder& operator=(const holder&) = delete;
    ~holder() { leave(); }

    /// Whether the gate was destroyed, or this holder was moved from.
    [[nodiscard]] bool owner_is_gone() const noexcept { return gate_ == nullptr; }

   private:
    friend class gate;

    void enter(gate* of) noexcept {
      gate_ = of;
      if (!of) return;
      next_ = std::exchange(of->first_, this);
      if (next_) next_->previous_ = this;
    }
    void leave() {
      gate* const of = std::exchange(gate_, nullptr);
      if (!of) return;
      (previous_ ? previous_->next_ : of->first_) = next_;
      if (next_) next_->previous_ = previous_;
      if (of->empty()) of->emptied_.notify_all();
    }

    gate* gate_ = nullptr;
    holder* previous_ = nullptr;
    holder* next_ = nullptr;
  };

  /// Starts open and empty. Callers of join() wait on `executor`.
  explicit gate(asio::any_io_executor executor) : emptied_(std::move(executor)) {}
  gate(const gate&) = delete;
  gate& operator=(const gate&) = delete;
  ~gate() { abandon(); }

  /// Whether no holder is left, so that join() would not wait.
  [[nodiscard]] bool empty() const noexcept { return first_ == nullptr; }
  /// Whether close() was called. Holders may still be inside.
  [[nodiscard]] bool is_closed() const noexcept { return closed_; }

  /// Marks the object as closing. @return whether it was open.
  bool close() noexcept { return !std::exchange(closed_, true); }

  /// Waits until no holder is left. Cancellation: not honoured.
  awaitable<void> join();

  /// Like join(), but returns operation_aborted when cancelled. If each coroutine awaits this before it enters, the
  /// gate acts as a lock.
  awaitable<error_code> wait_until_empty();

  /// Detaches all holders, as the destructor does. An owner calls this if its other members destroy waiting coroutines
  /// before the gate is destroyed.
  void abandon() noexcept {
    for (holder* each = std::exchange(first_, nullptr); each; each = each->next_) each->gate_ = nullptr;
  }

 private:
  struct is_empty {
    const gate* of;
    bool operator()() const noexcept { return of->empty(); }
  };

  holder* first_ = nullptr;
  bool closed_ = false;
  wait_list emptied_;
};

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/async/detail/gate_impl.hpp"
#endif
