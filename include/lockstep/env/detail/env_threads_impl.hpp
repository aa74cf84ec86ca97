// The function bodies of lockstep/env/env_threads.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/env_threads.hpp"

namespace lockstep::real {

LOCKSTEP_DECL env_threads::env_threads(env& first, std::size_t count, const env_options& options) : all_{&first} {
  while (all_.size() < count) all_.push_back(&others_.emplace_back(options).environment);
}

LOCKSTEP_DECL env_threads::running::running(const env_options& options) : environment(io.get_executor(), options) {}

LOCKSTEP_DECL env_threads::running::~running() {
  io.stop();
  thread.join();
}

}  // namespace lockstep::real
