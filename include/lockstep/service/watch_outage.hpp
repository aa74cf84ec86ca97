// Tells a program that no member serves its watch, which would otherwise look like an idle group.
#pragma once

#include "lockstep/env/alarm.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/service/detail/replies.hpp"

#include <algorithm>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::replicated {

/// The start or the end of a time in which no member serves a watch; see client_options::on_watch_outage.
struct watch_outage {
  std::string topic;     ///< the watch's topic
  bool is_over = false;  ///< the watch has resumed
  std::string text;      ///< human-readable, with the reason
};

namespace detail {

template <environment Env>
class outage_monitor {
 public:
  outage_monitor(Env& env, std::shared_ptr<const basic_rpc_client<Env>> rpc, std::string topic, duration patience,
                 std::function<void(const watch_outage&)> report)
      : env_(env), rpc_(std::move(rpc)), topic_(std::move(topic)), patience_(patience), report_(std::move(report)) {}

  /// The watch has no stream. @param refusal  empty unless a member has answered.
  void searching(std::string refusal = {}) {
    refusal_ = std::move(refusal);
    trial_ends_ = never;
    patience_ends_ = std::min(patience_ends_, saturating_add(env_.now(), patience_));
    alarm_.at(patience_ends_);
  }
  /// A stream is open, but the member may yet refuse it.
  void opened() {
    trial_ends_ = env_.now() + trial;
    alarm_.at(trial_ends_);
  }
  void served() {
    trial_ends_ = patience_ends_ = never;
    if (std::exchange(has_reported_, false)) report_({topic_, true, "the watch has resumed"});
  }

 private:
  static constexpr time_point never = lockstep::detail::never;
  // In an idle group, a member accepts a resumed watch in silence. One without a leader refuses it within this time.
  static constexpr duration trial = default_call_limit + std::chrono::seconds(1);

  time_point sweep(time_point now) {
    if (rpc_->report().state == link_state::closed) return never;
    if (now >= trial_ends_) served();
    if (trial_ends_ != never) return trial_ends_;
    if (now < patience_ends_) return patience_ends_;
    if (!std::exchange(has_reported_, true)) {
      report_({topic_, false, "no member serves the watch: " + (refusal_.empty() ? rpc_->why_down() : refusal_)});
    }
    return never;
  }

  Env& env_;
  const std::shared_ptr<const basic_rpc_client<Env>> rpc_;
  const std::string topic_;
  const duration patience_;
  const std::function<void(const watch_outage&)> report_;
  std::string refusal_;
  time_point patience_ends_ = never;
  time_point trial_ends_ = never;
  bool has_reported_ = false;
  lockstep::detail::alarm<Env> alarm_{env_, [this](time_point now) { return sweep(now); }};
};

}  // namespace detail
}  // namespace lockstep::replicated
