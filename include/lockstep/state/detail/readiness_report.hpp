// readiness_report: decides when a log says why a member is not ready. Pure.
#pragma once

#include "lockstep/base/member_event.hpp"
#include "lockstep/base/time.hpp"

#include <optional>
#include <set>

namespace lockstep::detail {

/// Warns when a member has not been ready for 3 s, which an ordinary election does not take. Until the member is ready
/// again, it gives each further reason once, and at most one in 3 s.
class readiness_report {
 public:
  /// Call it about once a second. @param why_not  empty: the member is ready.
  std::optional<member_event> look(const std::string& why_not, instant now) {
    constexpr instant patience = std::chrono::seconds(3);
    constexpr std::size_t most_reasons = 100;
    constexpr member_event::about about = member_event::about::own_trouble;
    if (why_not.empty()) {
      due_.reset();
      if (std::exchange(reported_, {}).empty()) return std::nullopt;
      return member_event{about, false, "this node is ready"};
    }
    if (!due_) due_ = now + patience;
    if (now < *due_ || reported_.contains(why_not)) return std::nullopt;
    if (reported_.size() == most_reasons) reported_.clear();
    reported_.insert(why_not);
    due_ = now + patience;
    return member_event{about, true, "this node is not ready: " + without_controls(why_not)};
  }

 private:
  std::optional<instant> due_;  // set while the member is not ready
  std::set<std::string> reported_;
};

}  // namespace lockstep::detail
