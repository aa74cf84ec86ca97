// Executes a replica's requests, locally or through the leader. Each change is applied once.
#include "kit/exit_codes.hpp"
#include "raft_replication/protocol.hpp"
#include "raft_replication/replica.hpp"
#include "raft_replication/tables.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;
using json = nlohmann::ordered_json;

namespace {

/// The time until `deadline`, but never 0, which rpc takes as no limit.
duration left_until(time_point deadline, time_point now) { return std::max<duration>(deadline - now, 1ms); }

replicated::change change_of(const request& asked) {
  const replicated::change_type type = asked.what == verb::add       ? replicated::change_type::add_learner
                                       : asked.what == verb::promote ? replicated::change_type::add_voter
                                                                     : replicated::change_type::remove;
  return {type, asked.node, asked.address};
}

/// The leader cannot check a client's request that this node forwards. Empty: it may run.
std::string check_operator(const replicated::operator_rule& rule, const peer_info& caller, const request& asked) {
  switch (asked.what) {
    case verb::add:
    case verb::promote:
    case verb::remove: return rule.check(caller, change_of(asked));
    case verb::transfer: return rule.check(caller, raft::detail::transfer_to(asked.node));
    default: return {};
  }
}

}  // namespace

awaitable<reply> replica::carry_out(request asked, duration limit, const rpc_request* call) {
  const verb what = asked.what;
  const bool changes = asked.changes();
  return finish(what, changes, dispatch(std::move(asked), env_.now() + limit, call));
}

// Runs a request's work, and counts its outcome.
awaitable<reply> replica::finish(verb what, bool changes, awaitable<reply> work) {
  reply answer;
  try {
    answer = co_await std::move(work);
  } catch (const std::system_error& error) {
    if (error.code() != errc::closed) throw;
    answer.code = changes ? reply_code::outcome_unknown : reply_code::no_leader;
    answer.words = node_is_stopping;
  }
  ++counters_.requests[{what, answer.code}];
  co_return answer;
}

awaitable<reply> replica::dispatch(request asked, time_point deadline, const rpc_request* call) {
  reply answer;
  if (call) answer.words = check_operator(member_->operators(), *call->peer, asked);
  if (!answer.words.empty()) {
    answer.code = reply_code::refused;
    co_return answer;
  }
  switch (asked.what) {
    case verb::put:
    case verb::del:
    case verb::cas: co_return co_await write(write_view(asked), deadline, call);
    case verb::get: co_return co_await read(asked, deadline, call);
    case verb::add:
    case verb::promote:
    case verb::remove: co_return co_await change(asked, deadline);
    case verb::transfer: co_return co_await transfer(asked, deadline);
    case verb::snapshot: co_return co_await take_snapshot(deadline);
    case verb::status: answer.words = json_text(status()); co_return answer;
    case verb::members: answer.words = json_text(members()); co_return answer;
    case verb::keys: co_return co_await list_some(asked.key, deadline);
    default: break;
  }
  answer.code = reply_code::refused;
  answer.words = "not a request to a node";
  co_return answer;
}

// Builds a no_leader or outcome_unknown reply.
reply replica::gave_up(reply_code code, std::string why) const {
  reply answer;
  answer.code = code;
  if (why.empty()) why = why_unanswered();
  if (code == reply_code::outcome_unknown) {
    answer.words = (why.empty() ? "timed out" : why) + "; outcome unknown";
  } else {
    answer.words = why.empty() ? "timed out; nothing was changed" : why;
  }
  return answer;
}

/// Translates the group's answer into a reply to this node's client.
reply replica::to_reply(const replicated::group_answer& answer) const {
  if (answer.outcome_unknown) return gave_up(reply_code::outcome_unknown, answer.text);
  if (answer.error == errc::not_leader) {
    return gave_up(reply_code::no_leader, answer.text.empty() ? answer.text : answer.text + "; nothing was changed");
  }
  if (answer.error == errc::overloaded) {
    const std::string why = why_unanswered();
    return gave_up(reply_code::no_leader, why.empty() ? answer.text : why);
  }
  reply made;
  made.index = answer.at.index;
  made.term = answer.at.epoch;
  if (answer.ok()) return made;
  const bool is_refused = answer.error == std::errc::invalid_argument || answer.error == errc::record_too_large ||
                          answer.error == errc::wrong_node;
  made.code = is_refused ? reply_code::refused : reply_code::failed;
  made.words = answer.message();
  return made;
}

