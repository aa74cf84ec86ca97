// The function bodies of lockstep/async/detail/parked.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/detail/parked.hpp"
#include "lockstep/base/detail/linkage.hpp"

namespace lockstep::detail {

LOCKSTEP_DECL awaitable<void> parked::wait(const asio::any_io_executor& executor, parked*& named_by) {
  return asio::async_initiate<const asio::use_awaitable_t<>, void()>(start{this, &executor, &named_by}, use_awaitable);
}

LOCKSTEP_DECL awaitable<void> parked::wait_uncancellable(parked*& named_by) {
  return asio::async_initiate<const asio::use_awaitable_t<>, void()>(start{this, nullptr, &named_by}, use_awaitable);
}

LOCKSTEP_DECL void parked::resume_later(const asio::any_io_executor& executor, std::error_code result) {
  leave(result);
  post(executor, batch(this));
}

LOCKSTEP_DECL void parked::post(const asio::any_io_executor& executor, batch&& woken) {
  asio::post(executor, std::move(woken));
}

}  // namespace lockstep::detail
