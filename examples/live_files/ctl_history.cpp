// live_ctl history and restore.
#include "kit/values.hpp"
#include "live_files/ctl.hpp"
#include "live_files/event_text.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::live_files {
namespace {

using namespace examples;
using json = nlohmann::ordered_json;

exit_error older_node() { return {exit_code::negative, "that node is of an older version; nothing was changed"}; }

awaitable<bool> has_leader(rpc_peer& node) {
  byte_buffer answer;
  const rpc_status status = co_await node.call(status_method, {}, answer, std::chrono::seconds(5));
  co_return status.ok() && !json::parse(as_text(answer.view()))["leader"].is_null();
}

awaitable<byte_buffer> ask_one(real::env& env, const ctl_command& command, method what, bytes_view request) {
  rpc_client client(env, command.connection_to(command.endpoints));
  const bool lists = what == history_method;
  const std::shared_ptr<rpc_peer> node = co_await choose_node(client, env.now() + command.timeout, !lists);
  const duration limit = lists ? command.timeout : command.restore_timeout;
  if (what != restore_method && what != undelete_method) co_return co_await ask(*node, what, request, limit);
  byte_buffer answer;
  const rpc_status status = co_await node->call(what, request, answer, limit);
  if (status.ok()) co_return answer;
  if (status.code() == errc::unknown_method) throw older_node();
  throw exit_error(exit_code::outcome_unknown, status.message() + "; a part may be restored: run the command again");
}

const char* step_of(const event& one) { return !one.before ? "create" : !one.after ? "delete" : "change"; }

std::string line_of(const event& one) {
  const json told = json_of(one);
  const auto text = [&told](const char* key) { return told[key].get<std::string>(); };
  return fmt::format("{:>7}  {}  {:<7}  {}  {:>10}  {}\n", one.index, format_moment(one.time_ns), text("by"),
                     text("action"), text("kind") == "file" ? format_size(told["size"].get<double>()) : text("kind"),
                     text("path"));
}

}  // namespace

awaitable<std::shared_ptr<rpc_peer>> choose_node(rpc_client& client, time_point deadline, bool needs_leader) {
  (void)co_await client.choose(&has_leader, deadline);
  std::shared_ptr<rpc_peer> node = co_await client.connection(deadline);
  if (!node) throw exit_error(exit_code::unreachable, client.why_down());
  const bool is_led = co_await has_leader(*node);
  if (needs_leader && !is_led)
    throw exit_error(exit_code::unreachable, "there is no leader: start a majority of the nodes");
  co_return node;
}

awaitable<byte_buffer> ask(rpc_peer& node, method what, bytes_view request, duration limit) {
  byte_buffer answer;
  const rpc_status status = co_await node.call(what, request, answer, limit);
  if (status.ok()) co_return answer;
  if (status.code() != errc::unknown_method) throw exit_error(exit_code::unreachable, status.message());
  throw older_node();
}

awaitable<void> show_history(real::env& env, const ctl_command& command, exit_code&) {
  const byte_buffer request = value_bytes(history_request{command.path, command.limit});
  const byte_buffer answer = co_await ask_one(env, command, history_method, request.view());
  auto events = decoded<std::vector<event>>(answer.view());
  if (events.empty() && !command.path.empty()) {
    throw exit_error(exit_code::negative,
                     "the history has no change of '" + escape(command.path) + "'; paths are relative to the folder");
  }
  std::reverse(events.begin(), events.end());
  if (command.format == output_format::json) {
    json all = json::array();
    for (const event& each : events) all.push_back(json_of(each));
    co_return write_out(all.dump(2) + "\n");
  }
  write_out("  INDEX  TIME                 BY       ACTION         SIZE  PATH\n");
  for (const event& each : events) write_out(line_of(each));
}

awaitable<void> restore_files(real::env& env, const ctl_command& command, exit_code& code) {
  if (!command.to.empty()) co_return co_await copy_earlier_files(env, command, code);
  const byte_buffer request = value_bytes(restore_request{command.path, command.at.index, command.at.time_ns});
  const method whole = command.is_dry_run ? preview_method : restore_method;
  const method missing = command.is_dry_run ? undelete_preview_method : undelete_method;
  const byte_buffer answer = co_await ask_one(env, command, command.only_deleted ? missing : whole, request.view());
  const restore_preview plan = command.is_dry_run ? decoded<restore_preview>(answer.view())
                                                  : restore_preview{decoded<restore_result>(answer.view()), {}};
  const restore_result& done = plan.result;
  for (const event& each : plan.steps) write_out(fmt::format("{}  {}\n", step_of(each), escape(each.path)));
  if (command.is_dry_run && done.changed > plan.steps.size())
    write_out(fmt::format("and {} more\n", done.changed - plan.steps.size()));
  for (const auto& [path, why] : done.failed) write_out(escape(path) + ": not restored, " + escape(why) + "\n");
  if (!done.refusal.empty()) throw exit_error(exit_code::negative, escape(done.refusal));
  if (!done.failed.empty()) code = exit_code::negative;
  if (done.changed == 0 && done.failed.empty())
    co_return write_out(fmt::format("nothing differs from index {}\n", done.at));
  const std::string what =
      fmt::format("{} {} to index {}", done.changed, done.changed == 1 ? "path" : "paths", done.at);
  if (command.is_dry_run) co_return write_out("would restore " + what + "; nothing was changed\n");
  write_out(fmt::format("restored {}; --at {} undoes it\n", what, done.before));
}

}  // namespace lockstep::live_files
