// A Raft node: the path of a proposal, in order, from propose() to the commit. node/applying.hpp continues it.
//
//   node      function here     input to the core  effect
//   leader    propose_for()     propose()          append the record
//   leader    ship()            next_append()      send it
//   follower  receive()         receive()          append the record
//   both      (the log syncs)   persisted()        the follower acknowledges
//   leader    receive()         receive()          apply the record; propose() returns
//
// core/replication.hpp has the core's side. driver/driver.hpp passes each input to the core and its effects to
// perform(); its report_durable_records() is the step after a sync.
#pragma once

#include "lockstep/base/invariants.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/service/session_command.hpp"

#include <array>
#include <cassert>
#include <memory>
#include <optional>
#include <span>

namespace lockstep::raft {

// --- the leader takes a proposal

template <environment Env>
awaitable<outcome> basic_node_base<Env>::propose_for(detail::called_by caller, bytes_view command, duration limit,
                                                     std::uint64_t client_id) {
  const gate::holder inside(node_.driver().callers());
  const time_point now = node_.env().now();
  time_point until = saturating_add(now, limit);
  outcome result;
  result.error = check_room(command);
  if (result.error == errc::record_too_large) co_return result;
  intake_pass ticket(node_.intake(), {1, command.size()}, until);
  if (caller == detail::called_by::program && !ticket.try_enter(now)) co_await ticket.wait(client_id);
  const bool is_admitted = caller == detail::called_by::member || ticket.is_admitted();
  result.is_busy = !is_admitted;
  detail::node_space<Env>& space = snapshots_.space();
  const std::size_t bytes = log_format::record_bytes(detail::timestamp_bytes + command.size());
  const bool is_upkeep = caller == detail::called_by::member && !detail::command_in(command);
  const detail::record_use use = is_upkeep ? detail::record_use::upkeep : detail::record_use::command;
  space.refresh(now);
  if (is_admitted && !space.fits(bytes)) co_await space.wait_for_room(bytes, use, until);
  bool may_append = is_admitted;
  if (may_append && must_wait_to_append(command)) may_append = co_await wait_to_append(caller, command, until);
  result.error = may_append ? space.admit(bytes, use) : make_error_code(errc::overloaded);
  if (!result.error) result.error = step_proposal(command);
  if (!result.error) {
    detail::pending_proposals::proposal pending(applier_.proposals(), inside, log().last(), result);
    const position at = log().last();
    for (; !pending.done() && !has_expired(now, until); node_.refer_soon(caller, until))
      co_await applier_.wait_for(pending.index(), until);
    if (!pending.done()) result.error = errc::timed_out;  // also if the node has stopped: the record is in the log
    if (!pending.done()) result.at = at;
  }
  if (!result.error) ticket.finish();
  result.leader = core().leader();
  co_return result;
}

template <environment Env>
awaitable<std::size_t> basic_node_base<Env>::propose_many_for(detail::called_by caller,
                                                              std::span<const bytes_view> commands,
                                                              byte_buffer& results, duration limit,
                                                              std::uint64_t client_id) {
  const gate::holder inside(node_.driver().callers());
  const time_point now = node_.env().now();
  time_point until = saturating_add(now, limit);
  const bool needs_pass = caller == detail::called_by::program && !commands.empty();
  intake_pass ticket(node_.intake(), needs_pass ? load_of(commands) : work_load(), until);
  if (needs_pass) {
    if (!ticket.try_enter(now)) co_await ticket.wait(client_id);
    if (!ticket.is_admitted()) co_return 0;
  }
  const std::size_t taken = node_.driver().ready() ? step_proposals(commands) : 0;
  if (taken == 0) co_return 0;
  detail::pending_proposals::proposal pending(applier_.proposals(), inside, log().last(), taken, results);
  for (; !pending.done() && !has_expired(now, until); node_.refer_soon(caller, until))
    co_await applier_.wait_for(pending.index(), until);
  if (pending.done() && node_.leads()) ticket.finish();
  co_return taken;
}

template <environment Env>
std::size_t basic_node_base<Env>::append(std::span<const bytes_view> commands, std::vector<position>& appended) {
  appended.clear();
  typename log_type::read_place place;
  place.next = log().last().index + 1;
  const std::size_t taken = node_.driver().ready() ? step_proposals(commands) : 0;
  while (appended.size() < taken) {
    for (const record each : log().read_unverified(place, SIZE_MAX, visibility::staged))
      appended.push_back(each.position());
  }
  return taken;
}

template <environment Env>
awaitable<bool> basic_node_base<Env>::confirm(position last, time_point deadline) {
  const gate::holder inside(node_.driver().callers());
  if (applied() >= last.index) co_return log().position_at(last.index) == last;
  const time_point now = node_.env().now();
  outcome result;
  detail::pending_proposals::proposal pending(applier_.proposals(), inside, last, result);
  while (!pending.done() && !has_expired(now, deadline)) co_await applier_.wait_for(last.index, deadline);
  co_return pending.done() && result.ok();
}

template <environment Env>
bool basic_node_base<Env>::must_wait_to_append(bytes_view command) const {
  return !node_.stopped() && (node_.driver().busy() || (node_.leads() && check_room(command)));
}

// Returns whether the command may be appended. Ends early if the disk does not move, because another node may lead by
// then.
template <environment Env>
awaitable<bool> basic_node_base<Env>::wait_to_append(detail::called_by caller, bytes_view command, time_point until) {
  const bool minds_stall = caller == detail::called_by::member || !node_.driver().busy() || !node_.leads();
  while (must_wait_to_append(command) && !node_.expired(until) && !(minds_stall && node_.is_stalled())) {
    (void)co_await node_.wait_for_change(
        std::min(until, node_.deadline_after(node_.options().core.heartbeat_interval)));
  }
  co_return !must_wait_to_append(command);
}

template <environment Env>
bool basic_node_base<Env>::has_expired(time_point called_at, time_point& until) const {
  if (!node_.expired(until)) return false;
  if (extension_ && !node_.stopped()) until = extension_(called_at);
  return static_cast<bool>(node_.expired(until));
}

// Returns how many of the commands are the last records of the log now.
template <environment Env>
std::size_t basic_node_base<Env>::step_proposals(std::span<const bytes_view> commands) {
  std::size_t fitting = 0, bytes = 0;
  for (const bytes_view each : commands) {
    if (check_room(each)) break;
    bytes += log_format::record_bytes(detail::timestamp_bytes + each.size());
    if (fitting != 0 && (bytes > node_.options().log.max_unsynced_bytes || !log().has_room_for(bytes))) break;
    if (!snapshots_.space().fits(bytes)) break;
    ++fitting;
  }
  if (fitting == 0) return 0;
  const index_t before = log().last().index;
  detail::step_result result;
  node_.step(result, [&]() -> const effects& { return node_.core_for_step().propose_many(commands.first(fitting)); });
  return static_cast<std::size_t>(log().last().index - before);
}

template <environment Env>
error_code basic_node_base<Env>::check_room(bytes_view command) const {
  const std::size_t bytes = detail::timestamp_bytes + command.size();
  if (bytes > node_.options().log.max_payload_bytes) return errc::record_too_large;
  if (!node_.log().has_room_for(log_format::record_bytes(bytes))) return errc::overloaded;
  return {};
}

// On success, the command is the last record of the log.
template <environment Env>
error_code basic_node_base<Env>::step_proposal(bytes_view command) {
  error_code refused;
  detail::step_result result;
  node_.step(result, [&]() -> const effects& { return node_.core_for_step().propose(data_record, command, refused); });
  assert(result.performed || node_.stopped());
  if (!result.performed) return errc::closed;
  return result.append_error ? result.append_error->code() : refused;
}

// --- every step ends here

// An exception from here stops the node.
template <environment Env>
void basic_node_base<Env>::perform(const effects& decided) {
  detail::step_result unused;
  detail::step_result* const wanted = node_.take_result();
  detail::step_result& result = wanted ? *wanted : unused;
  node_.follow_role();
  stop_if_broken(decided);
  applier_.release_reads(decided.reads);
  applier_.apply_up_to(decided.apply);
  stage(decided, result);
  if (!decided.append.empty()) follow_time(decided.append);
  result.performed = true;
  result.offer_accepted = decided.offer_accepted;
  if (!decided.refused.empty()) result.refused = decided.refused;
  if (result.append_error) return on_append_error(decided, result);

  for (const message& each : decided.send) links_.send(each);
  if (!decided.append.empty()) adopt(decided.append);
  if (checks_invariants && !result.bad_records) {
    if (const std::string broken = core().broken_rule(); !broken.empty()) throw system_error(errc::diverged, broken);
  }
}

// Stages the records. The log makes them durable in the background.
template <environment Env>
void basic_node_base<Env>::stage(const effects& decided, detail::step_result& result) {
  if (decided.append.empty() && decided.append_own.empty()) return;
  if (!node_.log_waits()) node_.health().log_moved(node_.env().now());
  try {
    if (node_.options().witness) {
      for (const record each : decided.append) (void)log().append(each.epoch, each.payload, each.kind);
    } else if (!decided.append.empty()) {
      bytes_view encoded = decided.append.bytes();
      result.bad_records = log().append_encoded(encoded, result.read_buffer) != log_codec::record_verdict::ok;
    }
    std::optional<std::array<std::byte, detail::timestamp_bytes>> timestamp;
    std::size_t bytes = decided.append.bytes().size();
    for (const own_record& each : decided.append_own) {
      bytes += log_format::record_bytes(detail::timestamp_bytes + each.payload.size());
      if (each.kind == data_record) {
        if (!timestamp) timestamp = node_.clock().stamp(log().last().index + decided.append_own.size());
        const std::array<bytes_view, 2> payload{bytes_view(*timestamp), each.payload};
        (void)log().append(core().term(), payload, each.kind);
      } else {
        (void)log().append(core().term(), each.payload, each.kind);
      }
    }
    node_.health().on_written();
    snapshots_.space().on_appended(bytes);
    node_.intake().on_appended(log().last().index);
  } catch (const system_error& error) {
    result.append_error = error;
  }
}

}  // namespace lockstep::raft

