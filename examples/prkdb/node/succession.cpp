#include "prkdb/node/succession.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

const claim& own_claim(const node& self) { return self.data.summary().leaders.latest; }

/// @return nothing if the node is unreachable, or has no record that this node may lack.
awaitable<std::optional<standing>> standing_of(node& self, client& other) {
  const std::string own = to_bytes(standing{own_claim(self), false});
  std::optional<standing> theirs;
  try {
    const std::string answer = co_await other.call(method::meet, own);
    theirs = from_bytes<standing>(answer);
  } catch (const error& why) {
    if (why.kind() != fault::unavailable || !self.is_running) throw;
  }
  if (theirs && (theirs->latest.database != own_claim(self).database || own_claim(self).outranks(theirs->latest)))
    theirs.reset();
  co_return theirs;
}

// A record that the leader lacks may have the same index, until this node has rewound.
awaitable<void> fetch_up_to(node& self, following& copying, position last) {
  const auto is_there = [&] {
    const position& at = self.data.at();
    return self.is_in_step() && at.epoch >= last.epoch && at.index >= last.index &&
           self.role->log().position_at(last.index).value_or(last) == last;
  };
  if (!is_there()) copying.hurry();
  time_point deadline = self.request_deadline();
  for (std::uint64_t progress = copying.progress(); !is_there();) {
    if (std::exchange(progress, copying.progress()) != copying.progress()) deadline = self.request_deadline();
    if (self.in.now() >= deadline || !self.is_running) {
      throw error(fault::unavailable, "cannot fetch the leader's last writes" +
                                          (self.sync.last_error.empty() ? "" : ": " + self.sync.last_error));
    }
    co_await self.wait_for_change(deadline);
  }
}

/// @return false: the leader is stopping, and ships its last writes by itself.
awaitable<bool> catch_up_with(node& self, following& copying, client& leader, time_point deadline) {
  std::optional<write_token> now;
  try {
    now = co_await leader.current_token();
  } catch (const error& why) {
    if (why.kind() != fault::unavailable || !self.is_running || self.in.now() >= deadline) throw;
  }
  if (now) co_await fetch_up_to(self, copying, now->at(self.config.partition));
  if (!now) co_await sleep_for(self.in, std::chrono::milliseconds(100));
  co_return now.has_value();
}

/// @return false if the node there has not led.
awaitable<bool> succeed_at(node& self, following& copying, std::string where, handed_over& to_self) {
  client leader(self.in, where, self.as_client());
  std::optional<standing> theirs;
  const time_point deadline = self.in.now() + std::chrono::minutes(1);
  for (bool is_near = false; !is_near;) {
    theirs = co_await standing_of(self, leader);
    if (!theirs) co_return false;
    if (!theirs->leads) break;
    is_near = co_await catch_up_with(self, copying, leader, deadline);
  }
  const replica_node& own = self.config.self_node;
  const std::string wanted = to_bytes(claim{own_claim(self).database, 0, own.id, own.address});
  std::optional<std::string> answer;
  try {
    answer = co_await leader.call_if_known(method::hand_over, wanted, self.config.timing.request_timeout);
  } catch (const error& why) {
    if (theirs->leads || why.kind() != fault::not_leader) throw;
  }
  if (!answer && theirs->leads)
    throw error(fault::refused, "the leader runs an earlier version of PrkDB, which cannot hand over");
  if (!answer) {
    if (theirs->latest.outranks(own_claim(self))) co_await require_no_leader_at(self, theirs->latest.address);
    co_return false;
  }
  to_self = from_bytes<handed_over>(*answer);
  co_await fetch_up_to(self, copying, to_self.last);
  co_return true;
}

}  // namespace

awaitable<void> succeed_leader(node& self, following& copying, handed_over& to_self) {
  std::vector<std::string> candidates(1, copying.leader_address());
  for (const address& each : addresses_in("leader_address", *self.config.leader_address)) {
    if (each.to_string() != candidates[0]) candidates.push_back(each.to_string());
  }
  for (const std::string& each : candidates) {
    if (each == self.config.self_node.address) continue;
    const bool is_done = co_await succeed_at(self, copying, each, to_self);
    if (is_done) co_return;
  }
}

awaitable<void> require_no_leader_at(node& self, std::string where) {
  client other(self.in, where, self.as_client());
  const std::optional<standing> theirs = co_await standing_of(self, other);
  if (theirs && theirs->leads)
    throw error(fault::refused, fmt::format("the node at {} leads; only its followers can succeed it", where));
}

}  // namespace lockstep::prkdb
