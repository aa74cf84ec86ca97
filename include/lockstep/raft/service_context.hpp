// The arguments that a service's state gets with each request: the context and the publisher. See raft/service.hpp.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/raft/change_feed.hpp"
#include "lockstep/raft/session_command.hpp"

#include <chrono>
#include <string_view>

namespace lockstep::raft {

/// The log's clock. It advances with the leaders' monotonic clocks and ignores the wall clock. See entry::time_ns.
struct log_clock {
  using duration = std::chrono::nanoseconds;
  using rep = duration::rep;
  using period = duration::period;
  using time_point = std::chrono::time_point<log_clock, duration>;
  static constexpr bool is_steady = true;
};
using log_time = log_clock::time_point;

/// The circumstances of a request, which the state gets along with it.
struct context {
  session_id session = 0;  ///< the client's session
  log_time time;           ///< the same on every member; never goes back
  position at;             ///< the request's position in the log
};

/// Collects the changes that a state publishes in apply() or session_ended().
template <class Change>
class publisher {
 public:
  /// @param to  must outlive this.
  explicit publisher(change_feed& to) noexcept : to_(to) {}

  /// @param topic  lets clients filter changes. With an empty topic, only watches of all topics get the change.
  void publish(const Change& what, std::string_view topic = {}) {
    bytes_.clear();
    write_value(bytes_, what);
    to_.publish(topic, as_text(bytes_.view()));
  }

 private:
  change_feed& to_;
  byte_buffer bytes_;
};

}  // namespace lockstep::raft