namespace lockstep::raft::detail {

// --- the leader ships the record

// After each step, asks the core what `peer` needs next. A full channel suspends this loop, which limits its rate.
template <environment Env>
awaitable<void> node_links<Env>::ship(remote& peer, connection& via) {
  while (!node_.stopped()) {
    if (&peer.connections.front() != &via) {
      (void)co_await primary_changed_.wait();
      continue;
    }
    if (via.must_announce_group() && !via.refused()) co_await via.announce_group();
    if (has_records_frame(peer) && !via.refused()) {
      co_await send_records_frame(peer, via);
      continue;
    }
    const append_plan plan = may_ship(peer, via) ? node_.core_for_step().next_append(peer.id) : append_plan();
    if (delays_commit(peer, plan) || plan.send == append_plan::what::nothing) {
      tell_if_removed(peer, via);
      (void)co_await node_.wait_for_change();  // woken by the step that appends a record or hears from the peer
    } else if (plan.send == append_plan::what::snapshot || plan.next <= peer.damaged ||
               snapshots_.is_start_for(peer.id, plan.next)) {
      // The report has the log time for the snapshot.
      if (via.understands_notices() && peer.snapshot.prepare(peer.damaged)) co_await via.announce_group();
      if (node_.core().progress_of(peer.id)) co_await peer.snapshot.send(via.channel(), peer.damaged);
    } else if (node_.log().must_load(plan.next, node_.options().max_batch_bytes)) {
      co_await node_.log().load(plan.next, node_.options().max_batch_bytes);
    } else if (const std::optional<message> out = read_append(peer, plan)) {
      node_.core_for_step().sent(peer.id, peer.shipped.index, out->records.bytes().size(), plan);
      const encoded_words words = encode_message(*out);
      const std::array<bytes_view, 2> parts{words.view(), out->records.bytes()};
      co_await via.channel().send(static_cast<std::uint8_t>(out->type), parts, frame_flags_of(out->type));
    }
  }
}

// Also tells peer.delay what is about to be sent.
template <environment Env>
bool node_links<Env>::delays_commit(remote& peer, const append_plan& plan) {
  peer.commit_due = time_point::max();
  if (plan.send == append_plan::what::records) peer.delay.on_records_sent(node_.now());
  if (plan.send != append_plan::what::commit || !plan.may_wait) return false;
  const instant now = node_.now();
  const instant due = peer.delay.due(now);
  if (due <= now) {
    peer.delay.on_commit_sent(now);
    return false;
  }
  peer.commit_due = time_point(due);
  delayed_commits_.at(peer.commit_due);
  has_delayed_ = true;
  return true;
}

template <environment Env>
time_point node_links<Env>::wake_for_delayed_commits(time_point now) {
  // Under load the alarm keeps running, because starting it allocates.
  time_point next = std::exchange(has_delayed_, false) ? now + commit_delay::longest : time_point::max();
  for (const auto& [id, peer] : remotes_) {
    if (peer.commit_due <= now) node_.notify_changed();
    if (peer.commit_due > now) next = std::min(next, peer.commit_due);
  }
  return next;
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

/// Whether the records of an append are as they were sent, with their commands or from strip_commands().
inline bool has_intact_records(const message& in) noexcept {
  const auto continues = [&in](position before) {
    record next;
    for (bytes_view rest = in.records.bytes(); !rest.empty(); before = next.position()) {
      if (log_codec::decode_record(rest, before, next) != log_codec::record_verdict::ok) return false;
      rest = rest.subspan(log_format::record_bytes(next.payload.size()));
    }
    return true;
  };
  return continues({0, in.at.index, 0}) || continues(in.at);
}

// Builds the planned message from the log, and advances peer.shipped to its last record. Empty if one is damaged.
template <environment Env>
std::optional<message> node_links<Env>::read_append(remote& peer, const append_plan& plan) try {
  basic_append_log<Env>& log = node_.log();
  // position_at() searches a chunk. A record of this leader's term needs no check, because it cannot be truncated.
  const bool continues = peer.shipped == position{node_.core().term(), plan.next - 1, peer.place.chain};
  if (peer.place.next != plan.next || (!continues && log.position_at(plan.next - 1) != peer.shipped)) {
    peer.place = {};
    peer.place.next = plan.next;
    peer.shipped = *log.position_at(plan.next - 1);
  }
  message out;
  out.type = message_type::append;
  out.from = node_.id();
  out.to = peer.id;
  out.term = node_.core().term();
  out.commit = plan.commit;
  out.at = peer.shipped;
  if (plan.send == append_plan::what::records) {
    out.records = log.read_unverified(peer.place, node_.options().max_batch_bytes, visibility::staged).up_to(plan.last);
    // A probe is repeated after each heartbeat, so a long one would fill a slow link with copies.
    const bool probes = node_.core().progress_of(peer.id)->state() == progress::state_t::probe;
    if (probes && out.records.bytes().size() > brief_bytes) {
      out.records = {};
      return out;
    }
    // The follower verifies the records, and ends the connection if one is damaged. Only a repetition is verified here,
    // and what gets new checksums for a witness.
    if ((plan.next <= peer.ever_shipped || !plan.payloads) && !is_intact(out.records, out.at)) {
      peer.damaged = node_.health().damaged();
      return std::nullopt;
    }
    peer.ever_shipped = std::max(peer.ever_shipped, out.records.last());
    if (!plan.payloads) out.records = strip_commands(out.records);
    for (const record each : out.records) peer.shipped = each.position();
  }
  return out;
} catch (const system_error& error) {
  if (!lockstep::detail::needs_other_copy(error)) throw;
  on_damaged(plan.next, std::current_exception());
  peer.damaged = plan.next;
  return std::nullopt;
}

// --- the follower receives it, and later the leader its acknowledgement

template <environment Env>
awaitable<void> node_links<Env>::receive(remote& peer, connection& via) {
  for (;;) {
    co_await this_coro::throw_if_cancelled(true);
    const frame_view frame = co_await via.channel().receive();
    co_await this_coro::throw_if_cancelled(false);  // the frame must stay valid until its effects are performed
    if (frame.kind == group_notice::kind) on_group_notice(peer, via, frame);
    if (frame.kind == group_notice::kind || via.refused()) continue;
    if (records_frame::has_kind(frame.kind)) {
      on_records_frame(peer, frame);
      continue;
    }
    if (!node_.may(right::follow)) {
      ignore(frame);
      continue;
    }
    peer.last_message = node_.env().now();
    if (node_.core().leader() == peer.id) last_leader_message_ = peer.last_message;
    if (is_of_snapshots(frame.kind)) {
      co_await on_snapshot_frame(peer, via, frame);
      continue;
    }
    std::optional<message> in = decode_message(frame);
    if (!in || in->from != peer.id || in->to != node_.id()) {
      throw system_error(errc::malformed, "from node " + std::to_string(peer.id));
    }
    if (node_.options().witness && !has_intact_records(*in)) {  // its log encodes them again
      throw system_error(errc::bad_checksum, "records from node " + std::to_string(peer.id));
    }
    if (in->type == message_type::append) {
      node_.health().on_commit(in->commit, *peer.last_message);
    }
    while (!node_.log().has_room_for(in->records.bytes().size())) co_await node_.log().make_room();
    // An accepted connection does not time out soon enough to reveal that a quiet leader has failed.
    if (!peer.connections.front().is_outbound() && !node_.options().connect) in->quiet = false;

    if (in->type == message_type::vote_request) report_transfers();
    admission_.on_message(*in);
    if (node_.driver().busy()) co_await node_.wait_while_busy();
    step_result result;
    result.read_buffer = via.channel().read_buffer();
    node_.receive(result, *in);
    if (!result.performed) co_await node_.wait_until_performed(result);
    after_message(peer, via, *in, result);
  }
}

// A read can fail for a while, for example without memory or file descriptors. That costs only the connection.
template <environment Env>
void node_context<Env>::receive(step_result& result, const message& in) {
  step(result, [&]() -> const effects& {
    try {
      return core_->receive(in, now());
    } catch (const system_error& error) {
      if (lockstep::detail::needs_other_copy(error)) throw;
      result.read_error = error;
      return core_->disconnected(in.from, now());  // also persists a term that the message has begun
    }
  });
}

// --- the follower sends that acknowledgement

/// Whether the term and the vote that `out` reveals are durable. A pre-vote is exempt: its term may never begin.
inline bool is_backed_by(const hard_state& durable, const message& out) noexcept {
  if (out.pre) return true;
  if (out.granted) return out.term == durable.term && out.to == durable.vote;
  return out.term <= durable.term;
}

template <environment Env>
void node_links<Env>::send(const message& out) {
  if (!is_backed_by(node_.storage().hard().state(), out)) {
    throw system_error(errc::diverged, "the term or vote of an outgoing message is not durable");
  }
  if (out.lost && !admission_.may_report_loss()) {
    message plain = out;
    plain.lost = false;
    return send(plain);
  }
  const auto found = remotes_.find(out.to);
  if (found == remotes_.end() || found->second.connections.empty()) return;
  remote& peer = found->second;
  peer.connections.front().send(out);
  if (peer.connections.size() > 1 && must_overtake(peer, out)) peer.connections.back().send(out);
}

}  // namespace lockstep::raft::detail
