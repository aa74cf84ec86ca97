// readiness_log: logs why a node is not ready, in the words of its /readyz.
#pragma once

#include <lockstep/env/env.hpp>
#include <lockstep/state/detail/readiness_report.hpp>

#include <spdlog/spdlog.h>

#include <memory>
#include <string>

namespace lockstep::examples {

/// Thread safety: none.
class readiness_log {
 public:
  /// How often to call look().
  static constexpr duration period = std::chrono::seconds(1);

  explicit readiness_log(std::shared_ptr<spdlog::logger> to) : log_(std::move(to)) {}

  /// @param why_not  empty: the node is ready.
  void look(const std::string& why_not, time_point now);

 private:
  std::shared_ptr<spdlog::logger> log_;
  lockstep::detail::readiness_report report_;
};

}  // namespace lockstep::examples
