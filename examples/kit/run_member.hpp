// run_to_end() for a program with a Raft node. When the node finds its files damaged, the program starts over.
#pragma once

#include <lockstep/raft/heal.hpp>

#include "kit/logging.hpp"
#include "kit/run.hpp"

namespace lockstep::examples {

inline void run_member_to_end(const std::function<awaitable<void>(real::env&, stop_signal&)>& work) {
  run_to_end([&work](real::env& env, stop_signal& signal) {
    return raft::heal([&] { return work(env, signal); }, warn_of_damage);
  });
}

}  // namespace lockstep::examples
