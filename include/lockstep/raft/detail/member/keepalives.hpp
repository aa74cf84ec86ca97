// member_keepalives: a leader confirms keepalives although their records wait behind other work.
//
// The time of a keepalive is fixed when it is appended, so the leader knows then whether it will succeed. It answers
// as soon as the record is committed, however far apply() lags.
//
// Behind a long record even the commit may take longer than a session's expiry. So the leader first writes a promise of
// grace: if it is replaced, all sessions are renewed. While that promise is committed, a round of heartbeats confirms a
// keepalive. A successor has the keepalive's record, or else lacks the later record that withdraws the promise.
#pragma once

#include "lockstep/raft/node.hpp"
#include "lockstep/service/session_table.hpp"
#include "lockstep/state/group_answer.hpp"

#include <map>
#include <optional>
#include <string>
#include <variant>

namespace lockstep::raft::detail {

/// Use it only on an established leader.
template <environment Env>
class member_keepalives {
 public:
  static constexpr std::size_t long_bytes = 64 << 10;
  static constexpr std::uint64_t longest_ns_per_byte = 8000;  ///< at 1 Mbit/s, the slowest link that is supported

  member_keepalives(basic_node_base<Env>& node, const session_table& table) : node_(node), table_(table) {}

  /// Call it just before a long record is appended.
  void promise_grace() {
    follow_term();
    if (promised_at_ == 0 && append(std::string(grace_request) + '\1')) promised_at_ = node_.log().last().index;
    last_long_ = node_.log().last().index + 1;
  }

  /// Call it after each change of the node.
  void look() {
    follow_term();
    const index_t applied = node_.applied();
    const bool has_passed = promised_at_ != 0 && applied >= std::min(last_long_, node_.log().last().index);
    if (has_passed && append(std::string(grace_request) + '\0')) promised_at_ = 0;
    if (applied >= last_keepalive_) unapplied_.clear();
  }

  /// Appends `request` if it is a keepalive that waits behind other records.
  /// @return whether it will succeed, and confirm() may answer it. Otherwise propose it as usual.
  bool take(bytes_view request);
  /// Call it right after take().
  awaitable<group_answer> confirm(duration limit);

 private:
  [[nodiscard]] std::uint64_t now_ns() const { return node_.node_.clock().time_at(node_.node_.env().now()); }
  bool append(std::string_view record) {
    return !node_.must_wait_to_append(as_bytes(record)) && !node_.step_proposal(as_bytes(record));
  }
  void follow_term() {
    if (std::exchange(term_, node_.core().term()) == node_.core().term()) return;
    promised_at_ = 0;
    unapplied_.clear();
  }

  basic_node_base<Env>& node_;
  const session_table& table_;
  term_t term_ = 0;
  index_t promised_at_ = 0;  // 0: no promise stands at the end of the log
  index_t last_long_ = 0;
  index_t last_keepalive_ = 0;
  std::map<session_id, std::uint64_t> unapplied_;  // the log times of keepalives that will succeed
};

template <environment Env>
bool member_keepalives<Env>::take(bytes_view request) {
  if (command_in(request) || node_.applied() == node_.log().last().index) return false;
  const std::optional<session_request> asked = decode_session_request(request);
  const auto* const kept = asked ? std::get_if<keep_session_alive>(&*asked) : nullptr;
  if (!kept) return false;
  follow_term();
  const auto earlier = unapplied_.find(kept->session);
  const std::uint64_t until_ns = table_.usable_until(*kept, earlier == unapplied_.end() ? 0 : earlier->second);
  if (now_ns() >= until_ns || !append(as_text(request))) return false;
  const std::uint64_t stamped_ns = node_.node_.clock().last_ns();
  if (stamped_ns >= until_ns) return false;
  unapplied_[kept->session] = stamped_ns;
  last_keepalive_ = node_.log().last().index;
  return true;
}

template <environment Env>
awaitable<group_answer> member_keepalives<Env>::confirm(duration limit) {
  node_context<Env>& context = node_.node_;
  const time_point until = context.deadline_after(limit);
  const index_t promise = promised_at_;
  group_answer answer;
  answer.at = node_.log().last();
  bool has_quorum = false;
  while (context.leads() && node_.core().term() == answer.at.epoch && !context.expired(until)) {
    if (has_quorum || node_.core().commit() >= answer.at.index) {
      field_writer(answer.result).number(static_cast<std::uint8_t>(session_status::done));
      co_return answer;
    }
    if (promise != 0 && node_.core().commit() >= promise) {
      const error_code late = co_await node_.read_barrier_for(called_by::member, until - context.env().now());
      if (late) break;
      has_quorum = true;
    } else {
      (void)co_await node_.changed(until);
    }
  }
  answer.error = errc::timed_out;
  answer.outcome_unknown = true;
  co_return answer;
}

}  // namespace lockstep::raft::detail
