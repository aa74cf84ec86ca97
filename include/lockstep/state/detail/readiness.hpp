// What makes a member unready in every way of replication: a stalled disk, and an expired certificate.
#pragma once

#include "lockstep/env/sleep.hpp"
#include "lockstep/env/vitals.hpp"
#include "lockstep/log/append_log.hpp"

#include <algorithm>
#include <optional>
#include <string>

namespace lockstep::detail {

inline constexpr duration disk_patience = std::chrono::seconds(2);
inline constexpr const char* stalled_disk_text = "the disk of this node does not finish a write";

/// Measures how long a disk has owed a write without finishing one. A busy disk that makes progress is not stalled.
class disk_watch {
 public:
  explicit disk_watch(duration patience = disk_patience) : patience_(patience) {}

  [[nodiscard]] duration patience() const noexcept { return patience_; }

  /// The log has finished a sync, or had nothing to sync until now.
  void log_moved(time_point now) noexcept { log_moved_at_ = now; }
  /// These two enclose a single write.
  void begin_write(time_point now) noexcept { writes_since_ = now; }
  void end_write() noexcept { writes_since_.reset(); }

  /// @param log_waits  the log has records that are not durable yet.
  [[nodiscard]] duration waited(bool log_waits, time_point now) const noexcept {
    return now - std::min(log_waits ? log_moved_at_ : now, writes_since_.value_or(now));
  }
  [[nodiscard]] bool is_stalled(bool log_waits, time_point now) const noexcept {
    return (log_waits || writes_since_) && waited(log_waits, now) >= patience_;
  }

  /// For a node that does not see each append: samples the log's writes until it ends, or this is cancelled.
  template <environment Env>
  awaitable<void> sample(Env& env, basic_append_log<Env>& log) {
    for (;;) {
      const error_code ended = co_await log.readable(log.acked().index + 1, visibility::staged);
      if (ended) co_return;
      const position durable = log.acked();
      begin_write(env.now());
      while (log.acked() == durable && log.last() != durable) co_await sleep_for(env, patience_ / 20);
      end_write();
    }
  }

 private:
  duration patience_;
  time_point log_moved_at_{};
  std::optional<time_point> writes_since_;
};

/// Why clients should use another member. Empty: this one is ready.
/// @param own_reason  that of the way of replication, or empty. A stalled disk comes first, because it causes others.
template <environment Env>
std::string why_not_ready(Env& env, bool is_stalled, std::string own_reason) {
  if (is_stalled) return stalled_disk_text;
  if (!own_reason.empty()) return own_reason;
  return certificate_trouble(env);
}

}  // namespace lockstep::detail
