// node_links: dials the other members, and finds out which node is at an address.
#pragma once

#include "lockstep/env/detail/no_listener.hpp"
#include "lockstep/frame/detail/connect.hpp"
#include "lockstep/raft/detail/node/links.hpp"
#include "lockstep/rpc/backoff.hpp"

namespace lockstep::raft::detail {

template <environment Env>
awaitable<void> node_links<Env>::run() {
  group_id checked = node_.storage().hard().identity().group;
  while (!node_.stopped()) {
    dial_new_members();
    if (node_.core().group_is_certain() && node_.core().group() != checked) {
      checked = node_.core().group();
      abort_foreign_connections();
    }
    (void)co_await node_.wait_for_change();
  }
}

template <environment Env>
void node_links<Env>::dial_new_members() {
  const std::map<node_id, std::string>& moves = node_.storage().moves();
  for (const auto& [id, where] : addresses()) {
    if (id == node_.id()) continue;
    remote& peer = remote_of(id);
    const auto moved = moves.find(id);
    peer.where = moved == moves.end() ? where : moved->second;
    if (peer.reconnect) continue;
    peer.reconnect.emplace(node_.env());
    node_.driver().spawn(dial(peer));
  }
}

// Nodes of other groups may have connected before this node was certain of its own.
template <environment Env>
void node_links<Env>::abort_foreign_connections() {
  for (auto& [id, peer] : remotes_) {
    for (connection& each : peer.connections) {
      if (each.is_foreign()) each.channel().abort();
    }
  }
}

// Connects and reconnects to `peer` for as long as it is a member.
template <environment Env>
awaitable<void> node_links<Env>::dial(remote& peer) {
  Env& env = node_.env();
  const node_options& options = node_.options();
  backoff delays(options.reconnect_least, options.reconnect_most);
  while (!node_.stopped() && addresses().contains(peer.id)) {
    if (options.connect && !peer.connections.empty()) {
      (void)co_await primary_changed_.wait();
      continue;
    }
    std::optional<time_point> connected_at;
    try {
      const std::unique_ptr<any_channel> over = co_await connect(peer);
      require_admitted(over->peer());
      peer.trouble.clear();
      if (yields_to(peer) && !peer.connections.empty()) continue;
      connected_at = env.now();
      co_await run_connection(peer, *over, opened_by::this_node);
    } catch (const system_error& error) {
      if (std::exchange(peer.trouble, error.what()) != error.what()) node_.notify_changed();
      if (error.code() == errc::corrupt) node_.driver().fail(std::current_exception());  // the data to send is damaged
      if (error.code() == errc::idle_timeout) peer.abort_connections();  // the inbound ones may be dead too
      const auto listed = addresses().find(peer.id);
      address dialled;  // after the handshake, a missing file is not the socket's
      if (!connected_at && listed != addresses().end()) dialled = address::parse(listed->second).value_or(address());
      if (lockstep::detail::shows_no_listener(error.code(), dialled) && peer.connections.empty())
        report_refusal(peer.id);
    }
    if (node_.stopped()) co_return;
    if (connected_at && env.now() - *connected_at >= options.reconnect_most) delays.reset();
    peer.reconnect->expires_after(delays.next(env.random()));
    (void)co_await peer.reconnect->wait();
  }
  peer.reconnect.reset();
}

template <environment Env>
awaitable<std::unique_ptr<any_channel>> node_links<Env>::connect(const remote& peer) {
  const node_options& options = node_.options();
  if (options.connect) co_return co_await options.connect(peer.id);
  std::exception_ptr failure;
  try {
    co_return co_await connect_at(peer.id, peer.where);
  } catch (const system_error&) {
    failure = std::current_exception();
  }
  // Members that have moved need a leader to change their addresses, and each other to elect one.
  const auto listed = options.members.find(peer.id);
  const bool is_elsewhere = listed != options.members.end() && listed->second != peer.where;
  try {
    if (is_elsewhere && node_.core().leader() == 0 && !node_.stopped()) {
      co_return co_await connect_at(peer.id, listed->second);
    }
  } catch (const system_error&) {
    // The group's address is the one to report.
  }
  std::rethrow_exception(failure);
}

template <environment Env>
awaitable<std::unique_ptr<any_channel>> node_links<Env>::connect_at(node_id id, std::string at) {
  const std::optional<address> where = address::parse(at);
  if (!where) throw system_error(errc::malformed, "the address of node " + std::to_string(id));
  const time_point began = node_.env().now();
  const node_options& options = node_.options();
  auto stream =
      co_await lockstep::detail::connect_patiently(node_.env(), *where, options.connect_timeout, options.channel);
  std::optional<duration>& round_trip = remote_of(id).round_trip;
  round_trip = std::min(round_trip.value_or(duration::max()), node_.env().now() - began);
  basic_channel<Env> over(node_.env(), std::move(stream), hello_to(id));
  (void)co_await over.handshake();
  over.track_flow();
  co_return std::make_unique<channel_adaptor<basic_channel<Env>>>(std::move(over));
}

// It connects as a client, because the other node may have a member with this node's id.
template <environment Env>
auto node_links<Env>::identify(std::string at, duration limit) -> awaitable<identity> {
  identity found;
  const std::optional<address> where = address::parse(at);
  if (!where || node_.options().connect) co_return found;
  channel_options asking = hello_to(0);
  asking.node = 0;
  asking.admit = nullptr;
  asking.handshake_timeout = asking.idle_timeout = std::max<duration>(limit / 2, std::chrono::milliseconds(1));
  try {
    auto stream = co_await node_.env().connect(*where, asking.handshake_timeout);
    basic_channel<Env> over(node_.env(), std::move(stream), asking);
    (void)co_await over.handshake();
    found.id = over.peer().node;
    const frame_view frame = co_await over.receive();
    if (const auto notice = group_notice::decode(frame)) found.group = notice->group;
  } catch (const system_error& error) {
    if (is_cancelled(error.code())) throw;
    if (error.code() == errc::wrong_cluster) found.foreign = error.what();
  }
  co_return found;
}

template <environment Env>
awaitable<std::string> node_links<Env>::examine(change wanted, duration limit) {
  const identity there = co_await identify(wanted.address, limit);
  if (!there.foreign.empty()) co_return there.foreign + "; nothing was changed";
  co_return objection_to_newcomer(wanted, there.id, there.group, node_.group());
}

template <environment Env>
awaitable<bool> node_links<Env>::answers_at(node_id id, std::string at) {
  const identity there = co_await identify(std::move(at), 2 * node_.options().connect_timeout);
  const bool is_that_member = there.id == id && there.group == node_.group();
  co_return is_that_member;
}

}  // namespace lockstep::raft::detail
