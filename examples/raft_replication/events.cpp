// What a replica logs and keeps for its page: changes of the group, of its addresses, and refused connections.
#include "kit/logging.hpp"
#include "kit/peers.hpp"
#include "kit/readiness_log.hpp"
#include "raft_replication/replica.hpp"
#include "raft_replication/tables.hpp"

#include <fmt/format.h>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;

// The text is escaped, because it may contain a peer's bytes.
void replica::log_event(std::string_view what) {
  const std::string text = examples::escape(what);
  constexpr std::size_t most_events = 100;
  if (events_.size() == most_events) events_.pop_front();
  events_.push_back({env_.wall_now(), text});
  if (on_event_) on_event_(text);
}

// The group's configuration overrides --peer; a difference is only logged.
void replica::compare_peers() {
  const std::map<node_id, std::string>& members = node_->core().members().addresses;
  if (options_.peers.empty() || members.empty()) return;
  if (const std::string differs = examples::disagreement(options_.peers, members); !differs.empty()) log_event(differs);
}

/// If this node has another address in --peer than in the group, asks the leader to change it, until that is done.
awaitable<void> replica::announce_address() {
  if (options_.peers.empty()) co_return;  // a joined node may not know the address under which it was added
  request moved;
  moved.what = verb::add;
  moved.node = options_.id;
  moved.address = options_.peers.at(options_.id);
  const auto is_known = [&] {
    const std::map<node_id, std::string>& known = node_->core().members().addresses;
    const auto here = known.find(options_.id);
    return here == known.end() || here->second == moved.address;
  };
  std::string logged;
  epoch_t accepted_in = 0;  // ask once per term: an older leader would log the change each time
  while (!gate_.is_closed()) {
    const bool is_led = node_->core().leader() != 0;
    if (is_led && is_known()) co_return;
    const epoch_t term = node_->core().term();
    const bool asks = is_led && term != accepted_in;
    reply answer;
    if (asks) answer = co_await carry_out(moved, 5s);
    if (asks && answer.ok()) accepted_in = term;
    for (const time_point until = env_.now() + 1s; env_.now() < until && !(is_led && is_known());) {
      const std::error_code closed = co_await node_->changed(until);
      if (closed) co_return;
    }
    if (!asks) continue;
    const std::string why = answer.ok() ? "its leader is of an older version" : answer.words;
    std::string now = is_known() ? "the group knows that this node is at " + moved.address
                                 : "the group does not know that this node is at " + moved.address + ": " + why;
    if (now != logged) log_event(now);
    logged = std::move(now);
  }
}

// Logs each refusal once, although every retry comes from another port.
void replica::log_refusal(const server_event& what) {
  const bool is_foreign = what.error == errc::wrong_cluster || what.error == errc::diverged;  // found by a member
  const bool is_refused =
      what.kind == server_event_kind::refused || (what.kind == server_event_kind::ended && is_foreign);
  if (!is_refused || what.error == asio::error::eof) return;
  const examples::portless_event from(what);
  constexpr std::size_t most = 100;
  if (refused_.size() == most) refused_.clear();
  std::string text = "refused a connection of " + from.host + ": " + from.text;
  if (refused_.insert(text).second) log_event(text);
}

// Logs changes of the leader, the role and the members, and connection failures.
awaitable<void> replica::observe() {
  raft::role role = raft::role::follower;
  node_id leader = 0;
  std::string why;
  index_t members_index = node_->core().members_index();
  std::map<node_id, std::string> troubles;
  std::string unable_before;
  index_t damaged = 0;
  time_point look_for_troubles{};
  examples::readiness_log readiness(examples::component_logger("raft"));
  for (;;) {
    const auto& core = node_->core();
    if (core.role() == raft::role::leader) led_at_ = env_.now();
    if (core.last_change() != why) {
      why = core.last_change();
      log_event(why);
    }
    if (core.role() != role) {
      role = core.role();
      if (role != raft::role::leader) log_event(fmt::format("is {} in term {}", name_of(role), core.term()));
    }
    if (core.leader() != leader) {
      leader = core.leader();
      if (leader != 0) elected_ = fmt::format("node {} for term {}", leader, core.term());
      ++counters_.leader_changes;
      log_event(leader == 0 ? fmt::format("no leader in term {}", core.term())
                            : fmt::format("node {} leads term {}", leader, core.term()));
    }
    if (core.members_index() != members_index) {
      members_index = core.members_index();
      log_event(examples::members_text(core.members()));
    }
    // Poll for these: a failed connection attempt does not wake changed().
    if (const time_point now = env_.now(); now >= look_for_troubles) {
      look_for_troubles = now + 1s;
      const raft::node_status status = node_->status();
      if (const std::string now_unable = unable(); now_unable != unable_before) {
        unable_before = now_unable;
        log_event(now_unable.empty() ? "can work again" : now_unable);
      }
      readiness.look(not_ready(), now);
      if (std::exchange(damaged, status.damaged) != status.damaged) {
        log_event(fmt::format("record {} of the log is damaged; a snapshot replaces it. Check the disk", damaged));
      }
      for (const raft::member_status& each : status.members) {
        std::string& known = troubles[each.id];
        if (each.trouble == known || each.trouble == status.trouble) continue;  // its own ends connections too
        known = each.trouble;
        if (!known.empty()) log_event(cannot_connect_to(std::to_string(each.id), known));
      }
    }
    const std::error_code closed = co_await node_->changed(look_for_troubles);
    if (closed) co_return;
  }
}

}  // namespace lockstep::raft_replication
