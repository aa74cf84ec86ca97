#include "kit/converse.hpp"

#include <optional>
#include <thread>

#include <gtest/gtest.h>
#include <asio/co_spawn.hpp>
#include <asio/detached.hpp>
#include <asio/io_context.hpp>
#include <lockstep/rpc/server.hpp>

#include "kit/exit_codes.hpp"

namespace lockstep::examples {
namespace {

constexpr std::uint32_t echo_method = 1;

awaitable<void> echo(const rpc_request& in, rpc_reply& out) {
  out.body().append(in.arguments);
  co_return;
}

class echo_server {
 public:
  echo_server() : env_(io_.get_executor()) {
    std::error_code refused;
    service_.on(echo_method, echo);
    server_.emplace(env_, env_.listen(address("127.0.0.1", 0), refused), server_options());
    server_->on("test", service_);
    asio::co_spawn(io_, server_->run(), asio::detached);
    thread_ = std::thread([this] { io_.run(); });
  }
  ~echo_server() {
    io_.stop();
    thread_.join();
  }
  [[nodiscard]] address where() const { return server_->local_address(); }

 private:
  asio::io_context io_{1};
  real::env env_;
  rpc_service service_;
  std::optional<server> server_;
  std::thread thread_;
};

TEST(converse, without_patience_there_is_no_limit) {
  const echo_server at;
  const contact with{at.where(), "", "test", duration(0)};
  std::string heard;
  const conversation talk = [&heard](rpc_peer& peer) -> awaitable<void> {
    byte_buffer result;
    const rpc_status status = co_await peer.call(echo_method, as_bytes(std::string_view("hello")), result, duration(0));
    if (status.ok()) heard = as_text(result.view());
  };
  run_client([&](real::env& env) { return converse(env, with, talk); });
  EXPECT_EQ(heard, "hello");
}

exit_error failure_to_reach(const contact& with) {
  const conversation talk = [](rpc_peer&) -> awaitable<void> { co_return; };
  try {
    run_client([&](real::env& env) { return converse(env, with, talk); });
  } catch (const exit_error& error) {
    return error;
  }
  return {exit_code::ok, "reached"};
}

TEST(converse, reports_why_there_is_no_connection) {
  const exit_error nobody = failure_to_reach({address::unix_socket("/no/such/place"), "", "test", duration(0)});
  EXPECT_EQ(nobody.code(), exit_code::unreachable);
  EXPECT_STREQ(nobody.what(), "cannot connect to unix:/no/such/place: no such file or directory");
  const echo_server at;
  const exit_error stranger = failure_to_reach({at.where(), "another", "test", duration(0)});
  EXPECT_EQ(stranger.code(), exit_code::unreachable);
  EXPECT_NE(std::string(stranger.what()).find(at.where().to_string()), std::string::npos) << stranger.what();
}

}  // namespace
}  // namespace lockstep::examples
