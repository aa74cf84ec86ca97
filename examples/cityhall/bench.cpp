// cityhall client bench: the requests that the load generator sends.
#include "load/bench.hpp"
#include "cityhall/calls.hpp"
#include "common/converse.hpp"

#include <memory>

namespace lockstep::cityhall {
namespace {

class bench_client final : public load::client {
 public:
  bench_client(rpc_client& server, const client_command& command) : server_(server), command_(command) {}

  awaitable<void> put(std::string_view key, std::string_view value) override {
    return call(put_method, change_request{key, value});
  }
  awaitable<bool> get(std::string_view key) override {
    const get_request request{key, {}};
    co_await call(get_method, request);
    co_return expect(get_reply::decode(result_.view()), command_).value.has_value();
  }
  awaitable<void> remove(std::string_view key) override { return call(del_method, change_request{key, {}}); }

 private:
  template <class Request>
  awaitable<void> call(method which, const Request& request) {
    arguments_.clear();
    request.encode(arguments_);
    return send(which);
  }

  awaitable<void> send(method which) {
    result_.clear();
    const rpc_status status = co_await server_.call(which, arguments_.view(), result_, command_.timeout);
    check(status, command_, which);
  }

  rpc_client& server_;
  const client_command& command_;
  byte_buffer arguments_;
  byte_buffer result_;
};

class bench_connection final : public load::connection {
 public:
  bench_connection(real::env& env, const client_command& command)
      : command_(command), server_(env, connection_to(command)) {}

  awaitable<std::string> open() override {
    (void)co_await examples::connected(server_);
    co_return command_.addr.to_string();
  }

  std::unique_ptr<load::client> make_client() override { return std::make_unique<bench_client>(server_, command_); }

 private:
  const client_command& command_;
  rpc_client server_;
};

}  // namespace

examples::exit_code run_bench(const client_command& command) {
  load::bench(command.bench, command.format,
              [&](real::env& env) { return std::make_unique<bench_connection>(env, command); });
  return examples::exit_code::ok;
}

}  // namespace lockstep::cityhall
