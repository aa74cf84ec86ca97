// member_keepalives: a leader confirms keepalives although their records wait behind other work.
//
// The time of a keepalive is fixed when it is appended, so the leader knows then whether it will succeed. It answers
// as soon as the record is committed, however far apply() lags.
//
// Behind a long record even the commit may take longer than a session's expiry. So the leader first writes a promise of
// grace: if it is replaced, all sessions are renewed. While that promise is committed, a round of heartbeats confirms a
// keepalive. A successor has the keepalive's record, or else lacks the later record that withdraws the promise.
#pragma once

#include "lockstep/service/engine.hpp"

#include <map>
#include <optional>
#include <string>
#include <variant>

namespace lockstep::replicated::detail {

/// What member_keepalives needs from an engine. The indexes are those of engine_status.
class keepalive_log {
 public:
  /// Differs for each time that this member leads; 0: it does not.
  [[nodiscard]] virtual std::uint64_t tenure() const = 0;
  [[nodiscard]] virtual index_t committed() const = 0;
  [[nodiscard]] virtual std::uint64_t uncommitted_bytes() const = 0;
  /// Whether a restart of this leader would keep the record, or else begin another term.
  [[nodiscard]] virtual bool lasts_its_term(index_t /*record*/) const { return true; }
  /// Whether a member may run a release that does not know grace.
  [[nodiscard]] virtual bool may_predate_grace() const { return true; }
  /// Appends the record now, or never.
  virtual bool append(bytes_view record) = 0;
  [[nodiscard]] virtual position last_position() const = 0;
  [[nodiscard]] virtual std::uint64_t last_time_ns() const = 0;

 protected:
  ~keepalive_log() = default;
};

/// Use it only on an established leader.
template <environment Env>
class member_keepalives {
 public:
  member_keepalives(Env& env, basic_engine<Env>& engine, keepalive_log& log, const machine_access& machine)
      : env_(env), engine_(engine), log_(log), machine_(machine) {}

  /// Call it just before a record is appended. It promises grace if a session could expire behind that record.
  void guard_sessions_from(bytes_view record);
  /// Call it after each change of the engine.
  void look(index_t applied);

  /// Appends `request` if it is a keepalive that waits behind other records.
  /// @return whether it will succeed, and confirm() may answer it. Otherwise propose it as usual.
  bool take(bytes_view request);
  /// Call it right after take().
  awaitable<group_answer> confirm(duration limit);

 private:
  static constexpr std::uint64_t longest_ns_per_byte = 8000;  // at 1 Mbit/s, the slowest link that is supported

  bool append_grace(char is_promised) { return log_.append(as_bytes(std::string(grace_request) + is_promised)); }
  void follow_tenure() {
    const std::uint64_t tenure = log_.tenure();
    if (std::exchange(tenure_, tenure) == tenure) return;
    promised_at_ = 0;
    unapplied_.clear();
  }

  Env& env_;
  basic_engine<Env>& engine_;
  keepalive_log& log_;
  const machine_access& machine_;
  std::uint64_t tenure_ = 0;
  index_t promised_at_ = 0;  // 0: no promise stands at the end of the log
  index_t last_long_ = 0;
  index_t last_keepalive_ = 0;
  std::map<session_id, std::uint64_t> unapplied_;  // the log times of keepalives that will succeed
};

// The next keepalive is due when a third of the expiry has passed, and may wait for all that is uncommitted.
template <environment Env>
void member_keepalives<Env>::guard_sessions_from(bytes_view record) {
  if (record.size() < long_record_bytes || machine_.table->group() == 0) return;
  const bool is_new_kind = log_.may_predate_grace() && !machine_.table->knows_grace();
  if (is_new_kind && support_for(engine_.announcements(), "grace") != support::whole) return;
  const std::uint64_t passed_ns =
      engine_.log_time_ns(env_.now()) + 3 * (log_.uncommitted_bytes() + record.size()) * longest_ns_per_byte;
  if (machine_.next_expiry_ns(passed_ns).value_or(passed_ns) >= passed_ns) return;
  follow_tenure();
  if (promised_at_ == 0 && append_grace(1)) promised_at_ = engine_.last_index();
  last_long_ = engine_.last_index() + 1;
}

template <environment Env>
void member_keepalives<Env>::look(index_t applied) {
  if (promised_at_ == 0 && unapplied_.empty()) return;
  follow_tenure();
  const bool has_passed = promised_at_ != 0 && applied >= std::min(last_long_, engine_.last_index());
  if (has_passed && append_grace(0)) promised_at_ = 0;
  if (applied >= last_keepalive_) unapplied_.clear();
}

template <environment Env>
bool member_keepalives<Env>::take(bytes_view request) {
  if (command_in(request) || engine_.status().applied.index == engine_.last_index()) return false;
  const std::optional<session_request> asked = decode_session_request(request);
  const auto* const kept = asked ? std::get_if<keep_session_alive>(&*asked) : nullptr;
  if (!kept) return false;
  follow_tenure();
  const auto earlier = unapplied_.find(kept->session);
  const std::uint64_t until_ns = machine_.table->usable_until(*kept, earlier == unapplied_.end() ? 0 : earlier->second);
  if (engine_.log_time_ns(env_.now()) >= until_ns || !log_.append(request)) return false;
  const std::uint64_t stamped_ns = log_.last_time_ns();
  if (stamped_ns >= until_ns) return false;
  unapplied_[kept->session] = stamped_ns;
  last_keepalive_ = engine_.last_index();
  return true;
}

template <environment Env>
awaitable<group_answer> member_keepalives<Env>::confirm(duration limit) {
  const time_point until = saturating_add(env_.now(), limit);
  const std::uint64_t tenure = tenure_;
  const index_t promise = promised_at_;
  group_answer answer;
  answer.at = log_.last_position();
  bool has_quorum = false;
  while (!engine_.status().has_stopped && log_.tenure() == tenure && env_.now() < until) {
    if (has_quorum || log_.committed() >= answer.at.index) {
      field_writer(answer.result).number(static_cast<std::uint8_t>(session_status::done));
      co_return answer;
    }
    if (promise != 0 && log_.committed() >= promise && log_.lasts_its_term(answer.at.index)) {
      const error_code late = co_await engine_.read_barrier(until - env_.now(), /*may_refer=*/true);
      if (late) break;
      has_quorum = true;
    } else {
      (void)co_await engine_.changed(until);
    }
  }
  answer.error = errc::timed_out;
  answer.outcome_unknown = true;
  co_return answer;
}

}  // namespace lockstep::replicated::detail
