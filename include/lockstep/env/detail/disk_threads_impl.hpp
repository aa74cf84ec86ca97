// The function bodies of lockstep/env/disk_threads.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/disk_threads.hpp"

namespace lockstep::real {

LOCKSTEP_DECL disk_threads::disk_threads(std::size_t count) : count_(count == 0 ? 1 : count) {}

LOCKSTEP_DECL disk_threads::~disk_threads() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  for (std::thread& each : threads_) each.join();
}

LOCKSTEP_DECL void disk_threads::submit(job* added) {
  added->next = nullptr;
  {
    const std::lock_guard lock(mutex_);
    (tail_ ? tail_->next : head_) = added;
    tail_ = added;
    while (threads_.size() < count_) threads_.emplace_back([this] { work(); });
  }
  wake_.notify_one();
}

LOCKSTEP_DECL void disk_threads::work() {
  std::unique_lock lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return head_ || stopping_; });
    if (!head_) return;
    job* const taken = head_;
    head_ = taken->next;
    if (!head_) tail_ = nullptr;
    lock.unlock();
    taken->run(taken);
    lock.lock();
  }
}

}  // namespace lockstep::real
