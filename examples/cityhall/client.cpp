#include "cityhall/calls.hpp"
#include "cityhall/commands.hpp"
#include "cityhall/positions.hpp"
#include "cityhall/protocol.hpp"
#include "cityhall/status.hpp"
#include "common/converse.hpp"
#include "common/value_argument.hpp"

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include <csignal>
#include <memory>

namespace lockstep::cityhall {

namespace {

using examples::exit_code;
using json = nlohmann::ordered_json;

template <class Reply>
awaitable<Reply> ask_for(rpc_client& server, const client_command& command, method which, byte_buffer arguments) {
  byte_buffer result;
  const rpc_status status = co_await server.call(which, arguments.view(), result, command.timeout);
  check(status, command, which);
  co_return expect(Reply::decode(result.view()), command);
}

awaitable<exit_code> change(rpc_client& server, const client_command& command, method which) {
  change_request request;
  request.key = command.key;
  request.value = command.value;
  const change_reply reply = co_await ask_for<change_reply>(server, command, which, request.encode());
  if (command.format == examples::output_format::json) {
    json out = to_json(reply.at);
    out["segment"] = reply.batch;
    examples::write_out(out.dump() + "\n");
  } else {
    examples::write_out(fmt::format("OK {} segment={}\n", shown(reply.at), reply.batch));
  }
  co_return exit_code::ok;
}

awaitable<exit_code> get(rpc_client& server, const client_command& command) {
  get_request request;
  request.key = command.key;
  request.min_position = command.min_position;
  const get_reply reply = co_await ask_for<get_reply>(server, command, get_method, request.encode());
  if (!reply.value) {
    fmt::print(stderr, "NOT_FOUND\n");
    co_return exit_code::negative;
  }
  if (!command.file.empty()) {
    examples::write_value(*reply.value, command.file);
  } else if (command.format == examples::output_format::json) {
    json out;
    out["key"] = examples::json_bytes(command.key);
    out["value"] = examples::json_bytes(*reply.value);
    out["position"] = to_json(reply.at);
    examples::write_out(out.dump() + "\n");
  } else {
    examples::write_value(*reply.value, {}, command.raw);
  }
  co_return exit_code::ok;
}

void print_item(const change_item& item, const client_command& command, bool watching) {
  const bool deleted = item.change.op == operation::del;
  if (command.format == examples::output_format::json) {
    json out;
    if (watching) {
      out["index"] = item.index;
      out["op"] = deleted ? "del" : "put";
    }
    out["key"] = examples::json_bytes(item.change.key);
    if (!deleted) out["value"] = examples::json_bytes(item.change.value);
    examples::write_out(out.dump() + "\n");
    return;
  }
  std::string line;
  if (watching) line = fmt::format("{} {} ", item.index, deleted ? "del" : "put");
  line += examples::shown(item.change.key, command.raw);
  if (!deleted) line += " = " + examples::shown(item.change.value, command.raw);
  examples::write_out(line + "\n");
}

awaitable<exit_code> read_items(rpc_client& server, const client_command& command, method which) {
  scan_request request;
  request.prefix = command.key;
  request.limit = command.limit;
  const byte_buffer arguments = request.encode();
  const bool watching = which == watch_method;
  const duration patience = watching ? duration(0) : command.timeout;
  const std::shared_ptr<rpc_peer> connection = co_await examples::connected(server);
  rpc_stream items = co_await connection->open_stream(which, arguments.view());
  while (const std::optional<bytes_view> bytes = co_await items.next(patience)) {
    print_item(expect(change_item::decode(*bytes), command), command, watching);
    if (watching) examples::flush_out();
  }
  if (watching && items.status().code() == errc::closed) {
    co_await server.close();
    throw examples::unreachable(server.report());
  }
  check(items.status(), command, which);
  co_return exit_code::ok;
}

awaitable<exit_code> show_node(rpc_client& server, const client_command& command) {
  const status_reply reply = co_await ask_for<status_reply>(server, command, status_method, byte_buffer());
  examples::report report;
  report.add("Role", reply.role)
      .add("Health", reply.health)
      .add("Last Segment", reply.counts.batches)
      .add("Total Entries", reply.counts.entries)
      .add("Keys", reply.keys)
      .add("Position", to_json(reply.at), shown(reply.at))
      .add("Leader", reply.leader);
  if (reply.role == "leader") report.add("Replicas", reply.followers);
  report.print(command.format);
  co_return is_well(reply.health) ? exit_code::ok : exit_code::negative;
}

awaitable<exit_code> ask(rpc_client& server, const client_command& command, method which) {
  switch (which) {
    case put_method:
    case del_method: return change(server, command, which);
    case get_method: return get(server, command);
    case scan_method:
    case watch_method: return read_items(server, command, which);
    case status_method: break;
  }
  return show_node(server, command);
}

awaitable<void> connect_and_ask(real::env& env, const client_command& command, method which, exit_code& code) {
  rpc_client server(env, connection_to(command));
  (void)co_await examples::connected(server);
  code = co_await ask(server, command, which);
}

}  // namespace

exit_code run_client(const client_command& command, method which) {
  if (which == watch_method) {
    // Nothing to drain: what was printed is flushed.
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, [](int) { std::_Exit(0); });
  }
  exit_code code = exit_code::ok;
  examples::run_client([&](real::env& env) { return connect_and_ask(env, command, which, code); });
  return code;
}

}  // namespace lockstep::cityhall
