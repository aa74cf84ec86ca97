// wait_registry: destroys the waiting coroutines of an execution context when the context shuts down.
//
// A wait is stored in the waiting coroutine's frame, and its wait list may be too. Such a frame owns itself. Without
// the registry it would leak, together with its files, sockets and locks.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/detail/linkage.hpp"

#include LOCKSTEP_ASIO(asio/execution/context.hpp)
#include LOCKSTEP_ASIO(asio/query.hpp)

#include <mutex>
#include <utility>

namespace lockstep::detail {

/// The wait lists of one execution context. Thread safety: members may be constructed and destroyed on any thread.
class LOCKSTEP_VISIBLE wait_registry final : public asio::execution_context::service {
 public:
  using key_type = wait_registry;
  inline static asio::execution_context::id id;

  /// Stays registered with its executor's context until it is destroyed or the context shuts down.
  class member {
   protected:
    using end_call = void (*)(member*);

    /// @param end  Called once when the context shuts down; may destroy the member.
    member(const asio::any_io_executor& executor, end_call end)
        : end_(end), registry_(&asio::use_service<wait_registry>(asio::query(executor, asio::execution::context))) {
      registry_->add(this);
    }
    member(const member&) = delete;
    member& operator=(const member&) = delete;
    ~member() {
      if (registry_) registry_->remove(this);
    }

   private:
    friend class wait_registry;
    end_call end_;
    wait_registry* registry_;  // null from the context's shutdown on
    member* previous_ = nullptr;
    member* next_ = nullptr;
  };

  explicit wait_registry(asio::execution_context& context) : service(context) {}

 private:
  void shutdown() override {
    while (member* const ending = take_first()) ending->end_(ending);
  }

  void add(member* added) {
    const std::lock_guard lock(mutex_);
    added->next_ = first_;
    if (first_) first_->previous_ = added;
    first_ = added;
  }

  void remove(member* gone) {
    const std::lock_guard lock(mutex_);
    unlink(gone);
  }

  member* take_first() {
    const std::lock_guard lock(mutex_);
    member* const taken = first_;
    if (taken) {
      unlink(taken);
      taken->registry_ = nullptr;
    }
    return taken;
  }

  void unlink(member* gone) noexcept {
    (gone->previous_ ? gone->previous_->next_ : first_) = gone->next_;
    if (gone->next_) gone->next_->previous_ = gone->previous_;
  }

  std::mutex mutex_;
  member* first_ = nullptr;
};

}  // namespace lockstep::detail
