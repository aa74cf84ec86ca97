// env_threads: threads that each run an io_context with a real::env, for blocks that use several cores (raft/host.hpp).
#pragma once

#include "lockstep/base/detail/os/thread.hpp"
#include "lockstep/env/real.hpp"

#include LOCKSTEP_ASIO(asio/executor_work_guard.hpp)
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <cstddef>
#include <list>
#include <vector>

namespace lockstep::real {

/// Threads that each run an io_context with a real::env, for blocks that use several cores.
/// Close the blocks that use these environments before the destructor, which stops and joins the threads.
class env_threads {
 public:
  /// @param first  the caller's environment, which counts as the first of `count`.
  env_threads(env& first, std::size_t count, const env_options& options = {});

  /// Use each environment on its own executor only.
  [[nodiscard]] const std::vector<env*>& all() const noexcept { return all_; }

 private:
  struct running {
    explicit running(const env_options& options);
    running(const running&) = delete;
    ~running();

    asio::io_context io{1};
    asio::executor_work_guard<asio::io_context::executor_type> idle{io.get_executor()};
    env environment;
    detail::os::thread thread{[this] { io.run(); }};
  };

  std::list<running> others_;
  std::vector<env*> all_;
};

}  // namespace lockstep::real

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/env_threads_impl.hpp"
#endif
