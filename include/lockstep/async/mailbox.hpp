// mailbox: passes items from any thread to a callback on one executor, in order. A burst costs one wake-up.
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

#include <functional>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

namespace lockstep::detail {

/// Own it by shared_ptr. It is unbounded, so its senders must limit themselves.
template <class Item>
class mailbox : public std::enable_shared_from_this<mailbox<Item>> {
 public:
  /// @param take  runs on `executor`, never inside push(). It must not throw.
  mailbox(asio::any_io_executor executor, std::function<void(Item&)> take)
      : executor_(std::move(executor)), take_(std::move(take)) {}

  /// Thread safety: full.
  void push(Item item) {
    const std::lock_guard lock(mutex_);  // also covers the post, so that nothing is posted after close()
    if (closed_) return;
    items_.push_back(std::move(item));
    if (items_.size() == 1) asio::post(executor_, [self = this->shared_from_this()] { self->deliver(); });
  }

  /// Drops the pending and all later items. Make the first call on the executor, or while that does not run.
  void close() noexcept {
    const std::lock_guard lock(mutex_);
    if (!closed_) closed_ = true;  // a second call may come from another thread, while deliver() reads it
  }

 private:
  void deliver() {
    {
      const std::lock_guard lock(mutex_);
      std::swap(items_, taken_);
    }
    for (Item& each : taken_) {
      if (!closed_) take_(each);
    }
    taken_.clear();
  }

  const asio::any_io_executor executor_;
  const std::function<void(Item&)> take_;
  std::mutex mutex_;
  std::vector<Item> items_;  // while it is not empty, deliver() is posted
  std::vector<Item> taken_;  // used on the executor only
  bool closed_ = false;      // written on the executor only
};

}  // namespace lockstep::detail
