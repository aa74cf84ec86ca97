// How Raft nodes ask each other for the copies of damaged records and snapshots. node/repair.hpp uses them.
#pragma once

#include "lockstep/raft/detail/node/links.hpp"

namespace lockstep::raft::detail {

// --- silence

template <environment Env>
time_point node_links<Env>::flowed_at(node_id id) const {
  time_point last{};
  for (const connection& each : remotes_.at(id).connections) last = std::max(last, each.channel().flowed_at());
  return last;
}

template <environment Env>
bool node_links<Env>::hears(node_id id) const {
  if (!connected(id)) return false;
  const time_point last = std::max(flowed_at(id), remotes_.at(id).last_message.value_or(time_point()));
  const bool may_be_quiet = node_.options().core.quiesce_after != instant();  // silence then ends the connection
  return may_be_quiet || node_.env().now() - last < 2 * node_.options().core.election_timeout;
}

// --- asking

template <environment Env>
id_set node_links<Env>::sources() const {
  id_set able;
  for (const auto& [id, peer] : remotes_) {
    if (connected(id) && node_.facts().has(id, trait::supplies_records)) able.insert(id);
  }
  return able;
}

template <environment Env>
awaitable<byte_buffer> node_links<Env>::fetch(node_id from, position before, std::uint8_t request) {
  std::optional<byte_buffer> answer = co_await ask(from, before, request);
  if (!answer) answer.emplace();
  co_return std::move(*answer);
}

template <environment Env>
awaitable<std::optional<byte_buffer>> node_links<Env>::ask(node_id from, position before, std::uint8_t request) {
  const time_point asked = node_.env().now();
  fetching_ = std::make_unique<pending_fetch>();
  fetching_->from = from;
  fetching_->before = before;
  fetching_->kind = request;
  node_.notify_changed();
  while (!fetching_->records && connected(from)) {
    const time_point until =
        saturating_add(std::max(asked, flowed_at(from)), 2 * node_.options().core.election_timeout);
    if (node_.expired(until)) break;
    (void)co_await node_.wait_for_change(until);
  }
  std::optional<byte_buffer> records = std::move(fetching_->records);
  fetching_.reset();
  co_return records;
}

// --- the frames

template <environment Env>
void node_links<Env>::on_records_frame(remote& peer, const frame_view& frame) {
  const std::optional<records_frame> in = records_frame::decode(frame);
  if (!in) throw system_error(errc::malformed, "from node " + std::to_string(peer.id));
  if (records_frame::is_request(frame.kind)) {
    peer.wants_after = in->before;
    peer.wants_by = frame.kind;
  } else if (fetching_ && fetching_->from == peer.id && fetching_->before == in->before &&
             fetching_->kind + 1 == frame.kind) {
    fetching_->records.emplace().append(in->records);
  }
  node_.notify_changed();
}

template <environment Env>
awaitable<void> node_links<Env>::send_records_frame(remote& peer, connection& via) {
  const bool is_reply = peer.wants_after.has_value();
  records_frame out;
  byte_buffer records;
  if (is_reply) {
    out.before = *std::exchange(peer.wants_after, std::nullopt);
    if (addresses().contains(peer.id)) {
      records = peer.wants_by == records_frame::request
                    ? node_.storage().intact_records_after(out.before)
                    : node_.storage().intact_snapshot_piece(out.before.index, out.before.chain);
    }
  } else {
    out.before = fetching_->before;
    fetching_->is_sent = true;
  }
  const encoded_words words = out.encode();
  const std::array<bytes_view, 2> parts{words.view(), records.view()};
  const auto kind = static_cast<std::uint8_t>(is_reply ? peer.wants_by + 1 : fetching_->kind);
  co_await via.channel().send(kind, parts, frame_flag::none);
}

// --- a node that repairs its log

template <environment Env>
void node_links<Env>::ignore(const frame_view& frame) {
  const auto type = static_cast<message_type>(frame.kind);
  if (type != message_type::append && type != message_type::heartbeat && type != message_type::snapshot_offer) return;
  if (!std::exchange(has_ignored_leader_, true)) node_.notify_changed();
}

template <environment Env>
void node_links<Env>::begin_mending(std::map<node_id, std::string> members) {
  former_members_ = std::move(members);
  node_.notify_changed();
}

// On new connections the leader repeats what this node has ignored.
template <environment Env>
void node_links<Env>::end_mending() {
  former_members_.clear();
  if (!has_ignored_leader_) return;
  for (auto& [id, peer] : remotes_) peer.abort_connections();
}

}  // namespace lockstep::raft::detail
