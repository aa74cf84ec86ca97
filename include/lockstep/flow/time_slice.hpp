// time_slice: lets long work share its thread with heartbeats and clients.
#pragma once

#include "lockstep/env/sleep.hpp"

#include <algorithm>

namespace lockstep {

/// Lets long work share its thread with heartbeats and clients.
///
/// @code
/// time_slice slice(env);
/// for (const item& each : backlog) {
///   work_on(each);
///   if (slice.is_over()) co_await slice.yield();
/// }
/// @endcode
///
/// Begins when it is constructed. Thread safety: none.
template <environment Env>
class time_slice {
 public:
  static constexpr duration length = std::chrono::milliseconds(5);

  /// Begins the first slice. `env` must outlive this object.
  explicit time_slice(Env& env) : env_(env), began_(now()) {}

  /// Cheap enough to ask after each record.
  [[nodiscard]] bool is_over() const { return spent() >= length; }
  /// The time since this slice began, by the environment's coarse clock if it has one.
  [[nodiscard]] duration spent() const { return now() - began_; }

  /// Pauses for a small part of the time spent, and begins the next slice. One turn of the loop would not do: a request
  /// passes through a dozen handlers, and would wait for a whole slice before each.
  /// Cancellation: throws operation_aborted.
  awaitable<void> yield() {
    co_await sleep_for(env_, std::min<duration>(spent() / 50, std::chrono::milliseconds(3)));
    began_ = now();
  }

 private:
  [[nodiscard]] time_point now() const {
    if constexpr (requires { env_.coarse_now(); }) {
      return env_.coarse_now();
    } else {
      return env_.now();
    }
  }

  Env& env_;
  time_point began_;
};

}  // namespace lockstep
