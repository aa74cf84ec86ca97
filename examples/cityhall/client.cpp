// cityhall client: one request, or the load generator's many.
#include "cityhall/commands.hpp"
#include "cityhall/positions.hpp"
#include "kit/converse.hpp"
#include "kit/load/bench.hpp"
#include "kit/log_writes.hpp"
#include "kit/value_argument.hpp"

#include <lockstep/service/request_batches.hpp>

#include <fmt/format.h>

#include <csignal>

namespace lockstep::cityhall {
namespace {

using namespace examples;
using json = nlohmann::ordered_json;

rpc_client_options connection_to(const client_command& command) {
  rpc_client_options options({command.addr}, client_purpose, cluster_name);
  options.connect_timeout = command.timeout;
  options.waits_for_server = false;
  options.rpc.silence_limit = 2 * command.timeout;  // ends a watch, which waits for no answer
  return options;
}

exit_code meaning_of(std::uint32_t refusal) {
  switch (refusal) {
    case refused_overloaded:
    case refused_not_leader: return exit_code::unreachable;
    case refused_too_large: return exit_code::usage;
    case refused_storage: return exit_code::outcome_unknown;
    case refused_lost:
    case refused_promotion: return exit_code::negative;
    default: return exit_code::failure;
  }
}

/// Throws the exit_error for a failed call. Only a write can have an unknown outcome.
void check(const rpc_status& status, const client_command& command, method which) {
  if (status.ok()) return;
  const bool is_read = which != put_method && which != del_method && which != promote_method;
  const std::string at = command.addr.to_string() + ": ";
  if (status.code() == errc::remote_failure) throw exit_error(meaning_of(status.remote_code()), at + status.message());
  const bool timed_out = status.code() == errc::timed_out;
  if (is_read && timed_out) throw exit_error(exit_code::outcome_unknown, at + status.code().message());
  if (is_read && status.code() == errc::closed) {
    throw exit_error(exit_code::unreachable, at + "the connection ended before the answer came");
  }
  const bool unknown = status.outcome_unknown() || timed_out;
  throw exit_error(unknown ? exit_code::outcome_unknown : exit_code::unreachable, at + status.message());
}

/// A connection whose overlapping puts share calls.
struct node_connection {
  node_connection(real::env& on, const client_command& command)
      : rpc(on, connection_to(command)),
        puts(on, put_method, command.timeout == duration(0) ? duration::max() : command.timeout) {
    rpc.extend_timeouts(command.timeout);
  }

  awaitable<replicated::call_effect> put_many(bytes_view arguments, byte_buffer& answers, duration limit) {
    return replicated::call_batch(rpc.open_connection(), put_many_method, arguments, answers, limit);
  }

  rpc_client rpc;
  replicated::request_batches<real::env> puts;
};

class caller final : public load::client {
 public:
  caller(node_connection& server, const client_command& command) : server_(server), command_(command) {}

  template <class Request>
  awaitable<void> call(method which, const Request& request) {
    arguments_.clear();
    write_flat(arguments_, request);
    return send(which);
  }
  /// Decodes the last call's result, or a stream's item.
  template <class Reply>
  [[nodiscard]] Reply reply(std::optional<bytes_view> bytes = {}) const {
    const std::optional<Reply> found = from_flat<Reply>(bytes.value_or(result_.view()));
    if (!found) throw exit_error(exit_code::failure, command_.addr.to_string() + ": malformed answer");
    return *found;
  }

  awaitable<void> put(std::string_view key, std::string_view value) override {
    arguments_.clear();
    write_flat(arguments_, change_request{key, value});
    replicated::group_answer together;
    replicated::request_batches<real::env>::seat seat(server_.puts, time_point::max(), together);
    seat.enter(arguments_.view());
    while (seat.must_wait()) co_await seat.wait();
    if (seat.is_doubtful()) {
      throw exit_error(exit_code::outcome_unknown, command_.addr.to_string() + ": not acknowledged; outcome unknown");
    }
    if (!seat.is_answered()) co_await send(put_method);
  }
  awaitable<void> remove(std::string_view key) override { return call(del_method, change_request{key, {}}); }
  awaitable<bool> get(std::string_view key) override {
    const get_request request{key, command_.min_position};
    co_await call(get_method, request);
    co_return reply<get_reply>().is_found;
  }

 private:
  awaitable<void> send(method which) {
    result_.clear();
    const duration timeout = which == promote_method ? duration(0) : command_.timeout;
    const rpc_status status = co_await server_.rpc.call(which, arguments_.view(), result_, timeout);
    check(status, command_, which);
  }

