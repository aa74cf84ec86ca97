// The retries by which a request reaches a group's leader.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/flow/admission_queue.hpp"
#include "lockstep/quorum/confchange.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/detail/limits.hpp"
#include "lockstep/state/group_answer.hpp"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <system_error>
#include <utility>

namespace lockstep::replicated {

/// Sends a request to a group's leader, and retries when the leader changes. A derived class makes the single attempts,
/// and finds the next leader.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_leader_route {
 public:
  /// Measures deadlines by the clock of `env`.
  /// @param env  must outlive this.
  explicit basic_leader_route(Env& env) : env_(env) {}
  basic_leader_route(const basic_leader_route&) = delete;
  virtual ~basic_leader_route() = default;

  /// Retries until it gets an answer or `deadline` passes. A request that is not idempotent needs a sequence number
  /// (command_session.hpp).
  /// @param method  see group_calls.hpp.
  /// @param arguments  must stay valid until this completes.
  /// Cancellation: throws operation_aborted; the outcome is unknown.
  awaitable<group_answer> ask(std::uint32_t method, bytes_view arguments, time_point deadline) {
    return keep_asking(method, arguments, deadline, call_effect::not_applied);
  }
  /// As ask(), after an attempt elsewhere that has ended with the effect `earlier_effect`.
  awaitable<group_answer> keep_asking(std::uint32_t method, bytes_view arguments, time_point deadline,
                                      call_effect earlier_effect);

  /// Adds, promotes or removes a member, or changes its address. Idempotent.
  awaitable<group_answer> change(replicated::change member_change, duration limit);
  /// Transfers leadership to `successor`. Completes when the transfer has begun.
  awaitable<group_answer> transfer(node_id successor, duration limit);

  /// Rises with each retry, and whenever a request waits for a connection.
  [[nodiscard]] std::uint64_t detours() const noexcept { return detours_; }
  /// The answer to a request whose time has run out while it waited behind others of this client.
  [[nodiscard]] group_answer unsent_answer() const;

 protected:
  /// Makes one attempt at the presumed leader. It must end when that node is silent, or no longer leads.
  virtual awaitable<group_answer> ask_once(std::uint32_t method, bytes_view arguments, duration limit) = 0;
  /// Waits after a failed attempt until a retry makes sense. @return false to give up.
  virtual awaitable<bool> find_leader(time_point deadline) = 0;

  [[nodiscard]] Env& env() const noexcept { return env_; }
  void note_detour(std::string reason) {
    ++detours_;
    why_lost_ = std::move(reason);
  }

 private:
  Env& env_;
  std::uint64_t detours_ = 0;
  std::optional<std::string> why_lost_;
};

// --- implementation

template <environment Env>
group_answer basic_leader_route<Env>::unsent_answer() const {
  if (!why_lost_) return busy_answer();
  group_answer lost;
  lost.error = errc::not_leader;
  lost.text = *why_lost_;
  return lost;
}

template <environment Env>
awaitable<group_answer> basic_leader_route<Env>::keep_asking(std::uint32_t method, bytes_view arguments,
                                                             time_point deadline, call_effect earlier_effect) {
  bool doubtful = false;
  for (;;) {
    group_answer answer;
    if (std::exchange(earlier_effect, call_effect::not_applied) == call_effect::not_applied) {
      const duration left = std::max<duration>(deadline - env_.now(), std::chrono::milliseconds(1));
      answer = co_await ask_once(method, arguments, left);
    } else {
      answer.error = errc::timed_out;
      answer.outcome_unknown = true;
    }
    answer.was_doubtful = doubtful;
    doubtful = doubtful || answer.outcome_unknown;
    const bool is_lost = answer.error == errc::not_leader || answer.error == errc::timed_out;
    const bool insists = answer.is_busy && (doubtful || answer.is_queue_full || deadline == time_point::max());
    bool retries = (is_lost || insists) && env_.now() < deadline;
    if (retries) ++detours_;
    if (retries && answer.error == errc::not_leader) why_lost_ = answer.text;  // a busy leader times out too
    if (!is_lost) why_lost_.reset();
    if (retries) retries = co_await find_leader(deadline);
    if (retries && env_.now() < deadline) continue;
    // An earlier attempt may have taken effect and caused this rejection.
    if (!answer.ok() && doubtful && !answer.outcome_unknown && answer.error != errc::unknown_method) {
      answer.error = errc::timed_out;
      answer.outcome_unknown = true;
    }
    co_return answer;
  }
}

template <environment Env>
awaitable<group_answer> basic_leader_route<Env>::change(replicated::change member_change, duration limit) {
  change_list list;
  list.changes.push_back(std::move(member_change));
  byte_buffer arguments;
  encode_changes(arguments, list);
  co_return co_await ask(change_method, arguments.view(), saturating_add(env_.now(), limit));
}

template <environment Env>
awaitable<group_answer> basic_leader_route<Env>::transfer(node_id successor, duration limit) {
  byte_buffer arguments;
  field_writer(arguments).number(successor);
  co_return co_await ask(transfer_method, arguments.view(), saturating_add(env_.now(), limit));
}

}  // namespace lockstep::replicated

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::replicated::basic_leader_route<Env>> = true;
