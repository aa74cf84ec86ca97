// member_leading: the decisions that a member makes only as the leader. It writes the records that no client asks for,
// ticks, upgrades and those that begin a history, and refuses the requests that must not enter the log.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/service/detail/history_record.hpp"
#include "lockstep/service/engine.hpp"

#include <string>
#include <tuple>

namespace lockstep::replicated::detail {

template <environment Env>
class member_leading {
 public:
  member_leading(Env& env, basic_engine<Env>& engine, const machine_access& machine, std::uint32_t max_sessions,
                 std::uint32_t max_response_bytes)
      : env_(env),
        engine_(engine),
        machine_(machine),
        max_sessions_(max_sessions),
        max_response_bytes_(max_response_bytes) {}

  /// Call it after each change of the node. Starts the writing of a record in `tasks` if one is due.
  /// @return when to call it again even if nothing changes.
  time_point look(task_group& tasks);

  /// Whether admit() and allowed() may be used. If not, wait for a change of the node.
  [[nodiscard]] bool is_ready();

  /// Decides whether a client's session_request may enter the log, and may replace it by a view of `rewritten`.
  /// @return false, with the reason in `refusal`.
  bool admit(bytes_view& request, byte_buffer& rewritten, group_answer& refusal);
  /// Answers a long command that was applied already, so that its copy does not take the links again.
  bool answer_repetition(bytes_view request, group_answer& answer) const;
  /// The requests that a service's clients may send. Empty if the machine is no service.
  [[nodiscard]] std::string allowed() const { return machine_.service ? plan_.allowed.text() : std::string(); }
  [[nodiscard]] const std::string& blocked() const noexcept { return plan_.blocked; }

 private:
  void plan_if_changed(const engine_status& status);
  [[nodiscard]] bool may_name_history(const engine_status& status) const {
    const group_id named = machine_.table->group();
    return status.history != 0 && named != status.history && (named != 0 || all_know_history_);
  }
  /// Whether the table has the sessions of an earlier group. The history record must then precede all requests.
  [[nodiscard]] bool must_name_history(const engine_status& status) const {
    return (status.has_predecessor || machine_.table->group() != 0) && may_name_history(status);
  }
  [[nodiscard]] std::string history_record(const engine_status& status) {
    return next_history(*machine_.table, status.history, status.has_predecessor, env_.random());
  }
  [[nodiscard]] std::string next_record(const engine_status& status);
  [[nodiscard]] std::optional<std::uint64_t> next_deadline_ns(std::uint64_t now_ns) const;
  awaitable<void> write(std::string record);

  Env& env_;
  basic_engine<Env>& engine_;
  const machine_access& machine_;
  const std::uint32_t max_sessions_;
  const std::uint32_t max_response_bytes_;

  std::tuple<epoch_t, index_t, std::uint64_t, std::uint64_t> planned_for_;  // term, members, announcements, writes
  bool all_have_features_ = false;
  bool all_know_history_ = false;
  shape_plan plan_;
  bool allows_all_ = false;

