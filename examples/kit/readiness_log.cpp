#include "kit/readiness_log.hpp"

#include <lockstep/base/member_event.hpp>

namespace lockstep::examples {

void readiness_log::look(const std::string& why_not, time_point now) {
  constexpr duration patience = std::chrono::seconds(3);
  constexpr std::size_t most_reasons = 100;
  if (why_not.empty()) {
    if (!logged_.empty()) log_->info("this node is ready");
    logged_.clear();
    due_.reset();
    return;
  }
  if (!due_) due_ = now + patience;
  if (now < *due_ || logged_.contains(why_not)) return;
  if (logged_.size() == most_reasons) logged_.clear();
  logged_.insert(why_not);
  due_ = now + patience;
  log_->warn("this node is not ready: {}", lockstep::detail::without_controls(why_not));
}

}  // namespace lockstep::examples