awaitable<reply> replica::write(write_view asked, time_point deadline, const rpc_request* call) {
  reply answer;
  if (!asked.wanted.sound()) {
    answer.code = reply_code::refused;
    answer.words = "a key has from 1 byte to 64 KiB, a value at most 3 MiB";
    co_return answer;
  }
  byte_buffer command;
  encode(command, asked.wanted);
  const auto connection = reinterpret_cast<std::uintptr_t>(call ? call->peer : nullptr);
  const replicated::group_answer done =
      co_await member_->apply(command.view(), left_until(deadline, env_.now()), connection);
  answer = to_reply(done);
  if (!done.ok()) co_return answer;
  // The leader has applied it. Wait until this node has too, if it can, before replying.
  std::string behind;
  while (node_->applied() < done.at.index && behind.empty()) {
    const std::error_code late =
        co_await node_->applied(done.at.index, std::min<duration>(left_until(deadline, env_.now()), 500ms));
    if (late == errc::closed) throw std::system_error(late);
    if (late) behind = unable();
    if (late && behind.empty() && env_.now() >= deadline) behind = "it lags";
  }
  const std::optional<raft::kv::result> result = raft::kv::decode_result(done.result.view());
  if (!result) throw std::system_error(errc::malformed, "the state machine's answer");
  if (result->is == raft::kv::outcome::absent) answer.code = reply_code::absent;
  if (result->is == raft::kv::outcome::differs) {
    answer.code = reply_code::differs;
    if (result->revision != 0) answer.value = std::string(result->value);
  }
  if (!behind.empty()) {
    answer.words = fmt::format("index={} term={}; committed, but not applied by this node yet: {}", answer.index,
                               answer.term, behind);
  }
  co_return answer;
}

/// Waits until this node has applied everything that was committed before the call.
awaitable<reply> replica::catch_up(time_point deadline) {
  const std::error_code refused = co_await member_->read_barrier(left_until(deadline, env_.now()));
  if (refused == errc::closed) throw std::system_error(refused);
  co_return refused ? gave_up(reply_code::no_leader) : reply();
}

awaitable<reply> replica::read(const request& asked, time_point deadline, const rpc_request* call) {
  reply answer;
  if (!asked.stale) {
    answer = co_await catch_up(deadline);
  } else if (std::string why = without_data(); !why.empty()) {
    answer = gave_up(reply_code::no_leader, std::move(why));
  }
  if (answer.ok() && call && !call->has_room()) {
    co_await call->wait_for_room();
    // A snapshot may be replacing the state by now.
    const std::error_code late = co_await node_->applied(node_->applied(), left_until(deadline, env_.now()));
    if (late) answer = gave_up(reply_code::no_leader);
  }
  if (!answer.ok()) co_return answer;
  const raft::kv::item* const found = store_.find(asked.key);
  if (found) {
    answer.index = found->revision;
    answer.value = found->value;
  } else {
    answer.code = reply_code::absent;
  }
  co_return answer;
}

awaitable<reply> replica::list_some(std::string prefix, time_point deadline) {
  reply answer = co_await catch_up(deadline);
  if (!answer.ok()) co_return answer;
  constexpr std::size_t most = 1000;
  std::size_t count = 0;
  raft::kv::machine::view pairs(store_.keys(), std::move(prefix), /*keys_alone=*/true);
  byte_buffer piece;
  for (bool more = true; more && count <= most;) {
    piece.clear();
    more = pairs.read(piece);
    field_reader from(piece.view());
    for (auto pair = raft::kv::take_pair(from); pair && !pair->key.empty(); pair = raft::kv::take_pair(from)) {
      if (++count > most) break;
      answer.words += (answer.words.empty() ? "" : "\n") + as_word(pair->key);
    }
  }
  if (count == 0) answer.words = "no keys";
  if (count > most) answer.words += "\nand more: KEYS <prefix> lists those that begin with it, raft_ctl keys all";
  co_return answer;
}

awaitable<reply> replica::change(const request& asked, time_point deadline) {
  replicated::change one = change_of(asked);
  reply refused;
  refused.code = reply_code::refused;
  refused.words = raft::objection_to(node_->core().members(), one);
  if (!refused.words.empty()) co_return refused;
  const replicated::group_answer done = co_await member_->change(std::move(one), left_until(deadline, env_.now()));
  co_return to_reply(done);
}

awaitable<reply> replica::transfer(const request& asked, time_point deadline) {
  const replicated::group_answer begun = co_await member_->transfer(asked.node, left_until(deadline, env_.now()));
  reply answer = to_reply(begun);
  if (!answer.ok()) co_return answer;
  // The leader abandons a transfer after an election timeout.
  const time_point until = std::min(deadline, env_.now() + 2 * options_.election_timeout);
  while (node_->core().leader() != asked.node) {
    if (env_.now() >= until) {
      answer.code = reply_code::refused;
      answer.words = fmt::format("node {} did not take over in time", asked.node);
      co_return answer;
    }
    if (const std::error_code closed = co_await node_->changed(until)) throw std::system_error(closed);
  }
  answer.words = fmt::format("node {} leads term {}", asked.node, node_->core().term());
  answer.term = node_->core().term();
  co_return answer;
}

awaitable<reply> replica::take_snapshot(time_point deadline) {
  reply answer;
  const std::error_code failed = co_await node_->snapshot(left_until(deadline, env_.now()));
  if (failed == errc::closed) throw std::system_error(failed);
  answer.index = node_->snapshot_index();
  answer.words = fmt::format("snapshot at index {}", answer.index);
  if (failed) {
    answer.code = reply_code::outcome_unknown;
    const std::string why = unable();
    answer.words = "the snapshot did not finish in time" + (why.empty() ? why : ": " + why);
  }
  co_return answer;
}

}  // namespace lockstep::raft_replication
