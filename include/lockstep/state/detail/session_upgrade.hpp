// session_upgrade: decides when a leader outside Raft writes commands as session_records, whose sender becomes
// entry::session. A data_record keeps session 0, so older logs replay as before.
//
// Version 0.3.0 refuses a session_record. A history that has commands therefore begins to use them once all members
// have answered that they know them. A new history uses them from its first command, unless a member has answered that
// it does not: it must not wait for a member that has never been up. A history that has one never goes back.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/env/sleep.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/log/format.hpp"
#include "lockstep/rpc/client.hpp"

#include <map>
#include <set>

namespace lockstep::detail {

inline constexpr const char* checks_purpose = "checks";
inline constexpr rpc_method<rpc_nothing, bool> knows_sessions{2};

template <environment Env>
class session_upgrade {
 public:
  /// The commands of a history.
  enum class history : std::uint8_t { empty, without_sessions, with_sessions };

  session_upgrade(Env& env, rpc_service& service) : env_(env), answered_(env), asking_(env.get_executor()) {
    service.on(knows_sessions, [](rpc_nothing) -> awaitable<bool> { co_return true; });
  }
  void add_member(node_id id, rpc_client_options connection) { others_.emplace(id, std::move(connection)); }

  [[nodiscard]] history applied() const noexcept { return applied_; }
  [[nodiscard]] bool is_new() const noexcept { return applied_ == history::empty; }
  void on_restored(history found) noexcept { applied_ = found; }
  void on_applied(record_kind command) noexcept { applied_ = std::max(applied_, history_of(command)); }

  /// @param last  the kind of the log's last command, if that may not be applied yet.
  [[nodiscard]] record_kind kind_of_next(std::optional<record_kind> last = std::nullopt) const noexcept {
    const history all = last ? std::max(applied_, history_of(*last)) : applied_;
    if (all == history::with_sessions || upgraded_.size() == others_.size()) return session_record;
    return all == history::empty && outdated_.empty() ? session_record : data_record;
  }

  /// A leader calls this before the first command of a history. Silent members delay it by at most 250 ms, and by half
  /// of the time until `deadline`. Cancellation: throws operation_aborted.
  awaitable<void> ask_founders(time_point deadline) {
    const time_point end = env_.now() + std::min<duration>((deadline - env_.now()) / 2, std::chrono::milliseconds(250));
    ask_all();
    while (!asked_.empty() && env_.now() < end) {
      const error_code ended = co_await answered_.wait(end);
      if (is_cancelled(ended)) throw system_error(ended);
    }
  }

  /// Asks each second while the history has no sessions, until it is cancelled.
  awaitable<void> run() {
    asking_.spawn(keep_asking());
    co_await asking_.join_passing_cancellation();
  }

 private:
  static history history_of(record_kind command) noexcept {
    return command == session_record ? history::with_sessions : history::without_sessions;
  }

  awaitable<void> keep_asking() {
    for (;;) {
      if (kind_of_next() != session_record) ask_all();
      co_await sleep_for(env_, std::chrono::seconds(1));
    }
  }
  void ask_all() {
    if (asking_.idle() || asking_.cancelled()) return;  // only run() joins the questions
    for (const auto& each : others_) {
      if (asked_.insert(each.first).second) asking_.spawn(ask(each.first));
    }
  }
  // A new client has no backoff to wait for.
  awaitable<void> ask(node_id id) {
    basic_rpc_client<Env> other(env_, others_.at(id));
    const rpc_result<bool> got = co_await other.call(knows_sessions, rpc_nothing(), duration(0));
    if (got.ok()) {
      upgraded_.insert(id);
      outdated_.erase(id);
    } else if (got.code() == errc::unknown_method) {
      outdated_.insert(id);
      upgraded_.erase(id);
    }
    asked_.erase(id);
    if (asked_.empty()) answered_.notify_all();
    co_await other.close();
  }

  Env& env_;
  std::map<node_id, rpc_client_options> others_;
  history applied_ = history::empty;
  std::set<node_id> asked_;                // and not answered yet
  std::set<node_id> upgraded_, outdated_;  // by their last answers
  timed_waits<Env> answered_;
  task_group asking_;
};

}  // namespace lockstep::detail
