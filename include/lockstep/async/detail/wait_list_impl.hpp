// The function bodies of lockstep/async/wait_list.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/wait_list.hpp"
#include "lockstep/base/detail/linkage.hpp"

namespace lockstep {

LOCKSTEP_DECL wait_list::wait_list(asio::any_io_executor executor)
    : member(executor, [](member* self) { static_cast<wait_list*>(self)->destroy_waiting(); }),
      executor_(std::move(executor)) {}

LOCKSTEP_DECL awaitable<error_code> wait_list::wait() {
  place self;
  co_await wait_at(self);
  co_return self.result();
}

LOCKSTEP_DECL awaitable<void> wait_list::wait_at(place& waiter) {
  return detail::initiate_wait<void()>(start_waiting{this, &waiter, true});
}

LOCKSTEP_DECL awaitable<error_code> wait_list::wait_uncancellable() {
  place self;
  co_await detail::initiate_wait<void()>(start_waiting{this, &self, false});
  co_return self.result();
}

LOCKSTEP_DECL void wait_list::destroy_waiting() {
  const batch dying(std::move(waiting_));
  for (place* each = dying.nodes.head; each; each = each->next_) each->list_ = nullptr;
}

LOCKSTEP_DECL void wait_list::resume(list&& woken, error_code result) {
  for (place* each = woken.head; each; each = each->next_) {
    each->list_ = nullptr;
    each->result_ = result;
  }
  asio::post(executor_, batch(std::move(woken)));
}

}  // namespace lockstep
