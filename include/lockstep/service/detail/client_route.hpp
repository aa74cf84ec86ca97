// client_route: the connection of a raft::client, and its search for the leader.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/service/detail/member_tracker.hpp"
#include "lockstep/service/leader_route.hpp"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>

namespace lockstep::replicated::detail {

/// Finds the leader by asking the known members.
template <environment Env>
class client_route final : public basic_leader_route<Env> {
 public:
  client_route(Env& env, const rpc_client_options& options)
      : basic_leader_route<Env>(env),
        tracker_(env, std::make_shared<basic_rpc_client<Env>>(env, options), options.where),
        search_(env),
        pause_(least_pause, longest_pause) {}

  [[nodiscard]] basic_rpc_client<Env>& rpc() noexcept { return rpc_; }
  [[nodiscard]] member_tracker<Env>& tracker() noexcept { return tracker_; }
  [[nodiscard]] group_id group() const noexcept { return check_.group(); }
  [[nodiscard]] bool is_leaderless() const noexcept {
    return is_leaderless_ || (was_refused_ && search_.is_under_way());
  }
  /// Null unless a connection is open, and known to be to the client's group.
  [[nodiscard]] std::shared_ptr<basic_rpc_peer<Env>> checked_connection() {
    tracker_.note_use();
    std::shared_ptr<basic_rpc_peer<Env>> peer = rpc_.open_connection();
    return check_.has_passed(peer) ? peer : nullptr;
  }

  awaitable<group_answer> ask_once(std::uint32_t method, bytes_view arguments, duration limit) override;
  awaitable<bool> find_leader(time_point deadline) override;

 private:
  static constexpr duration least_pause = std::chrono::milliseconds(10);
  static constexpr duration longest_pause = std::chrono::milliseconds(200);

  awaitable<rpc_status> call(std::uint32_t method, bytes_view arguments, byte_buffer& result, duration limit);
  static awaitable<rpc_status> require_leader(basic_rpc_peer<Env>& peer, duration limit);
  awaitable<void> locate_leader(time_point deadline);

