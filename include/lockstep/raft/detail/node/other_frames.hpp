// What a Raft node does with frames other than the core's messages, and with a message that the core or the log has
// rejected. node/replication.hpp has the loops that send and receive.
#pragma once

#include "lockstep/flow/detail/stall.hpp"
#include "lockstep/raft/detail/node/links.hpp"

namespace lockstep::raft::detail {

// An exception ends the connection, and the leader sends the records again on the next one.
template <environment Env>
void node_links<Env>::after_message(remote& peer, connection& via, const message& in, const step_result& result) {
  if (result.read_error) throw system_error(*result.read_error);
  if (!result.refused.empty()) refuse(peer, via, errc::diverged, result.refused);
  if (in.type == message_type::append) {
    if (result.append_error) throw system_error(*result.append_error);
    if (result.bad_records) throw system_error(errc::bad_checksum, "records of node " + std::to_string(peer.id));
  }
}

// The core takes these messages twice, and in any order. The copy on the primary stays, because nothing shows soon
// enough that an accepted connection is dead.
template <environment Env>
bool node_links<Env>::must_overtake(remote& peer, const message& out) {
  if (out.type == message_type::append_response || out.type == message_type::heartbeat_response) {
    return peer.is_backlogged = false;
  }
  if (node_.core().progress_of(peer.id)) peer.is_backlogged = has_backlog(peer.id);
  return peer.is_backlogged && !out.quiet && out.type != message_type::timeout_now;
}

template <environment Env>
void node_links<Env>::report_transfers() {
  const duration timeout = node_.options().core.election_timeout;
  for (const auto& [id, peer] : remotes_) {
    const duration stall = lockstep::detail::time_for_stalls(peer.round_trip.value_or(duration()), timeout);
    for (const connection& each : peer.connections) {
      const time_point flowed = each.channel().flowed_at();
      if (each.refused() || flowed == time_point()) continue;
      node_.core_for_step().note_transfer(id, std::min(flowed + stall, node_.env().now()).time_since_epoch());
    }
  }
}

template <environment Env>
time_point node_links<Env>::flowed_at() const {
  time_point last{};
  for (const auto& [id, peer] : remotes_) {
    for (const connection& each : peer.connections) last = std::max(last, each.channel().flowed_at());
  }
  return last;
}

// The record of a removal need not reach the removed node, which keeps connecting to the members that it knows.
template <environment Env>
void node_links<Env>::tell_if_removed(const remote& peer, connection& via) {
  if (!node_.leads() || node_.core().progress_of(peer.id) || !node_.members_are_committed() || via.refused()) return;
  if (via.announced_removal() != node_.core().members_index()) via.announce_removal(node_.core().members_index());
}

template <environment Env>
awaitable<void> node_links<Env>::on_snapshot_frame(remote& peer, connection& via, const frame_view& frame) {
  if (frame.kind == static_cast<std::uint8_t>(snapshot_frame::chunk)) {
    const std::optional<snapshot_chunk> chunk = snapshot_chunk::decode(frame);
    if (!chunk) throw system_error(errc::malformed, "snapshot chunk");
    co_await recipient_.on_chunk(*chunk, via.channel());
    co_return;
  }
  if (frame.kind != static_cast<std::uint8_t>(message_type::snapshot_offer)) co_return peer.snapshot.on_reply(frame);

  const std::optional<snapshot_offer> offer = decode_snapshot_offer(frame);
  if (!offer || offer->announced.from != peer.id || offer->announced.to != node_.id()) {
    throw system_error(errc::malformed, "snapshot offer");
  }
  admission_.on_message(offer->announced);
  co_await node_.wait_while_busy();
  step_result result;
  node_.receive(result, offer->announced);
  co_await node_.wait_until_performed(result);
  if (result.read_error) throw system_error(*result.read_error);
  if (!result.refused.empty()) {
    refuse(peer, via, errc::diverged, result.refused);
  } else if (result.offer_accepted) {
    node_.health().on_backlog(offer->announced.at.index, node_.env().now());
    co_await recipient_.accept(*offer, via.channel());
  } else {
    co_await recipient_.refuse(*offer, via.channel());
  }
}

template <environment Env>
void node_links<Env>::take_report(node_id from, bytes_view bytes) {
  const std::optional<member_report> report = read_value<member_report>(bytes);
  if (!report) throw system_error(errc::malformed, "the report of node " + std::to_string(from));
  member_facts facts = facts_in(*report, node_.facts().own().room.margin);
  node_.clock().offer(from, facts.clock.last, facts.clock.time_ns);
  node_.clock().take_offers(node_.log(), node_.log().last());
  node_.facts().take(from, std::move(facts));
}

template <environment Env>
void node_links<Env>::on_group_notice(remote& peer, connection& via, const frame_view& frame) {
  const std::string sender = "node " + std::to_string(peer.id);
  const auto notice = group_notice::decode(frame);
  if (!notice) throw system_error(errc::malformed, "from " + sender);
  if (notice->code != 0) {
    last_refusal_ = sender + " has refused this node: " + std::string(notice->why);
    peer.refusal = notice->why;
    throw system_error(static_cast<errc>(notice->code), last_refusal_);
  }
  via.on_notice(*notice);
  if (via.refused()) return;
  if (!via.is_foreign()) {
    if (!notice->why.empty()) take_report(peer.id, as_bytes(notice->why));
    peer.catches_up = node_.facts().has(peer.id, trait::catches_up);
    if (!peer.catches_up) peer.refusal.clear();
    admission_.on_notice(*notice);
    return node_.notify_changed();
  }
  const std::string own = node_.core().group_is_certain() ? "group " + name_of(node_.core().group()) : "a restored one";
  refuse(peer, via, errc::wrong_cluster,
         sender + " belongs to group " + name_of(notice->group) + ", and node " + std::to_string(node_.id()) + " to " +
             own + ": they were founded apart, and their data cannot be merged");
}

template <environment Env>
bool node_links<Env>::is_intact(const record_batch& records, const position& before) {
  lockstep::detail::record_verifier verifier(records, before, records.last());
  index_t next = before.index + 1;
  try {
    for (const record each : records) {
      verifier.verify(each, node_.log().directory());
      ++next;
    }
  } catch (const system_error&) {
    on_damaged(next, std::current_exception());
    return false;
  }
  return true;
}

// A snapshot can stand in for a damaged record that has been applied. Otherwise the node stops, and so it does if it
// takes no snapshots: its program may read old records from the log.
template <environment Env>
void node_links<Env>::on_damaged(index_t index, const std::exception_ptr& failure) {
  const bool has_stand_in =
      index <= node_.storage().commits().last().index && node_.options().snapshot_after_bytes != 0;
  if (!has_stand_in) node_.driver().fail(failure);
  if (has_stand_in && node_.health().damaged() != index) {
    node_.warn(node_.log().directory() + ": record " + std::to_string(index) +
               " is damaged, and a snapshot is sent in its place. Check the disk");
  }
  node_.health().on_damaged(index);
  node_.notify_changed();
}

// An older release would misread the records or the snapshot. A witness reads neither.
template <environment Env>
bool node_links<Env>::may_ship(remote& peer, connection& via) {
  if (node_.driver().busy() || via.refused()) return false;
  if (node_.needed_features().empty() || node_.core().members().witnesses.contains(peer.id)) return true;
  const std::optional<bool> reports = via.peer_reports();
  if (!reports) return false;
  const std::string* const announced = node_.facts().announcement_of(peer.id);  // null for a bare node
  if (*reports && (!announced || announced->starts_with(node_.needed_features()))) return true;
  refuse(peer, via, errc::wrong_version,
         "node " + std::to_string(peer.id) + " runs lockstep " + (*reports ? "0.3.0" : "0.2.0 or older") +
             ", and its group has been upgraded beyond that: upgrade this node too");
  return false;
}

template <environment Env>
void node_links<Env>::refuse(remote& peer, connection& via, errc cause, const std::string& why) {
  peer.trouble = last_refusal_ = why;
  node_.notify_changed();
  via.refuse(cause, why);
}

template <environment Env>
void node_links<Env>::refuse_leader(const std::string& why) {
  const auto leader = remotes_.find(node_.core().leader());
  if (leader == remotes_.end()) return;
  for (connection& each : leader->second.connections) {
    if (!each.refused()) each.refuse(errc::remote_failure, why);
  }
}

}  // namespace lockstep::raft::detail
