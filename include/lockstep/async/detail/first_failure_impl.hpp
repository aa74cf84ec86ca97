// The function bodies of lockstep/async/first_failure.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/base/detail/linkage.hpp"

namespace lockstep {

LOCKSTEP_DECL awaitable<void> first_failure::of(awaitable<void> step) {
  try {
    co_await std::move(step);
  } catch (...) {
    if (!kept_) kept_ = std::current_exception();
  }
}

}  // namespace lockstep
