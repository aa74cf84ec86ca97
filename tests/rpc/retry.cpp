// Calls over whichever connection is up: the recipe of rpc/link.hpp, while servers come and go.
#include "lockstep/rpc/link.hpp"

#include "lockstep/rpc/server.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"
#include "temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep {
namespace {

using namespace std::chrono_literals;

constexpr std::uint32_t echo_method = 1;
constexpr std::uint32_t hold_method = 2;

class retrying_client {
 public:
  using env_type = test::manual_time_env;
  using peer_type = basic_rpc_peer<env_type>;

  retrying_client(env_type& env, const address& where, const link_options& options)
      : env_(env), way_(env, where, options, [this](basic_channel<env_type>& up) { return session(up); }) {}

  awaitable<void> run() { return way_.run(); }
  awaitable<void> close() { return way_.close(); }

  /// For methods that may run twice.
  awaitable<rpc_status> call(std::uint32_t method, std::string arguments, duration timeout) {
    const time_point deadline = saturating_add(env_.now(), timeout);
    byte_buffer result;
    for (;;) {
      if (++attempts > 100) throw std::runtime_error("the retry loop starves the other coroutines");
      const error_code down = co_await way_.wait_until_up(deadline);
      if (down) co_return rpc_status(down);
      const std::shared_ptr<peer_type> peer = peer_;
      if (!peer) continue;
      rpc_status status = co_await peer->call(method, as_bytes(arguments), result, deadline - env_.now());
      if (status.code() != errc::closed) co_return status;
    }
  }

  [[nodiscard]] bool has_peer() const { return peer_ && peer_->is_open(); }

  int attempts = 0;
  bool slow_to_begin = false;

 private:
  awaitable<void> session(basic_channel<env_type>& up) {
    // A program may do some work first, such as logging in.
    for (int i = 0; slow_to_begin && i < 10; ++i) co_await asio::post(env_.get_executor(), use_awaitable);
    peer_ = std::make_shared<peer_type>(up.share(), nothing_);
    const std::shared_ptr<peer_type> running = peer_;
    std::exception_ptr failure;
    try {
      co_await running->run();
    } catch (...) {
      failure = std::current_exception();
    }
    peer_ = nullptr;
    if (failure) std::rethrow_exception(failure);
  }

  env_type& env_;
  const rpc_service nothing_;
  std::shared_ptr<peer_type> peer_;
  basic_link<env_type> way_;
};

struct retry_test : testing::Test {
  using server_type = basic_server<test::manual_time_env>;

  retry_test() {
    service.on(echo_method, [](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
      out.body().append(in.arguments);
      co_return;
    });
    service.on(hold_method, [this](const rpc_request&, rpc_reply&) -> awaitable<void> {
      ++holding;
      (void)co_await held.wait();
    });
    begin_server();
    link_options options;
    options.channel.purpose = "numbers";
    client.emplace(env, where, options);
    client_runs = test::start(io, client->run());
  }
  ~retry_test() override {
    if (!server_runs->done()) test::run(io, serving->close());
    if (!client_runs->done()) test::run(io, client->close());
    EXPECT_TRUE(test::run_until(io, [this] { return server_runs->done() && client_runs->done(); }));
  }

  void begin_server() {
    serving.emplace(env, where, server_options());
    serving->on("numbers", service);
    server_runs = test::start(io, serving->run());
  }

  asio::io_context io{1};
  test::manual_time_env env{io.get_executor()};
  test::temporary_directory directory;
  const address where = address::unix_socket(directory.file("socket"));
  wait_list held{io.get_executor()};
  int holding = 0;
  rpc_service service;
  std::optional<server_type> serving;
  std::optional<test::started<void>> server_runs;
  std::optional<retrying_client> client;
  std::optional<test::started<void>> client_runs;
};

TEST_F(retry_test, a_server_that_sent_goodbye_does_not_count_as_up) {
  auto slow = test::start(io, client->call(hold_method, "", 1min));
  ASSERT_TRUE(test::run_until(io, [&] { return holding == 1; }));
  auto closing = test::start(io, serving->close());
  ASSERT_TRUE(test::run_until(io, [&] { return !client->has_peer(); }));

  auto asked = test::start(io, client->call(echo_method, "x", 1min));
  for (int i = 0; i < 1000; ++i) test::poll(io);
  EXPECT_FALSE(asked.done());
  EXPECT_LE(client->attempts, 2);

  held.notify_all();
  ASSERT_TRUE(test::run_until(io, [&] { return closing.done() && server_runs->done(); }));
  begin_server();
  // Time passes for the wait between two attempts; the sockets need no time.
  for (int i = 0; i < 1000 && !asked.done(); ++i) {
    env.advance(10ms);
    test::poll(io);
  }
  ASSERT_TRUE(asked.done());
  EXPECT_TRUE(asked.result().ok());
  EXPECT_TRUE(slow.result().ok());
}

TEST_F(retry_test, a_caller_that_retries_at_once_does_not_starve_others) {
  client->slow_to_begin = true;
  const rpc_status status = test::run(io, client->call(echo_method, "x", 1min));
  EXPECT_TRUE(status.ok()) << status.message();
}

TEST_F(retry_test, a_call_that_has_no_deadline_is_made) {
  EXPECT_TRUE(test::run(io, client->call(echo_method, "x", duration::max())).ok());
}

}  // namespace
}  // namespace lockstep
