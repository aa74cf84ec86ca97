#include "kit/readiness_log.hpp"

namespace lockstep::examples {

void readiness_log::look(const std::string& why_not, time_point now) {
  const std::optional<member_event> due = report_.look(why_not, now.time_since_epoch());
  if (due && due->is_trouble) log_->warn("this node is not ready: {}", lockstep::detail::without_controls(why_not));
  if (due && !due->is_trouble) log_->info("this node is ready");
}

}  // namespace lockstep::examples
