// mirror(): keeps a log equal to one in another process, from the first copy on, and through lost connections.
#pragma once

#include "lockstep/base/member_event.hpp"
#include "lockstep/catchup/follower.hpp"
#include "lockstep/rpc/link.hpp"

#include <exception>
#include <functional>
#include <string>
#include <utility>

namespace lockstep::catchup {

/// A follower's options, with the names under which the source is served.
struct mirror_options : follower_options {
  // Not an aggregate: g++ 12 destroys aggregate temporaries twice in expressions with co_await.
  mirror_options() {}

  std::string purpose = "log";  ///< as the source is served
  std::string cluster;          ///< likewise
  /// Learns why the copy stands still, when it has caught up again, and of records that were set aside. Must not throw.
  std::function<void(const member_event&)> on_event;
};

}  // namespace lockstep::catchup

namespace lockstep::detail {

class mirror_events final : public follower_events {
 public:
  explicit mirror_events(const catchup::mirror_options& options) : options_(options) {}

  void interrupted(const std::string& why) {
    if (std::exchange(trouble_, why) != why) report_event(options_.on_event, member_event::about::peer, true, why);
  }
  void caught_up(const position& at) override {
    if (std::exchange(trouble_, {}).empty()) return;
    report_event(options_.on_event, member_event::about::peer, false,
                 "caught up at record " + std::to_string(at.index));
  }
  awaitable<void> diverged(position /*common*/, index_t first, index_t last, std::string saved_to) override {
    if (saved_to.empty()) co_return;
    report_event(options_.on_event, member_event::about::divergence, true,
                 "records " + std::to_string(first) + " to " + std::to_string(last) + " are saved in " + saved_to);
  }

 private:
  const catchup::mirror_options& options_;
  std::string trouble_;
};

/// Whether each further attempt to follow would fail in the same way.
inline bool needs_operator(const error_code& error) {
  for (const errc each : {errc::diverged, errc::stale_epoch, errc::snapshot_required, errc::log_failed,
                          errc::record_too_large, errc::frame_too_large, errc::wrong_cluster, errc::unknown_method}) {
    if (error == each) return true;
  }
  return false;
}

}  // namespace lockstep::detail

namespace lockstep::catchup {

/// Follows the log at `source` until it is cancelled. It waits out an absent or failing source, and a full disk.
///
/// @code
/// catchup_source source(env, log);
/// co_await serve(env, where, served_as("log", source));   // at the original
/// co_await catchup::mirror(env, copy, where);             // at the copy
/// @endcode
///
/// basic_follower has the guarantees. Read the copy with a cursor; no other code may change it.
///
/// @param log  must stay open until this has ended.
/// @throws system_error if an operator must act: diverged, stale_epoch or snapshot_required (docs/catchup.md);
///   wrong_cluster or unknown_method: that address serves no such log; record_too_large, frame_too_large; log_failed.
/// Cancellation: throws operation_aborted. Received records are kept.
template <environment Env>
awaitable<void> mirror(Env& env, basic_append_log<Env>& log, address source,
                       mirror_options options = mirror_options()) {
  lockstep::detail::mirror_events events(options);
  basic_follower<Env> follower(env, log, events, options);
  std::optional<system_error> failure;
  wait_list failed(env.get_executor());
  link_options linking;
  linking.channel.purpose = options.purpose;
  linking.channel.cluster = options.cluster;
  linking.channel.max_frame_bytes = std::max(linking.channel.max_frame_bytes, 2 * log.options().max_payload_bytes);
  linking.on_change = [&](const link_report& now) {
    if (now.state != link_state::waiting || !now.error || is_cancelled(now.error)) return;
    if (!lockstep::detail::needs_operator(now.error)) return events.interrupted(now.text);
    failure.emplace(now.error, now.text);
    failed.notify_all();
  };
  const auto throw_failure = [&]() -> awaitable<void> {
    while (!failure) (void)co_await failed.wait();
    throw system_error(*failure);
  };
  basic_link<Env> link(env, std::move(source), linking, [&](basic_channel<Env>& from) { return follower.run(from); });
  task_group running(env.get_executor());
  running.spawn(link.run());
  running.spawn(throw_failure());
  co_await running.join_passing_cancellation();
  throw system_error(asio::error::operation_aborted);
}

}  // namespace lockstep::catchup
