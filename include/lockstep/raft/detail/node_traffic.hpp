// The traffic on a Raft node's connections: ship() sends the leader's records, send() the core's other messages, and
// receive() gives each incoming message to the core. See node_links.hpp.
#pragma once

#include "lockstep/raft/detail/node_links.hpp"

#include <array>
#include <memory>

namespace lockstep::raft::detail {

// --- sending

/// Whether the term and the vote that `out` reveals are durable. A pre-vote is exempt: its term may never begin.
inline bool is_backed_by(const hard_state& durable, const message& out) noexcept {
  if (out.pre) return true;
  if (out.granted) return out.term == durable.term && out.to == durable.vote;
  return out.term <= durable.term;
}

/// Copies `records` without their commands. A witness encodes its own records from the copy.
inline record_batch strip_commands(const record_batch& records) {
  const auto bytes = std::make_shared<byte_buffer>();
  position before;
  for (const record each : records) {
    const bytes_view payload = each.kind == data_record ? bytes_view() : each.payload;
    before.index = each.index - 1;
    std::byte* const to = bytes->extend(log_format::record_bytes(payload.size()));
    const record_kind kind = each.kind == data_record ? witness_record : each.kind;
    before = log_codec::encode_record(to, before, each.epoch, kind, {&payload, 1});
  }
  return {bytes->view(), records.first(), before.index, bytes};
}

template <environment Env>
void node_links<Env>::send(const message& out) {
  if (!is_backed_by(node_.storage.hard().state(), out)) {
    throw std::system_error(errc::diverged, "the term or vote of an outgoing message is not durable");
  }
  const auto found = remotes_.find(out.to);
  if (found != remotes_.end() && !found->second.connections.empty()) found->second.connections.front().send(out);
}

// After each step, asks the core what `peer` needs next. A full channel suspends this loop, which limits its rate.
template <environment Env>
awaitable<void> node_links<Env>::ship(remote& peer, connection& via) {
  while (!node_.stopped()) {
    if (&peer.connections.front() != &via) {
      (void)co_await primary_changed_.wait();
      continue;
    }
    if (via.must_announce_group() && !via.refused()) co_await via.announce_group();
    const append_plan plan = node_.driver.busy() || via.refused() ? append_plan() : node_.core->next_append(peer.id);
    if (plan.send == append_plan::what::nothing) {
      (void)co_await node_.wait_for_change();  // woken by the step that appends a record or hears from the peer
    } else if (plan.send == append_plan::what::snapshot) {
      co_await peer.snapshot.send(via.channel());
    } else {
      const message out = read_append(peer, plan);
      node_.core->sent(peer.id, peer.shipped.index, out.records.bytes().size(), plan);
      const encoded_words words = encode_message(out);
      const std::array<bytes_view, 2> parts{words.view(), out.records.bytes()};
      co_await via.channel().send(static_cast<std::uint8_t>(out.type), 0, parts, frame_flags_of(out.type));
    }
  }
}

// Builds the planned message from the log, and advances peer.shipped to its last record.
template <environment Env>
message node_links<Env>::read_append(remote& peer, const append_plan& plan) {
  basic_append_log<Env>& log = node_.log();
  if (peer.place.next != plan.next || log.position_at(plan.next - 1) != peer.shipped) {
    peer.place = {};
    peer.place.next = plan.next;
    peer.shipped = *log.position_at(plan.next - 1);
  }
  message out;
  out.type = message_type::append;
  out.from = node_.id();
  out.to = peer.id;
  out.term = node_.core->term();
  out.commit = plan.commit;
  out.at = peer.shipped;
  if (plan.send == append_plan::what::records) {
    out.records = log.read(peer.place, node_.options.max_batch_bytes, visibility::staged).up_to(plan.last);
    if (!plan.payloads) out.records = strip_commands(out.records);
    for (const record each : out.records) peer.shipped = each.position();
  }
  return out;
}

// --- receiving

template <environment Env>
awaitable<void> node_links<Env>::receive(remote& peer, connection& via) {
  for (;;) {
    co_await this_coro::throw_if_cancelled(true);
    const frame_view frame = co_await via.channel().receive();
    co_await this_coro::throw_if_cancelled(false);  // the frame must stay valid until its effects are performed
    if (frame.kind == group_notice::kind) on_group_notice(peer, via, frame);
    if (frame.kind == group_notice::kind || via.refused()) continue;
    peer.last_message = node_.env.now();
    if (node_.core->leader() == peer.id) last_leader_message_ = peer.last_message;
    if (is_of_snapshots(frame.kind)) {
      co_await on_snapshot_frame(peer, via, frame);
      continue;
    }
    std::optional<message> in = decode_message(frame);
    if (!in || in->from != peer.id || in->to != node_.id()) {
      throw std::system_error(errc::malformed, "from node " + std::to_string(peer.id));
    }
    while (!node_.log().has_room_for(in->records.bytes().size())) co_await node_.log().make_room();
    // Only an outbound connection times out soon enough to reveal that a quiet leader has failed.
    if (!peer.connections.front().is_outbound()) in->quiet = false;

    if (node_.driver.busy()) co_await node_.wait_while_busy();
    step_result result;
    node_.receive(result, *in);
    if (!result.performed) co_await node_.wait_until_performed(result);
    after_message(peer, via, *in, result);
  }
}

// An exception ends the connection, and the leader sends the records again on the next one.
template <environment Env>
void node_links<Env>::after_message(remote& peer, connection& via, const message& in, const step_result& result) {
  if (result.read_error) throw std::system_error(*result.read_error);
  if (!result.refused.empty()) refuse(peer, via, errc::diverged, result.refused);
  if (in.type == message_type::append) {
    if (result.append_error) throw std::system_error(*result.append_error);
    removed_at_ = 0;
    if (result.bad_records) throw std::system_error(errc::bad_checksum, "records of node " + std::to_string(peer.id));
  } else if (in.type == message_type::vote_request && node_.leads() && node_.members_are_committed()) {
    // A removed node keeps campaigning if the record of its removal never reached it.
    if (!node_.core->members().is_member(peer.id)) via.announce_removal(node_.core->members_index());
  }
}

template <environment Env>
awaitable<void> node_links<Env>::on_snapshot_frame(remote& peer, connection& via, const frame_view& frame) {
  if (frame.kind == static_cast<std::uint8_t>(snapshot_frame::chunk)) {
    const std::optional<snapshot_chunk> chunk = snapshot_chunk::decode(frame);
    if (!chunk) throw std::system_error(errc::malformed, "snapshot chunk");
    co_await recipient_.on_chunk(*chunk, via.channel());
    co_return;
  }
  if (frame.kind != static_cast<std::uint8_t>(message_type::snapshot_offer)) co_return peer.snapshot.on_reply(frame);

  const std::optional<snapshot_offer> offer = decode_snapshot_offer(frame);
  if (!offer || offer->announced.from != peer.id || offer->announced.to != node_.id()) {
    throw std::system_error(errc::malformed, "snapshot offer");
  }
  co_await node_.wait_while_busy();
  step_result result;
  node_.receive(result, offer->announced);
  co_await node_.wait_until_performed(result);
  if (result.read_error) throw std::system_error(*result.read_error);
  if (!result.refused.empty()) {
    refuse(peer, via, errc::diverged, result.refused);
  } else if (result.offer_accepted) {
    co_await recipient_.accept(*offer, via.channel());
  } else {
    co_await recipient_.refuse(*offer, via.channel());
  }
}

template <environment Env>
void node_links<Env>::on_group_notice(remote& peer, connection& via, const frame_view& frame) {
  const std::string sender = "node " + std::to_string(peer.id);
  const auto notice = group_notice::decode(frame);
  if (!notice) throw std::system_error(errc::malformed, "from " + sender);
  if (notice->code != 0) {
    last_refusal_ = sender + " has refused this node: " + std::string(notice->why);
    throw std::system_error(static_cast<errc>(notice->code), last_refusal_);
  }
  if (notice->removed != 0) {
    removed_at_ = notice->removed;
    node_.notify_changed();
  }
  via.set_peer_group(notice->group);
  if (!via.is_foreign() || via.refused()) return;
  refuse(peer, via, errc::wrong_cluster,
         sender + " belongs to group " + name_of(notice->group) + ", and node " + std::to_string(node_.id()) +
             " to group " + name_of(node_.core->group()) +
             ": they were founded apart, and their data cannot be merged");
}

template <environment Env>
void node_links<Env>::refuse(remote& peer, connection& via, errc cause, const std::string& why) {
  peer.trouble = last_refusal_ = why;
  node_.notify_changed();
  via.refuse(cause, why);
}

}  // namespace lockstep::raft::detail
