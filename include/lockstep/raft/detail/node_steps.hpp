// How a Raft node carries out the decisions of its core. Every input takes the same path (driver/driver.hpp):
//
//   step() ──> core ──> persist(), only for a new term, a vote or a truncation ──> perform()
//
// A proposal travels like this:
//
//   leader    propose()                 this file             step; perform() appends the record
//   leader    ship()                    node_traffic.hpp      sends it
//   follower  receive()                 node_traffic.hpp      step; perform() appends the record
//   both      report_durable_records()  driver/log_tasks.hpp  step; the follower's perform() sends an acknowledgement
//   leader    receive()                 node_traffic.hpp      step; the core commits the record
//   both      node_applier::run()       node_applier.hpp      applies it, and wakes propose()
#pragma once

#include "lockstep/base/invariants.hpp"
#include "lockstep/raft/node.hpp"

#include <array>
#include <cassert>

namespace lockstep::raft::detail {

// --- proposing

template <environment Env>
awaitable<outcome> node_engine<Env>::propose(bytes_view command, duration limit) {
  const gate::holder inside(node_.driver.callers());
  const time_point until = node_.deadline_after(limit);
  outcome result;
  result.error = check_room(command);
  if (result.error) co_return result;

  if (node_.driver.busy()) co_await node_.wait_while_busy();
  result.error = step_proposal(command);
  if (!result.error) {
    pending_proposals::proposal pending(applier_.proposals(), inside, log().last(), result);
    while (!pending.done() && !node_.expired(until)) co_await applier_.wait_for(pending.index(), until);
    if (!pending.done()) result.error = errc::timed_out;  // also if the node has stopped: the record is in the log
  }
  result.leader = core().leader();
  co_return result;
}

template <environment Env>
std::error_code node_engine<Env>::check_room(bytes_view command) const {
  const std::size_t bytes = timestamp_bytes + command.size();
  if (bytes > node_.options.log.max_payload_bytes) return errc::record_too_large;
  if (!node_.log().has_room_for(log_format::record_bytes(bytes))) return errc::overloaded;
  return {};
}

// On success, the command is the last record of the log.
template <environment Env>
std::error_code node_engine<Env>::step_proposal(bytes_view command) {
  std::error_code refused;
  step_result result;
  node_.step(result, [&]() -> const effects& { return node_.core->propose(data_record, command, refused); });
  assert(result.performed || node_.stopped());
  if (!result.performed) return errc::closed;
  return result.append_error ? result.append_error->code() : refused;
}

// --- performing

// An exception from here stops the node.
template <environment Env>
void node_engine<Env>::perform(const effects& decided) {
  step_result unused;
  step_result* const wanted = node_.take_result();
  step_result& result = wanted ? *wanted : unused;
  stop_if_broken(decided);
  applier_.release_reads(decided.reads);
  applier_.apply_up_to(decided.apply);
  append(decided, result);
  result.performed = true;
  result.offer_accepted = decided.offer_accepted;
  if (!decided.refused.empty()) result.refused = decided.refused;
  if (result.append_error) return on_append_error(decided, result);

  for (const message& each : decided.send) links_.send(each);
  if (!decided.append.empty()) adopt(decided.append, result);
  if (checks_invariants && !result.bad_records) {
    if (const std::string broken = core().broken_rule(); !broken.empty())
      throw std::system_error(errc::diverged, broken);
  }
}

template <environment Env>
void node_engine<Env>::stop_if_broken(const effects& decided) {
  if (!decided.broken.empty()) throw std::system_error(errc::diverged, decided.broken);
  if (decided.lost == 0) return;
  node_.storage.note_lost(decided.lost);
  throw std::system_error(errc::corrupt, "the log ends at record " + std::to_string(log().last().index) +
                                             ", and this node has told its leader that it had record " +
                                             std::to_string(decided.lost));
}

// Stages the records. The log makes them durable in the background.
template <environment Env>
void node_engine<Env>::append(const effects& decided, step_result& result) {
  if (decided.append.empty() && decided.append_own.empty()) return;
  try {
    if (node_.options.witness) {
      for (const record each : decided.append) (void)log().append(each.epoch, each.payload, each.kind);
    } else if (!decided.append.empty()) {
      bytes_view encoded = decided.append.bytes();
      result.bad_records = log().append_encoded(encoded) != log_codec::record_verdict::ok;
    }
    for (const own_record& each : decided.append_own) {
      if (each.kind == data_record) {
        const auto timestamp = node_.clock.stamp();
        const std::array<bytes_view, 2> payload{bytes_view(timestamp), each.payload};
        (void)log().append(core().term(), payload, each.kind);
      } else {
        (void)log().append(core().term(), each.payload, each.kind);
      }
    }
    node_.trouble.clear();
  } catch (const std::system_error& error) {
    result.append_error = error;
  }
}

// A failed log stops the node. After a temporary error, such as a full disk, a follower drops the connection, and a
// leader resigns because another node may have room.
template <environment Env>
void node_engine<Env>::on_append_error(const effects& decided, const step_result& result) {
  const std::system_error& error = *result.append_error;
  const bool must_resign = !decided.append_own.empty();
  node_.note_if_disk_full(error);
  if (!decided.append.empty()) adopt(decided.append, result);  // the records before the error are in the log
  if (log().failure() || error.code() == errc::corrupt) throw std::system_error(error);
  if (!must_resign) return;
  node_.driver.post_first([this, why = std::string(error.what())] {
    node_.driver.step([&]() -> const effects& { return node_.core->resign(why); });
  });
}

// Takes the configurations, the group's id and the log time from a leader's records. The core gets only records that
// the log has verified and accepted. Call it last: core::adopt() is an input, so it clears the current effects.
template <environment Env>
void node_engine<Env>::adopt(const record_batch& records, const step_result& result) {
  bytes_view last_command;
  for (const record each : records) {
    if (each.kind == data_record) last_command = each.payload;
    if (each.kind == data_record || each.index > log().last().index) continue;
    if (each.kind == epoch_record && core().group() == 0) {
      node_.core->adopt_group(each.index, decode_group(each.payload));
    } else if (each.kind == config_record && each.index > core().members_index()) {
      auto config = decode_configuration(each.payload);
      // This is not damage, because the chain is intact. The leader may run another version.
      if (!config) throw std::system_error(errc::malformed, "the leader has sent an unreadable configuration");
      check_witness_option(node_.options, *config);
      (void)node_.core->adopt(each.index, std::move(*config));
    }
  }
  const std::optional<std::uint64_t> time_ns = timestamp_of(last_command);
  if (time_ns && !result.bad_records) node_.clock.follow(*time_ns);
}

// --- persisting

template <environment Env>
bool node_engine<Env>::must_persist(const effects& decided) const {
  return decided.persist || decided.truncate;
}

template <environment Env>
awaitable<void> node_engine<Env>::persist(const effects& decided) {
  return uncancellable(write_and_truncate(decided));
}

template <environment Env>
awaitable<void> node_engine<Env>::write_and_truncate(const effects& decided) {
  if (decided.persist) {
    const std::function<awaitable<void>()> write = [&] { return node_.storage.hard().write(*decided.persist); };
    co_await node_.retry_while_disk_full(write);
  }
  if (decided.truncate) {
    applier_.abandon_proposals_after(*decided.truncate);
    const std::function<awaitable<void>()> truncate = [&] { return log().truncate_suffix(*decided.truncate); };
    co_await node_.retry_while_disk_full(truncate);
  }
}

// --- ticking

template <environment Env>
instant node_engine<Env>::deadline() const {
  return core().deadline();
}

template <environment Env>
const effects& node_engine<Env>::tick() {
  return node_.core->tick(node_.now());
}

}  // namespace lockstep::raft::detail