  node_connection& server_;
  const client_command& command_;
  byte_buffer arguments_;
  byte_buffer result_;
};

void print_change(const change_reply& reply, const client_command& command) {
  if (command.format != output_format::json)
    return write_out(fmt::format("OK {} segment={}\n", shown(reply.at), reply.batch));
  json out = to_json(reply.at);
  out["segment"] = reply.batch;
  write_out(out.dump() + "\n");
}

exit_code print_value(const get_reply& reply, const client_command& command) {
  if (!reply.is_found) {
    fmt::print(stderr, "NOT_FOUND\n");
    return exit_code::negative;
  }
  if (command.format == output_format::json && command.file.empty()) {
    const json out{
        {"key", json_bytes(command.key)}, {"value", json_bytes(reply.value)}, {"position", to_json(reply.at)}};
    write_out(out.dump() + "\n");
  } else {
    examples::write_value(reply.value, command.file, command.raw);
  }
  return exit_code::ok;
}

void print_item(const change_item& item, const client_command& command, bool watching) {
  const bool deleted = item.change.op == operation::del;
  if (command.format == output_format::json) {
    json out;
    if (watching) out = {{"index", item.index}, {"op", deleted ? "del" : "put"}};
    out["key"] = json_bytes(item.change.key);
    if (!deleted) out["value"] = json_bytes(item.change.value);
    return write_out(out.dump() + "\n");
  }
  std::string line = watching ? fmt::format("{} {} ", item.index, deleted ? "del" : "put") : "";
  line += examples::shown(item.change.key, command.raw);
  if (!deleted) line += " = " + examples::shown(item.change.value, command.raw);
  write_out(line + "\n");
}

exit_code print_status(const status_reply& reply, std::optional<bool> is_direct, const client_command& command) {
  examples::report report;
  report.add("Role", reply.role)
      .add("Health", reply.health)
      .add("Last Segment", reply.counts.batches)
      .add("Total Entries", reply.counts.entries)
      .add("Keys", reply.keys)
      .add("Position", to_json(reply.at), shown(reply.at))
      .add("Leader", reply.leader);
  if (reply.role == "leader") report.add("Replicas", reply.followers);
  if (is_direct) report.add("Log Writes", examples::way_of_writing(*is_direct));
  report.print(command.format);
  return is_well(reply.health) ? exit_code::ok : exit_code::negative;
}

awaitable<void> ask(real::env& env, const client_command& command, method which, exit_code& code) {
  node_connection server(env, command);
  const std::shared_ptr<rpc_peer> connection = co_await connected(server.rpc);
  caller node(server, command);
  if (which == put_method || which == del_method) {
    const change_request request{command.key, command.value};
    co_await node.call(which, request);
    print_change(node.reply<change_reply>(), command);
  } else if (which == get_method) {
    (void)co_await node.get(command.key);
    code = print_value(node.reply<get_reply>(), command);
  } else if (which == status_method) {
    co_await node.call(which, std::string_view());
    byte_buffer is_direct;  // stays empty at an older node
    (void)co_await server.rpc.call(log_writes_method, {}, is_direct, command.timeout);
    code = print_status(node.reply<status_reply>(), from_flat<bool>(is_direct.view()), command);
  } else if (which == promote_method) {
    co_await node.call(which, command.forces);
    const auto loss = node.reply<std::string>();
    examples::report()
        .add("Role", "leader")
        .add("Possible Loss", loss.empty() ? json() : json(loss))
        .print(command.format);
  } else {
    const bool watching = which == watch_method;
    const byte_buffer arguments = flat_bytes(scan_request{command.key, command.limit});
    rpc_stream items = co_await connection->open_stream(which, arguments.view());
    while (const std::optional<bytes_view> bytes = co_await items.next(watching ? duration(0) : command.timeout)) {
      print_item(node.reply<change_item>(bytes), command, watching);
      if (watching) flush_out();
    }
    if (watching && items.status().code() == errc::closed) {
      co_await server.rpc.close();
      throw unreachable(server.rpc.report());
    }
    check(items.status(), command, which);
  }
}

class bench_connection final : public load::connection {
 public:
  bench_connection(real::env& env, const client_command& command)
      : command_(command), server_(std::make_shared<node_connection>(env, command)) {
    server_->puts.send_by(std::bind_front(&node_connection::put_many, server_.get()),
                          replicated::batch_target::maybe_remote, server_);
  }
  ~bench_connection() override { server_->puts.close(); }

  awaitable<std::string> open() override {
    (void)co_await connected(server_->rpc);
    co_return command_.addr.to_string();
  }
  std::unique_ptr<load::client> make_client() override { return std::make_unique<caller>(*server_, command_); }

 private:
  const client_command& command_;
  const std::shared_ptr<node_connection> server_;
};

}  // namespace

exit_code run_client(const client_command& command, method which) {
  if (which == watch_method) {
    // Nothing to drain: what was printed is flushed.
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, [](int) { std::_Exit(0); });
  }
  exit_code code = exit_code::ok;
  examples::run_client([&](real::env& env) { return ask(env, command, which, code); });
  return code;
}

exit_code run_bench(const client_command& command) {
  load::bench(command.bench, command.format,
              [&](real::env& env) { return std::make_unique<bench_connection>(env, command); });
  return exit_code::ok;
}

}  // namespace lockstep::cityhall