  bool is_writing_ = false;
  std::uint64_t writes_ = 0;
  time_point write_again_at_{};
};

template <environment Env>
void member_leading<Env>::plan_if_changed(const engine_status& status) {
  const auto now = std::tuple(status.term, status.members_index, status.announcements, writes_);
  if (std::exchange(planned_for_, now) == now) return;
  std::vector<std::pair<node_id, std::string>> shapes;
  const std::vector<announcement> others = engine_.announcements();
  for (const announcement& each : others) {
    if (each.text) shapes.emplace_back(each.member, each.text->substr(each.text->find('\n') + 1));
  }
  const support of_shapes = support_for(others, "1");
  all_have_features_ = of_shapes == support::whole;
  // A release that knows the record has founded a successor, so that need not wait for a member that is down.
  all_know_history_ = support_for(others, "history") >= (status.has_predecessor ? support::unheard : support::whole);
  const service_rules* const service = machine_.service;
  if (!service) return;
  // A new group need not wait for a founder that is down. If that one does not fit, it stops at the first record.
  const bool is_new = machine_.table->time_ns() == 0;
  plan_ = plan_shapes(service->own(), service->agreed(), shapes,
                      all_have_features_ || (is_new && of_shapes == support::unheard));
  service->retire_in(plan_.allowed);
  allows_all_ = plan_.allowed.text(with_names::no) == service->own().text(with_names::no);
}

template <environment Env>
bool member_leading<Env>::is_ready() {
  const engine_status status = engine_.status();
  if (!status.is_established) return false;
  plan_if_changed(status);
  if (must_name_history(status)) return false;
  return plan_.next.empty();
}

// --- records of the leader

template <environment Env>
std::string member_leading<Env>::next_record(const engine_status& status) {
  if (status.owes_first_record) {
    const bool begins_history = machine_.table->group() == 0 || status.may_lack_records;
    return begins_history ? history_record(status) : std::string();
  }
  if (must_name_history(status)) return history_record(status);
  return plan_.next.empty() ? std::string(tick_request) : std::string(upgrade_request) + plan_.next;
}

template <environment Env>
time_point member_leading<Env>::look(task_group& tasks) {
  const engine_status status = engine_.status();
  if (is_writing_ || !(status.is_established || status.owes_first_record)) return time_point::max();
  if (status.is_established) plan_if_changed(status);
  const time_point now = env_.now();
  time_point due = write_again_at_;
  if (status.is_established && plan_.next.empty() && !must_name_history(status)) {
    if (machine_.table->time_ns() == 0) return time_point::max();  // the first record starts the clock
    const std::uint64_t now_ns = engine_.log_time_ns(now);
    const std::optional<std::uint64_t> deadline_ns = next_deadline_ns(now_ns);
    if (!deadline_ns) return time_point::max();
    constexpr std::uint64_t longest_wait_ns = std::uint64_t{1} << 56;
    const std::uint64_t left_ns = *deadline_ns - std::min(*deadline_ns, now_ns);
    due = std::max(due, now + std::chrono::nanoseconds(static_cast<std::int64_t>(std::min(left_ns, longest_wait_ns))));
  }
  if (due > now) return due;
  is_writing_ = true;
  tasks.spawn(write(next_record(status)));
  return is_writing_ ? time_point::max() : write_again_at_;  // a refusal at once wakes no caller
}

template <environment Env>
std::optional<std::uint64_t> member_leading<Env>::next_deadline_ns(std::uint64_t now_ns) const {
  if (!machine_.table->has_own_limits() && !all_have_features_) return std::nullopt;
  const std::optional<std::uint64_t> expiry = machine_.next_expiry_ns(now_ns);
  const std::optional<std::uint64_t> timer = machine_.service ? machine_.service->next_deadline_ns() : std::nullopt;
  return expiry && timer ? std::min(expiry, timer) : expiry ? expiry : timer;
}

template <environment Env>
awaitable<void> member_leading<Env>::write(std::string record) {
  using std::chrono::milliseconds;
  bool is_written = false;
  try {
    const group_answer done = co_await engine_.propose(as_bytes(record), duration::max());
    is_written = done.ok();
  } catch (const system_error& error) {
    if (error.code() != errc::closed) throw;
  }
  is_writing_ = false;
  ++writes_;
  write_again_at_ = env_.now() + milliseconds(is_written ? 1 : 100);
  engine_.notify_changed();
}

// --- requests of clients

template <environment Env>
bool member_leading<Env>::answer_repetition(bytes_view request, group_answer& answer) const {
  constexpr std::size_t long_bytes = 4096;
  if (request.size() < long_bytes) return false;
  const engine_status status = engine_.status();
  if (!status.is_established || must_name_history(status)) return false;
  const std::optional<session_request> asked = decode_session_request(request);
  const auto* const command = asked ? std::get_if<session_command>(&*asked) : nullptr;
  const auto kept = command ? machine_.table->kept_answer(*command) : std::nullopt;
  if (!kept) return false;
  answer.at = status.applied;
  field_writer(answer.result).number(static_cast<std::uint8_t>(kept->status));
  answer.result.append(as_bytes(kept->response));
  return true;
}

template <environment Env>
bool member_leading<Env>::admit(bytes_view& request, byte_buffer& rewritten, group_answer& refusal) {
  const auto refuse = [&refusal](errc code, std::string why) {
    refusal.error = code;
    refusal.text = std::move(why);
    refusal.is_unsupported = code == errc::remote_failure;
    return false;
  };
  if (const std::optional<bytes_view> command = command_in(request)) {
    if (!machine_.service) return true;
    if (!plan_.blocked.empty()) return refuse(errc::remote_failure, plan_.blocked);
    std::string why = machine_.service->why_refused(*command, plan_.allowed, allows_all_);
    return why.empty() || refuse(errc::remote_failure, std::move(why));
  }
  const std::optional<session_request> asked = decode_session_request(request);
  if (!asked) return refuse(errc::malformed, {});
  const auto* const open = std::get_if<open_session>(&*asked);
  if (!open) return true;
  // A session would make a new group wait for all its founders.
  if (!plan_.blocked.empty()) return refuse(errc::remote_failure, plan_.blocked);

  const engine_status status = engine_.status();
  if (status.is_established) plan_if_changed(status);
  open_session granted = *open;
  if (machine_.table->has_own_limits() || (status.is_established && all_have_features_)) {
    if (machine_.table->size() >= max_sessions_) {
      return refuse(errc::overloaded, "the group has " + std::to_string(max_sessions_) +
                                          " open sessions, its limit: clients must close() theirs, or let them expire");
    }
    granted.limits.max_sessions = own_limits_mark;
  } else {
    granted.limits.max_sessions = std::min(std::max(granted.limits.max_sessions, max_sessions_), own_limits_mark - 1);
  }
  granted.limits.max_response_bytes = std::max(granted.limits.max_response_bytes, max_response_bytes_);
  if (may_name_history(status)) rewritten.append(as_bytes(history_record(status)));
  encode_session_request(rewritten, granted);
  request = rewritten.view();
  return true;
}

}  // namespace lockstep::replicated::detail
