// The function bodies of lockstep/async/detail/parked.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/detail/parked.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/base/detail/linkage.hpp"

namespace lockstep::detail {

LOCKSTEP_DECL awaitable<void> parked::wait(const asio::any_io_executor& executor, parked*& named_by) {
  return initiate_wait<void()>(start{this, &executor, &named_by});
}

LOCKSTEP_DECL awaitable<void> parked::wait_uncancellable(parked*& named_by) {
  return initiate_wait<void()>(start{this, nullptr, &named_by});
}

LOCKSTEP_DECL void parked::resume_later(const asio::any_io_executor& executor, error_code result) {
  leave(result);
  post(executor, batch(this));
}

LOCKSTEP_DECL void parked::post(const asio::any_io_executor& executor, batch&& woken) {
  asio::post(executor, std::move(woken));
}

}  // namespace lockstep::detail
