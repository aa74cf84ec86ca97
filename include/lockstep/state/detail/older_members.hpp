// older_members: the facts of members outside Raft that run 0.4.0 or older. Those poll each kind of fact by a call of
// its own, and must be polled in turn. Each feature is a fact only once they answer its call.
#pragma once

#include "lockstep/env/sleep.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/state/detail/member_report.hpp"

namespace lockstep::detail {

/// The feature of members that apply a session_record.
inline constexpr const char* senders_feature = "senders";

struct state_report {
  replicated::detail::member_report checkpoints;
  std::vector<position> at;  ///< of each checkpoint
};
struct room_notice {
  node_id from = 0;
  std::int64_t spare = 0;
  bool can_make_more = false;
  std::int64_t wanted = 0;
};
inline constexpr rpc_method<rpc_nothing, state_report> report_state{1};
inline constexpr rpc_method<rpc_nothing, bool> knows_sessions{2};
inline constexpr rpc_method<room_notice, bool> tell_room{3};

template <environment Env>
class older_members {
 public:
  using member_facts = replicated::detail::member_facts;

  /// @param take  gets a member's facts whenever they may have changed.
  older_members(Env& env, node_id id, const replicated::detail::peer_facts& facts, rpc_service& calls,
                std::function<void(node_id, member_facts)> take)
      : env_(env), id_(id), facts_(facts), take_(std::move(take)) {
    calls.on(report_state, [this](rpc_nothing) { return answer_report(); });
    calls.on(knows_sessions, [](rpc_nothing) -> awaitable<bool> { co_return true; });
    calls.on(tell_room, [this](room_notice notice) { return hear(notice); });
  }

  /// Set by a service. It returns that member's announcement, or nothing if it does not answer.
  std::function<awaitable<std::optional<std::string>>(node_id)> ask_service;

  /// Polls the member until its connection ends.
  awaitable<void> follow(node_id id, basic_rpc_peer<Env>& other) {
    std::optional<std::string> announced = "\n";
    if (ask_service) announced = co_await ask_service(id);
    // This answer also shows that the announcement is of the same process.
    const rpc_result<bool> knows = co_await other.call(knows_sessions, rpc_nothing(), duration(0));
    if (!announced || (!knows.ok() && knows.code() != errc::unknown_method)) co_return;
    if (knows.ok()) announced = std::string(senders_feature) + " " + *announced;
    for (;;) {
      const rpc_result<state_report> got = co_await other.call(report_state, rpc_nothing(), duration(0));
      if (!got.ok() && got.code() != errc::unknown_method) co_return;
      member_facts found = got.ok() ? facts_of(got.value()) : member_facts();
      found.announcement = *announced;
      if (env_.now() < told_until_[id]) found.room = facts_.room_of(id);
      take_(id, std::move(found));
      if (const replicated::detail::disk_room own = facts_.own().room; !own.is_ample()) {
        const room_notice notice{id_, own.spare, own.freeable > 0, own.wanted};
        (void)co_await other.call(tell_room, notice, duration(0));
      }
      co_await sleep_for(env_, std::chrono::milliseconds(250));
    }
  }

 private:
  [[nodiscard]] member_facts facts_of(const state_report& report) const {
    member_facts found = facts_in(report.checkpoints, facts_.own().room.margin);
    for (replicated::detail::checkpoint& each : found.checkpoints) {
      for (const position& at : report.at) {
        if (at.index == each.last.index) each.last = at;
      }
    }
    std::erase_if(found.checkpoints, [](const auto& each) { return each.last.epoch == 0; });
    return found;
  }

  awaitable<state_report> answer_report() {
    member_facts own;
    own.serial = facts_.own().serial;
    own.checkpoints = facts_.own().checkpoints;
    state_report made{report_of(own, {}), {}};
    for (const replicated::detail::checkpoint& each : own.checkpoints) made.at.push_back(each.last);
    co_return made;
  }

  // Such a member only falls silent when its disk is no longer short.
  awaitable<bool> hear(room_notice notice) {
    if (!facts_.of(notice.from)) co_return false;
    member_facts known = *facts_.of(notice.from);
    known.room = {notice.spare, notice.can_make_more ? 1 : 0, notice.wanted, known.room.margin};
    told_until_[notice.from] = env_.now() + std::chrono::seconds(2);
    take_(notice.from, std::move(known));
    co_return true;
  }

  Env& env_;
  const node_id id_;
  const replicated::detail::peer_facts& facts_;
  const std::function<void(node_id, member_facts)> take_;
  std::map<node_id, time_point> told_until_;
};

}  // namespace lockstep::detail
