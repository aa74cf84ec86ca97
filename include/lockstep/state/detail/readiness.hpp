// What makes a member unready in every way of replication: a stalled disk, lag, and an expired certificate.
#pragma once

#include "lockstep/env/sleep.hpp"
#include "lockstep/env/vitals.hpp"
#include "lockstep/log/append_log.hpp"

#include <algorithm>
#include <optional>
#include <string>

namespace lockstep::detail {

inline constexpr duration disk_patience = std::chrono::seconds(2);
inline constexpr duration allowed_lag = std::chrono::seconds(2);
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

/// Notices a committed record that has not been applied for too long.
class lag_watch {
 public:
  explicit lag_watch(duration allowed = allowed_lag) : allowed_(allowed) {}

  /// A leader, maybe this node, has committed up to `commit`. After a start or a snapshot, that is due at once.
  void on_commit(index_t commit, time_point now) noexcept {
    committed_ = std::max(committed_, commit);
    if (!std::exchange(knows_commit_, true)) return owe(now, duration(0));
    if (applied_ >= owed_) owe(now, allowed_);
  }
  /// The node must first apply this much, from its own log or from a snapshot.
  void on_backlog(index_t last, time_point now) noexcept {
    committed_ = std::max(committed_, last);
    knows_commit_ = false;
    owe(now, duration(0));
  }
  /// What was committed during a long catch-up is overdue as well.
  void on_applied(index_t index, time_point now) noexcept {
    const bool has_paid = std::exchange(applied_, index) < owed_ && index >= owed_;
    if (has_paid) owe(now, now - owed_since_ < allowed_ ? allowed_ : duration(0));
  }
  [[nodiscard]] bool lags(time_point now) const noexcept { return applied_ < owed_ && now >= due_at_; }

 private:
  void owe(time_point now, duration within) noexcept {
    owed_ = committed_;
    owed_since_ = now;
    due_at_ = saturating_add(now, within);
  }

  duration allowed_;
  index_t applied_ = 0;
  index_t committed_ = 0;
  index_t owed_ = 0;  // must be applied by due_at_
  bool knows_commit_ = false;
  time_point owed_since_{};
  time_point due_at_{};
};

template <environment Env>
bool has_certificate([[maybe_unused]] Env& env) {
  if constexpr (requires { env.encrypted_by(); }) return env.encrypted_by() != nullptr;
  if constexpr (requires { env.certificate_has_expired(); }) return env.certificate_has_expired().has_value();
  return false;
}

/// How long a member may wait before it looks at its certificate again. A host has thousands of idle ones.
template <environment Env>
duration until_certificate_check([[maybe_unused]] Env& env) {
  if constexpr (requires { env.encrypted_by(); }) {
    constexpr std::chrono::seconds longest(30);
    const std::optional<std::chrono::sys_seconds> expiry = env.encrypted_by()->expiry();
    if (expiry && *expiry > std::chrono::floor<std::chrono::seconds>(env.wall_now()) + longest) return longest;
  }
  return std::chrono::seconds(1);
}

/// Why clients should use another member. Empty: this one is ready.
/// @param own_reason  that of the way of replication, or empty. A stalled disk comes first, because it causes others.
template <environment Env>
std::string why_not_ready(Env& env, bool is_stalled, std::string own_reason) {
  if (is_stalled) return stalled_disk_text;
  if (!own_reason.empty()) return own_reason;
  return certificate_trouble(env);
}

}  // namespace lockstep::detail
