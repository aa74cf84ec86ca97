#include "raft_replication/ctl.hpp"

#include "kit/output.hpp"
#include "raft_replication/protocol.hpp"

#include <algorithm>
#include <memory>
#include <utility>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;
using examples::exit_code;
using json = nlohmann::ordered_json;

rpc_client_options connection_to(const ctl_command& command, std::vector<address> endpoints) {
  const auto count = static_cast<std::int64_t>(endpoints.size());
  rpc_client_options made(std::move(endpoints), client_purpose, command.cluster);
  made.connect_timeout = std::clamp<duration>(command.timeout / count, 1ms, 2s);
  made.rpc.silence_limit = command.timeout + 1s;
  made.waits_for_server = command.keeps_trying;
  return made;
}

duration left_until(real::env& env, time_point deadline) { return std::max<duration>(deadline - env.now(), 1ms); }

namespace {

// Older nodes do not report "ready".
bool is_ready(const json& status) { return status.value("ready", !status.value("leader", json()).is_null()); }

}  // namespace

awaitable<void> reach(real::env& env, rpc_client& nodes, const ctl_command& command, bool needs_ready) {
  const auto will_do = [&](rpc_peer&) -> awaitable<bool> {
    if (!needs_ready) co_return true;
    const json status = co_await status_of(nodes, command.timeout);
    co_return is_ready(status);
  };
  const bool is_there = co_await nodes.choose(will_do, env.now() + command.timeout);
  if (!is_there) throw examples::exit_error(examples::exit_code::unreachable, nodes.why_down());
}

awaitable<reply> ask_any(real::env& env, const ctl_command& command) {
  const time_point deadline = env.now() + command.timeout;
  rpc_client nodes(env, connection_to(command, command.endpoints));
  co_await reach(env, nodes, command, command.asked.needs_leader());
  for (std::size_t untried = command.endpoints.size() - 1;; --untried) {
    reply answer = co_await ask(nodes, command.asked, left_until(env, deadline));
    const bool is_for_any_node = command.asked.needs_leader() && !command.asked.changes();
    if (!is_for_any_node || answer.words != node_is_stopping || untried == 0) co_return answer;
    nodes.go_on();
  }
}

exit_code exit_code_of(const reply& answer) {
  switch (answer.code) {
    case reply_code::ok: return exit_code::ok;
    case reply_code::absent:
    case reply_code::differs:
    case reply_code::refused: return exit_code::negative;
    case reply_code::no_leader: return exit_code::unreachable;
    case reply_code::outcome_unknown: return exit_code::outcome_unknown;
    case reply_code::failed: break;
  }
  return exit_code::failure;
}

json as_json(const ctl_command& command, const reply& answer) {
  json out;
  out["outcome"] = name_of(answer.code);
  if (!command.asked.key.empty()) out["key"] = examples::json_bytes(command.asked.key);
  if (answer.value) out["value"] = examples::json_bytes(*answer.value);
  if (answer.index != 0) out["index"] = answer.index;
  if (answer.term != 0) out["term"] = answer.term;
  if (!answer.words.empty()) out["text"] = answer.words;
  return out;
}

}  // namespace lockstep::raft_replication
