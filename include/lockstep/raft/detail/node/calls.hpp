// The calls of a Raft node for reads, snapshots, leadership and status. See raft/node.hpp.
#pragma once

#include "lockstep/base/detail/sort_compactly.hpp"
#include "lockstep/raft/node.hpp"

#include <algorithm>
#include <vector>

namespace lockstep::raft {

// --- reads and snapshots

template <environment Env>
awaitable<error_code> basic_node_base<Env>::read_barrier_for(detail::called_by caller, duration limit) {
  if (node_.options().witness) co_return errc::witness;
  const gate::holder inside(node_.driver().callers());
  time_point until = node_.deadline_after(limit);
  node_.refer_soon(caller, until);
  if (node_.driver().busy()) co_await node_.wait_while_busy(until);
  if (!node_.driver().ready()) co_return node_.expired(until);
  detail::pending_reads::read pending(applier_.reads(), inside);
  error_code refused;
  node_.driver().step([&]() -> const effects& { return node_.core_for_step().read(pending.id, node_.now(), refused); });
  if (refused) co_return refused;
  for (;; node_.refer_soon(caller, until)) {
    if (const error_code ec = node_.expired(until)) co_return ec;
    if (!pending.index) {
      (void)co_await node_.callers().wait_for_read(until);
      continue;
    }
    if (*pending.index == 0) co_return errc::not_leader;
    if (applier_.has_applied(*pending.index)) co_return error_code();
    co_await applier_.wait_for(*pending.index, until);
  }
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::applied(index_t index, duration limit) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  while (!applier_.has_applied(index)) {
    if (const error_code ec = node_.expired(until)) co_return ec;
    co_await applier_.wait_for(index, until);
  }
  co_return node_.stopped() ? errc::closed : error_code();
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::snapshot(duration limit) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  const index_t wanted = applied();
  try {
    snapshots_.check_newest(wanted);
  } catch (const system_error& error) {
    co_return error.code();
  }
  snapshots_.require(wanted);
  snapshots_.space().renew_allowance();
  while (!snapshots_.covers(wanted)) {
    if (const error_code ec = node_.expired(until)) co_return ec;
    (void)co_await node_.wait_for_change(until);
    if (!snapshots_.covers(wanted) && snapshots_.refusal()) co_return errc::malformed;
  }
  co_return node_.stopped() ? errc::closed : error_code();
}

template <environment Env>
auto basic_node_base<Env>::open_snapshot(std::uint64_t& time_ns)
    -> awaitable<std::unique_ptr<typename store_type::reader>> {
  const gate::holder inside(node_.driver().callers());
  // The others need as long for their hashes as this node does. After that, a missing report is silence.
  co_await applier_.state().compare_if_idle(node_.options().core.election_timeout / 2);
  const index_t wanted = applied();
  snapshots_.check_newest(wanted);
  while (!node_.stopped() && !snapshots_.prepare_sending(wanted)) {
    if (const std::string* why = snapshots_.refusal()) throw lockstep::detail::worded_error(errc::malformed, *why);
    if (snapshots_.lacks_space()) {
      throw system_error(generic_error(std::errc::no_space_on_device), "cannot take a snapshot");
    }
    (void)co_await node_.wait_for_change();
  }
  if (node_.stopped()) throw system_error(errc::closed, "this node is stopping");
  if (applier_.state().is_disputed()) throw system_error(errc::diverged, applier_.state().difference());
  time_ns = node_.own_clock().time_ns;
  auto file = node_.storage().snapshots().read(snapshot_index());
  snapshots_.release_whole();
  co_return file;
}

template <environment Env>
auto basic_node_base<Env>::reopen_snapshot(const snapshot_id& id) -> std::unique_ptr<typename store_type::reader> {
  if (node_.stopped() || applier_.state().is_disputed()) return nullptr;
  const std::optional<snapshot_info> newest = node_.storage().snapshots().newest();
  return newest && newest->id == id ? node_.storage().snapshots().read(id.at.index) : nullptr;
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::check_state(duration limit) {
  if (!applier_.state().compares()) co_return node_.options().witness ? errc::witness : errc::wrong_node;
  const gate::holder inside(node_.driver().callers());
  co_return co_await applier_.state().check_state(node_.deadline_after(limit));
}

// --- leadership

template <environment Env>
awaitable<error_code> basic_node_base<Env>::transfer(node_id peer_id) {
  const gate::holder inside(node_.driver().callers());
  co_await node_.wait_while_busy();
  if (node_.stopped()) co_return errc::closed;
  error_code refused;
  node_.driver().step(
      [&]() -> const effects& { return node_.core_for_step().transfer(peer_id, node_.now(), refused); });
  co_return refused;
}

// Commands go on while the successor catches up. Then they wait, but only for records that they would follow anyway.
template <environment Env>
awaitable<error_code> basic_node_base<Env>::transfer_when_ready(node_id peer_id, duration limit) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  const auto is_on_its_way = [this, peer_id, until](index_t record) {
    return !node_.expired(until) && links_.has_backlog(peer_id) && links_.hears(peer_id) &&
           core().progress_of(peer_id)->match() < record;
  };
  for (const index_t last = log().last().index; is_on_its_way(last);) (void)co_await node_.wait_for_change(until);
  const auto paused = node_.intake().pause();
  for (const index_t last = log().last().index; is_on_its_way(last) && core().commit() < last;) {
    (void)co_await node_.wait_for_change(until);
  }
  co_return co_await transfer(peer_id);
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::hand_over(duration limit) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  for (std::size_t attempt = 0; node_.leads(); ++attempt) {
    if (const error_code ec = node_.expired(until)) co_return ec;
    const node_id next = successor(attempt);
    if (next == 0) co_return errc::timed_out;
    (void)co_await transfer(next);
    const time_point retry_at = std::min(until, node_.deadline_after(node_.options().core.election_timeout));
    while (node_.leads() && !node_.expired(retry_at)) (void)co_await node_.wait_for_change(retry_at);
  }
  co_return node_.stopped() ? errc::closed : error_code();
}

// Cycles through the connected voters that can lead and that clients can use, the most up-to-date first. Returns 0 if
// there is none.
template <environment Env>
node_id basic_node_base<Env>::successor(std::size_t attempt) const {
  const configuration& members = core().members();
  std::vector<std::pair<index_t, node_id>> eligible;
  members.voters.for_each([&](node_id id) {
    const progress* const known = core().progress_of(id);
    if (node_.facts().has(id, detail::trait::is_unusable)) return;
    if (known && connected(id) && !members.witnesses.contains(id)) eligible.emplace_back(known->match(), id);
  });
  lockstep::detail::sort_compactly(eligible, std::greater<>());
  return eligible.empty() ? 0 : eligible[attempt % eligible.size()].second;
}

// The members' open connections outlast the certificate, so they would keep a leader to which no client can connect.
template <environment Env>
awaitable<void> basic_node_base<Env>::mind_certificate() {
  for (std::size_t attempt = 0; !node_.stopped();) {
    const bool has_expired = !certificate_trouble(node_.env()).empty();
    if (node_.facts().set(detail::trait::is_unusable, has_expired)) node_.notify_changed();
    const node_id next = has_expired && node_.leads() ? successor(attempt++) : 0;
    if (next != 0 && links_.hears(next)) (void)co_await transfer(next);
    const duration for_transfer = next == 0 ? duration(0) : 2 * node_.options().core.election_timeout;
    co_await sleep_for(node_.env(), std::max(for_transfer, lockstep::detail::until_certificate_check(node_.env())));
  }
}

// --- state

template <environment Env>
log_role basic_node_base<Env>::role() const {
  const bool leads = node_.leads();
  const bool has_state = applier_.is_usable() && !node_.stopped() && !node_.options().witness;
  return {core().term(), core().term(), leads ? core().term() : 0, leads && !node_.stopped(), has_state};
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::changed(time_point deadline) {
  if (node_.stopped()) co_return errc::closed;
  const gate::holder inside(node_.driver().callers());
  (void)co_await node_.wait_for_change(deadline);
  co_return node_.stopped() ? errc::closed : error_code();
}

template <environment Env>
node_status basic_node_base<Env>::status() const {
  node_status made;
  made.core = core().status();
  made.cluster = node_.options().cluster;
  made.group = node_.group();
  made.is_new = node_.storage().hard().is_new();
  made.divergence = applier_.state().difference();
  made.equal_at = applier_.state().equal_at();
  made.trouble = applier_.state().is_disputed() ? made.divergence : node_.health().trouble();
  const bool has_stalled_disk = made.trouble.empty() && node_.is_stalled();
  if (has_stalled_disk) made.trouble = lockstep::detail::stalled_disk_text;
  made.witness = node_.options().witness;
  made.writes_directly = log().writes_directly();
  made.first = log().first_index();
  made.durable = log().acked().index;
  made.applied = applied();
  made.snapshot = snapshot_index();
  made.refill = node_.storage().repair_target();
  made.removed = is_removed();
  made.unfilled = node_.markers().why_waiting() != detail::because::nothing;
  links_.describe(made);
  const bool lags = node_.health().lags(node_.env().now());
  const bool is_stalled = !made.removed && has_stalled_disk;
  made.not_ready = lockstep::detail::why_not_ready(node_.env(), is_stalled, detail::why_not_ready(made, lags));
  // A node that keeps its reserve still serves reads, so it stays ready.
  made.lacks_room = made.trouble.empty() && snapshots_.space().is_full();
  if (made.lacks_room) made.trouble = detail::no_room_text;
  made.repairs = node_.health().repairs();
  return made;
}

template <environment Env>
bool basic_node_base<Env>::connected(node_id peer_id) const {
  return links_.connected(peer_id);
}

}  // namespace lockstep::raft
