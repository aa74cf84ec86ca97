// The types that a service's state and its list of requests are written with. See lockstep/service.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/service/detail/rules.hpp"
#include "lockstep/service/session_command.hpp"
#include "lockstep/state/change_feed.hpp"

#include <chrono>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>

namespace lockstep::replicated {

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
///
/// A read has no record. Its `session` is 0, and `at` is the last applied position. Its `time` is what the serving
/// member's clock shows now: never before the last record's, but a later read or record may have an earlier one.
struct context {
  session_id session = 0;  ///< the client's session
  log_time time;           ///< the same on every member; never goes back
  position at;             ///< the request's position in the log
  /// The state's `version` that all members had at this record. Guard each change of behaviour with it.
  unsigned version = 0;
};

/// Thrown by the state's apply() or read() to refuse a request, and then by the client's call with the same text.
/// Nothing is rolled back, so throw it before changing the state.
struct LOCKSTEP_VISIBLE rejected : std::runtime_error {
  using runtime_error::runtime_error;
};

/// A rejection with data. The state declares the type of that: `using rejection = Reason;`.
template <class Reason>
struct LOCKSTEP_VISIBLE rejected_for : rejected {
  /// The client's exception gets `cause` as its `reason`, and `text` as its what().
  explicit rejected_for(Reason cause, const std::string& text = "the request was rejected")
      : rejected(text), reason(std::move(cause)) {}
  Reason reason;
};

/// In a service's list: gives a request its number, from 0 to 255. Without one, a request follows the one before it.
template <unsigned Number, class Request>
struct numbered {};

/// In a service's list: a request that the leader refuses. With its type, a member still applies the records that have
/// it. Drop the type once snapshots cover those.
template <unsigned Number, class Request = void>
struct retired {};

/// Collects the changes that a state publishes in apply(), session_ended() or on_deadline().
template <class Change>
class publisher {
 public:
  /// Publishes into a feed, for example in a test of a state.
  /// @param feed  must outlive this.
  explicit publisher(change_feed& feed) noexcept : to_(feed) {}
  /// For the library: also leaves out the fields of a change that the group has not agreed on yet.
  publisher(change_feed& feed, const detail::service_rules& rules) noexcept : to_(feed), rules_(&rules) {}

  /// Encodes a change at once. Watches get it when the current record has been applied.
  /// @param topic  lets clients filter changes. With an empty topic, only watches of all topics get the change.
  void publish(const Change& value, std::string_view topic = {}) {
    bytes_.clear();
    write_value(bytes_, value);
    const detail::part_shape* const as = rules_ ? rules_->smaller(detail::service_part::change) : nullptr;
    if (as) detail::service_rules::narrow_tail(bytes_, 0, as->value);
    to_.publish(topic, as_text(bytes_.view()));
  }

 private:
  change_feed& to_;
  const detail::service_rules* rules_ = nullptr;
  byte_buffer bytes_;
};

}  // namespace lockstep::replicated
