// Shows when a coroutine's frame is destroyed.
#pragma once

#include "lockstep/async/wait_list.hpp"

#include <system_error>

namespace lockstep::test {

/// Counts the destruction of the coroutine frame that contains it.
class frame_mark {
 public:
  explicit frame_mark(int& destroyed) : destroyed_(destroyed) {}
  frame_mark(const frame_mark&) = delete;
  frame_mark& operator=(const frame_mark&) = delete;
  ~frame_mark() { ++destroyed_; }

 private:
  int& destroyed_;
};

inline awaitable<void> wait_in_marked_frame(wait_list& list, int& destroyed) {
  const frame_mark mark(destroyed);
  (void)co_await list.wait();
}

}  // namespace lockstep::test
