// The function bodies of lockstep/env/disk_threads.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/disk_threads.hpp"

#include <algorithm>
#include <chrono>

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
    has_jobs_.store(true, std::memory_order_relaxed);
    while (threads_.size() < count_) threads_.emplace_back([this] { work(); });
  }
  wake_.notify_one();
}

// Waking a thread on an idle virtual processor can take a quarter as long as a sync. Fails if no job comes soon, or if
// another thread runs meanwhile: a job would then have to wait for the end of that thread's time slice.
LOCKSTEP_DECL bool disk_threads::poll_for_job() const noexcept {
  using clock = std::chrono::steady_clock;
  constexpr std::chrono::microseconds longest(300), longest_turn(25);
  const clock::time_point began = clock::now();
  for (clock::time_point before = began; !has_jobs_.load(std::memory_order_relaxed);) {
    std::this_thread::yield();
    const clock::time_point now = clock::now();
    if (now - began >= longest || now - before >= longest_turn) return false;
    before = now;
  }
  return true;
}

LOCKSTEP_DECL void disk_threads::work() {
  unsigned backoff = 0;  // jobs without polling after a failed poll; it grows unless nearly all polls succeed
  unsigned until_polling = 0;
  std::unique_lock lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return head_ || stopping_; });
    if (!head_) return;
    job* const taken = head_;
    head_ = taken->next;
    if (!head_) tail_ = nullptr;
    has_jobs_.store(head_ != nullptr, std::memory_order_relaxed);
    lock.unlock();
    taken->run(taken);
    if (until_polling != 0) {
      --until_polling;
    } else if (!has_jobs_.load(std::memory_order_relaxed)) {
      const bool has_succeeded = poll_for_job();
      backoff = has_succeeded ? backoff * 7 / 8 : std::min(4 * backoff + 1, 4096U);
      if (!has_succeeded) until_polling = backoff;
    }
    lock.lock();
  }
}

}  // namespace lockstep::real