  member_tracker<Env> tracker_;
  group_check<Env>& check_ = tracker_.check();
  basic_rpc_client<Env>& rpc_ = *tracker_.rpc();
  single_flight<Env> search_;
  std::weak_ptr<basic_rpc_peer<Env>> to_leader_;  // the connection that has last taken a proposal
  bool was_redirected_ = false;                   // since the last successful answer
  bool is_leaderless_ = false;                    // as the last member that was asked has said
  bool was_refused_ = false;                      // as not_leader, since the last successful answer
  std::uint32_t lost_method_ = 0;                 // of the last call that has found no leader
  backoff pause_;
};

/// Translates the outcome of an rpc call into a group_answer.
inline group_answer answer_of(std::uint32_t method, const rpc_status& status, bytes_view result) {
  group_answer answer;
  if (status.ok()) {
    field_reader from(result);
    answer.at = from.at();
    answer.result.append(from.rest());
    if (!from.good()) answer.error = errc::malformed;
    return answer;
  }
  if (status.code() == errc::overloaded) {
    answer = busy_answer();
    answer.is_queue_full = true;
    return answer;
  }
  answer.text = status.text();
  if (status.code() != errc::remote_failure) {
    // This includes unknown_method: if this member serves no clients, another one may.
    answer.error = status.outcome_unknown() ? errc::timed_out : errc::not_leader;
    answer.outcome_unknown = status.outcome_unknown();
    const bool is_too_new = status.code() == errc::unknown_method && method >= shape_method;  // for an older release
    if (status.code() == errc::frame_too_large || is_too_new) answer.error = status.code();
    return answer;
  }
  answer.cause = lockstep::detail::cause_in(answer.text);
  if (method == propose_method && answer.cause == lockstep::detail::refusal_cause::result_too_large) {
    answer.error = errc::answer_lost;
    answer.outcome_unknown = true;
    answer.text = "the command was applied, but its " + answer.text;
    return answer;
  }
  answer.is_unsupported = status.remote_code() == refused_shape;
  switch (status.remote_code()) {
    case refused_not_leader: answer.error = errc::not_leader; break;
    case refused_overloaded: return busy_answer();
    case refused_unknown:
      answer.error = errc::timed_out;
      answer.outcome_unknown = true;
      break;
    case refused_session: answer.error = errc::overloaded; break;
    case refused_request: answer.error = generic_error(std::errc::invalid_argument); break;
    default: answer.error = errc::remote_failure;
  }
  return answer;
}

template <environment Env>
awaitable<rpc_status> client_route<Env>::call(std::uint32_t method, bytes_view arguments, byte_buffer& result,
                                              duration limit) {
  std::shared_ptr<basic_rpc_peer<Env>> peer = checked_connection();
  rpc_status status;
  if (!peer) {
    const time_point deadline = saturating_add(this->env().now(), limit);
    const auto left = [this, deadline] {
      return std::max<duration>(deadline - this->env().now(), std::chrono::milliseconds(1));
    };
    this->note_detour(rpc_.why_down());
    peer = co_await rpc_.connection(deadline);
    if (!peer) co_return rpc_status(errc::closed, 0, rpc_.why_down());
    status = co_await check_.check(rpc_, peer, left());
    limit = left();
  }
  if (status.ok() && method == propose_method && arguments.size() >= long_record_bytes && to_leader_.lock() != peer) {
    const time_point began = this->env().now();
    status = co_await require_leader(*peer, limit);
    limit = std::max<duration>(limit - (this->env().now() - began), std::chrono::milliseconds(1));
  }
  // Not rpc_.call(), which may go on to a connection that is not checked.
  if (status.ok()) status = co_await peer->call(method, arguments, result, limit);
  if (method == propose_method) {
    if (status.ok()) to_leader_ = peer;
    if (status.remote_code() == refused_not_leader) to_leader_.reset();
  }
  co_return status;
}

// A follower refuses a long command only when all of it has arrived, and no keepalive finds the leader meanwhile.
template <environment Env>
awaitable<rpc_status> client_route<Env>::require_leader(basic_rpc_peer<Env>& peer, duration limit) {
  byte_buffer result;
  const rpc_status status = co_await peer.call(find_leader_method, {}, result, limit);
  const std::optional<group_view> group = status.ok() ? read_value<group_view>(result.view()) : std::nullopt;
  if (status.outcome_unknown()) co_return rpc_status(errc::closed, 0, status.message());  // the command was not sent
  if (!group || peer.peer().node == 0 || group->leader == peer.peer().node) co_return rpc_status();
  co_return rpc_status(errc::remote_failure, refused_not_leader, "this node does not lead");
}

template <environment Env>
awaitable<group_answer> client_route<Env>::ask_once(std::uint32_t method, bytes_view arguments, duration limit) {
  byte_buffer result;
  // The search leaves each member in turn, and a command on such a connection would end with an unknown outcome.
  rpc_status status;
  if (is_leaderless() && method == propose_method) {
    status = rpc_status(errc::remote_failure, refused_not_leader, "no leader is known");
  } else {
    status = co_await call(method, arguments, result, limit);
  }
  group_answer answer = answer_of(method, status, result.view());
  const bool is_lost = answer.error == errc::not_leader || answer.error == errc::timed_out;
  if (is_lost && method != stale_read_method && method != any_shape_method) {
    lost_method_ = method;
    tracker_.seek_leader(true);
    answer.text = check_.explain(rpc_, std::move(answer.text));
  }
  if (answer.ok()) {
    if (method == lost_method_) tracker_.seek_leader(false);
    pause_.reset();
    was_redirected_ = was_refused_ = false;
    if (method == propose_method || method == read_method) check_.note_service(answer.at.epoch);
  } else if (status.code() == errc::remote_failure && status.remote_code() == refused_not_leader) {
    was_refused_ = true;
  }
  co_return answer;
}

template <environment Env>
awaitable<bool> client_route<Env>::find_leader(time_point deadline) {
  if (rpc_.report().state == link_state::closed) co_return false;
  if (search_.is_under_way()) {
    const error_code ended = co_await search_.wait(deadline);
    if (is_cancelled(ended)) throw system_error(ended, "raft client");
    co_return true;
  }
  const typename single_flight<Env>::turn mine(search_);
  co_await locate_leader(deadline);
  co_return true;
}

template <environment Env>
awaitable<void> client_route<Env>::locate_leader(time_point deadline) {
  byte_buffer result;
  const address asked = rpc_.where();
  const rpc_status status =
      co_await call(find_leader_method, {}, result, std::max(deadline - this->env().now(), duration(1)));
  if (!status.ok() && this->env().now() >= deadline) co_return;  // other calls may wait longer for this member
  const std::optional<group_view> group = status.ok() ? read_value<group_view>(result.view()) : std::nullopt;
  tracker_.seek_leader(false);
  if (group) check_.learn(rpc_, *group);
  const bool has_leader = group && check_.knows_leader();
  const bool has_asked_leader = has_leader && rpc_.where() == asked && check_.is_at_leader(rpc_);
  const bool was_leaderless = std::exchange(is_leaderless_, group && group->leader == 0);
  if (was_leaderless && has_asked_leader) co_return;
  if (has_leader && !has_asked_leader) {
    check_.follow_leader(rpc_);
    if (!std::exchange(was_redirected_, true)) co_return;
  } else if (!has_leader && rpc_.where() == asked && status.code() != errc::overloaded) {
    rpc_.go_on();
  }
  // Back off: the reported leader may be not ready yet, or already deposed.
  typename Env::timer pause(this->env());
  pause.expires_at(std::min(deadline, this->env().now() + pause_.next(this->env().random())));
  if (const error_code cancelled = co_await pause.wait()) throw system_error(cancelled, "raft client");
}

}  // namespace lockstep::replicated::detail

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::replicated::detail::client_route<Env>> = true;
