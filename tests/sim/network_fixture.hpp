// The fixture for the tests of sim/network.hpp. Simulations rely on its likeness to TCP, so each rule has a test.
#pragma once

#include "lockstep/sim/network.hpp"

#include "lockstep/sim/env.hpp"

#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

namespace lockstep::sim::network_tests {

using namespace std::chrono_literals;

inline const address server_at("b", 7000);

/// One end of a connection, in its program's frame.
struct side {
  env::stream* stream = nullptr;  ///< while there is one
  bool reads = true;
  std::size_t most_at_once = 4096;
  std::string got;
  std::optional<error_code> ended;  ///< reading
  duration ended_at{0};
  std::optional<error_code> failed;  ///< connecting
  std::size_t accepted = 0;

  std::size_t write(const std::string& text, error_code& ec) {
    const bytes_view view = as_bytes(text);
    return stream->write_now({&view, 1}, ec);
  }
  error_code write(const std::string& text) {
    error_code ec;
    const std::size_t taken = write(text, ec);
    EXPECT_EQ(taken, ec ? 0u : text.size());
    return ec;
  }
};

inline awaitable<void> sleep(env& on, duration how_long) {
  env::timer timer(on);
  timer.expires_after(how_long);
  (void)co_await timer.wait();
}

inline awaitable<void> read_all(env& on, env::stream stream, side& self) {
  struct named {
    side& in;
    named(side& of, env::stream& open) : in(of) { in.stream = &open; }
    named(const named&) = delete;
    ~named() { in.stream = nullptr; }
  };
  const named mark(self, stream);
  std::vector<char> room(4096);
  while (!self.ended) {
    if (!self.reads) {
      co_await sleep(on, 1ms);
      continue;
    }
    error_code ec;
    const std::size_t bytes = co_await stream.async_read_some(asio::buffer(room.data(), self.most_at_once),
                                                              asio::redirect_error(use_awaitable, ec));
    self.got.append(room.data(), bytes);
    if (ec) {
      self.ended = ec;
      self.ended_at = on.on().in().elapsed();
    }
  }
  co_await sleep(on, 24h);  // it stays open
}

inline awaitable<void> listens(env& on, side& self) {
  error_code ec;
  env::acceptor acceptor = on.listen(address("0.0.0.0", server_at.port), ec);
  if (ec) throw system_error(ec);
  env::stream accepted = co_await acceptor.accept();
  ++self.accepted;
  co_await read_all(on, std::move(accepted), self);
}

inline awaitable<void> only_listens(env& on) {
  error_code ec;
  const env::acceptor acceptor = on.listen(address("0.0.0.0", server_at.port), ec);
  co_await sleep(on, 24h);
}

inline awaitable<void> connects(env& on, side& self, duration timeout) {
  std::optional<env::stream> connected;
  try {
    env::stream opened = co_await on.connect(server_at, timeout);
    connected.emplace(std::move(opened));
  } catch (const system_error& error) {
    self.failed = error.code();
  }
  if (connected) co_await read_all(on, std::move(*connected), self);
  co_await sleep(on, 24h);
}

struct network_test : testing::Test {
  side client, server;  // outlive the world, whose programs use them
  world in{1};
  node& a = in.add_node("a");
  node& b = in.add_node("b");

  network_test() {
    in.net().options.latency = 1ms;
    in.net().options.jitter = 1ms;
    in.net().options.give_up = 10s;
  }

  void start_server() {
    b.start([this](env& on) { return listens(on, server); });
  }
  void start_client(duration timeout = 5s) {
    a.start([this, timeout](env& on) { return connects(on, client, timeout); });
  }
  void start_both_10ms_apart() {
    in.net().options.latency = 10ms;
    in.net().options.jitter = 0ms;
    start_server();
    start_client();
  }
  void connect() {
    start_server();
    start_client();
    ASSERT_TRUE(in.run_until([&] { return client.stream && server.stream; }, 10s));
  }
  // Starts a new server process on the same machine.
  void restart_server() {
    server = side();
    start_server();
  }
  bool within(duration limit, const std::optional<error_code>& of, error_code expected) {
    return in.run_until([&] { return of.has_value(); }, limit) && *of == expected;
  }
};

}  // namespace lockstep::sim::network_tests
