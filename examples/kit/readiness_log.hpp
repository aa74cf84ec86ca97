// readiness_log: logs why a node is not ready, in the words of its /readyz.
#pragma once

#include <lockstep/env/env.hpp>

#include <spdlog/spdlog.h>

#include <memory>
#include <optional>
#include <set>
#include <string>

namespace lockstep::examples {

/// Warns when a node has not been ready for 3 s, which an ordinary election does not take. Until the node is ready
/// again, it logs each further reason once, and at most one in 3 s. Thread safety: none.
class readiness_log {
 public:
  /// How often to call look().
  static constexpr duration period = std::chrono::seconds(1);

  explicit readiness_log(std::shared_ptr<spdlog::logger> to) : log_(std::move(to)) {}

  /// @param why_not  empty: the node is ready.
  void look(const std::string& why_not, time_point now);

 private:
  std::shared_ptr<spdlog::logger> log_;
  std::optional<time_point> due_;  // set while the node is not ready
  std::set<std::string> logged_;
};

}  // namespace lockstep::examples
