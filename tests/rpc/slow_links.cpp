// Servers and clients on slow or long links, and clients that stop reading.
#include "lockstep/env/sleep.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/sim/env.hpp"

#include <gtest/gtest.h>

#include <list>
#include <optional>
#include <vector>

namespace lockstep::slow_link_tests {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t mib = 1 << 20;

class rpc_slow_link : public testing::Test {
 protected:
  enum method : std::uint32_t { at_once = 1, after_a_pause, status, meet, items, late, repeatable };
  using client_type = basic_rpc_client<sim::env>;

  rpc_slow_link() {
    in.net().options.buffer_bytes = 256 << 10;
    service.on(at_once, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> { co_return build(out); });
    service.on(after_a_pause, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
      co_await sleep_for(*there, 10ms);
      build(out);
    });
    for (const method each : {late, repeatable}) {
      service.on(each, [this](const rpc_request& asked, rpc_reply& out) -> awaitable<void> {
        if (asked.method == repeatable) out.allow_repeat();
        if (in.elapsed() < 3s) co_await sleep_for(*there, 3s - in.elapsed());
        build(out);
      });
    }
    service.on(status, [](const rpc_request&, rpc_reply&) -> awaitable<void> { co_return; });
    service.on(meet, [this](const rpc_request&, rpc_reply&) -> awaitable<void> {
      for (++built; built < 100;) co_await sleep_for(*there, 100ms);
    });
    service.on_stream(items, [this](const rpc_request&, rpc_item_writer& out) -> awaitable<void> {
      const std::vector<std::byte> item(answer_bytes);
      for (;; ++built) co_await out.write(item);
    });
  }
  ~rpc_slow_link() override {
    client_node.crash();
    server_node.crash();
  }

  void build(rpc_reply& out) {
    ++built;
    std::memset(out.body().extend(answer_bytes), 0, answer_bytes);
  }

  void link(std::uint64_t mbit, duration round_trip) {
    in.net().options.bytes_per_second = mbit * 125'000;
    in.net().options.latency = round_trip / 2;
    server_node.start([this](sim::env& on) { return serve(on); });
    client_node.start([this](sim::env& on) { return visit(on); });
    ASSERT_TRUE(in.run_until([this] { return server && clients; }, 1s));
  }
  awaitable<void> serve(sim::env& on) {
    basic_server<sim::env> made(on, address("0.0.0.0:7000"), serving);
    there = &on;
    server = &made.on("calls", service);
    co_await made.run();
    co_await sleep_for(on, 24h);
  }
  awaitable<void> visit(sim::env& on) {
    std::list<client_type> all;
    here = &on;
    clients = &all;
    co_await sleep_for(on, 24h);
  }
  client_type& connect() { return clients->emplace_back(*here, asking); }

  void start(awaitable<void> work) { asio::co_spawn(here->get_executor(), std::move(work), asio::detached); }
  awaitable<void> call(client_type& by, method which, duration limit, std::size_t bytes) {
    const std::vector<std::byte> arguments(bytes);
    byte_buffer result;
    const auto peer = co_await by.connection(time_point::max());
    if (!peer) co_return;
    const rpc_status ended = co_await peer->call(which, arguments, result, limit);
    if (ended.ok()) ++answered[which];
    if (ended.code() == errc::overloaded) ++refused;
    if (ended.outcome_unknown()) ++unknown;
  }
  void start_calls(client_type& by, int count, method which, duration limit = 0s, std::size_t bytes = 1) {
    for (int i = 0; i < count; ++i) start(call(by, which, limit, which == status ? 0 : bytes));
  }
  /// Then it keeps the stream open without reading.
  awaitable<void> read(client_type& by, int count, duration patience = 0s) {
    const auto peer = co_await by.connection(time_point::max());
    auto stream = co_await peer->open_stream(items, {});
    for (int i = 0; i < count; ++i) {
      const auto item = co_await stream.next(patience);
      if (item) ++answered[items];
    }
    co_await sleep_for(*here, 24h);
  }
  bool answers(method which, int count, duration within) {
    return in.run_until([&] { return answered[which] >= count; }, within);
  }

  sim::world in{1};
  sim::node& server_node = in.add_node("server");
  sim::node& client_node = in.add_node("client");
  rpc_service service;
  server_options serving;
  rpc_client_options asking{{address("server:7000")}, "calls"};
  sim::env* here = nullptr;
  sim::env* there = nullptr;
  basic_server<sim::env>* server = nullptr;
  std::list<client_type>* clients = nullptr;
  std::size_t answer_bytes = mib;
  int built = 0;
  int refused = 0;
  int unknown = 0;
  std::map<method, int> answered;
};

// --- memory

TEST_F(rpc_slow_link, requests_are_held_for_a_slow_reader_and_a_status_passes_them) {
  link(8, 20ms);
  client_type& client = connect();
  start_calls(client, 12, at_once);
  in.run_for(500ms);
  EXPECT_LE(built, 3);
  start_calls(client, 1, status);
  EXPECT_TRUE(answers(status, 1, 4s));
  EXPECT_TRUE(answers(at_once, 12, 12s));
}

TEST_F(rpc_slow_link, handlers_that_suspend_first_are_bounded_too) {
  link(80, 20ms);
  start_calls(connect(), 60, after_a_pause);
  for (int count = 1; count < 16; ++count) {
    ASSERT_TRUE(answers(after_a_pause, count, 1s));
    ASSERT_LE(built, count + 19);
  }
}

TEST_F(rpc_slow_link, small_answers_to_other_clients_do_not_lift_that_bound) {
  link(80, 20ms);
  start_calls(connect(), 1, after_a_pause);
  ASSERT_TRUE(answers(after_a_pause, 1, 1s));
  answer_bytes = 1;
  start_calls(connect(), 49, after_a_pause);
  ASSERT_TRUE(answers(after_a_pause, 50, 1s));
  answer_bytes = mib;
  start_calls(connect(), 60, after_a_pause);
  ASSERT_TRUE(answers(after_a_pause, 51, 1s));
  EXPECT_LE(built, 50 + 20);
}

TEST_F(rpc_slow_link, repeatable_handlers_that_wake_together_keep_18_mib_and_all_answer) {
  link(80, 20ms);
  start_calls(connect(), 24, repeatable);
  EXPECT_TRUE(answers(repeatable, 24, 15s));
  EXPECT_EQ(built, 24 + (24 - 18));
}

TEST_F(rpc_slow_link, other_handlers_that_wake_together_lose_their_answers_only_at_a_full_server) {
  answer_bytes = 16 * mib;
  in.net().options.buffer_bytes = 4 * mib;
  link(0, 2ms);
  start_calls(connect(), 18, late);
  EXPECT_TRUE(in.run_until([&] { return answered[late] + unknown == 18; }, 10s));
  EXPECT_EQ(unknown, 2);
}

TEST_F(rpc_slow_link, handlers_that_wait_for_each_other_all_start) {
  link(8, 20ms);
  start_calls(connect(), 100, meet);
  EXPECT_TRUE(answers(meet, 100, 2s));
}

TEST_F(rpc_slow_link, the_answers_of_cancelled_calls_are_not_sent) {
  link(8, 20ms);
  start_calls(connect(), 8, after_a_pause, 200ms);
  in.run_for(10s);
  EXPECT_LT(in.net().bytes_sent(server_node, client_node), 2 * mib);
}

TEST_F(rpc_slow_link, held_requests_are_bounded_in_bytes) {
  link(0, 2ms);
  in.net().limit_bandwidth(server_node, client_node, mib);
  start_calls(connect(), 32, at_once, 0s, mib);
  EXPECT_TRUE(in.run_until([&] { return refused != 0; }, 5s));
}

TEST_F(rpc_slow_link, busy_streams_leave_calls_a_turn) {
  link(80, 20ms);
  client_type& client = connect();
  for (int i = 0; i < 4; ++i) start(read(client, 1000));
  ASSERT_TRUE(answers(items, 10, 5s));
  start_calls(client, 1, at_once);
  EXPECT_TRUE(answers(at_once, 1, 1s));
}

TEST_F(rpc_slow_link, a_full_server_serves_small_calls_and_drops_stopped_readers) {
  answer_bytes = 16 * mib;
  link(1, 20ms);
  for (int i = 0; i < 18; ++i) start_calls(connect(), 1, at_once);
  in.run_for(500ms);
  EXPECT_EQ(built, 16);
  EXPECT_EQ(refused, 2);
  start_calls(connect(), 1, status);
  EXPECT_TRUE(answers(status, 1, 1s));
  client_node.pause();
  EXPECT_TRUE(in.run_until([&] { return server->connections() <= 10; }, 50s));
}

TEST_F(rpc_slow_link, a_full_server_admits_a_few_operators) {
  serving.max_connections = 1;
  asking.waits_for_server = false;
  link(8, 20ms);
  start_calls(connect(), 1, status);
  ASSERT_TRUE(answers(status, 1, 1s));
  asking.channel.settings = "operator";
  for (int i = 0; i < 10; ++i) start_calls(connect(), 1, status);
  in.run_for(1s);
  EXPECT_EQ(answered[status], 1 + 8);
}

// --- streams

TEST_F(rpc_slow_link, a_window_follows_the_link_and_still_bounds_a_reader_that_stops) {
  in.net().options.buffer_bytes = 6 * mib;
  answer_bytes = mib / 16;
  link(200, 100ms);
  start(read(connect(), 12 * 16));
  EXPECT_TRUE(answers(items, 12 * 16, 1300ms));  // 500 ms for the bytes, and 400 ms to connect and ask
  in.run_for(5s);
  EXPECT_LE(built, (12 + 16) * 16 + 1);
}

TEST_F(rpc_slow_link, a_readers_patience_lasts_while_its_item_arrives) {
  link(2, 20ms);
  start(read(connect(), 1, 1s));
  EXPECT_TRUE(answers(items, 1, 6s));
}

// --- times

TEST_F(rpc_slow_link, a_client_connects_although_a_round_trip_exceeds_its_timeout) {
  link(8, 1500ms);
  start_calls(connect(), 1, status);
  EXPECT_TRUE(answers(status, 1, 15s));
}

TEST_F(rpc_slow_link, a_closing_server_finishes_an_answer_that_flows) {
  in.net().options.buffer_bytes = mib / 2;  // the last 4 s are hidden from the server
  answer_bytes = 3 * mib / 2;
  link(1, 20ms);
  start_calls(connect(), 1, after_a_pause);
  in.run_for(1s);
  asio::co_spawn(there->get_executor(), server->close(), asio::detached);
  EXPECT_TRUE(answers(after_a_pause, 1, 15s));
}

TEST_F(rpc_slow_link, a_closing_server_finishes_an_answer_that_follows_its_goodbye) {
  in.net().options.buffer_bytes = mib / 2;
  service.on(99, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    asio::co_spawn(there->get_executor(), server->close(), asio::detached);
    co_await sleep_for(*there, 100ms);
    build(out);
  });
  link(1, 20ms);
  start_calls(connect(), 1, method{99});
  EXPECT_TRUE(answers(method{99}, 1, 15s));
}

TEST_F(rpc_slow_link, a_client_with_only_short_calls_leaves_a_silent_server) {
  link(8, 20ms);
  client_type& client = connect();
  start_calls(client, 1, status);
  ASSERT_TRUE(answers(status, 1, 1s));
  server_node.pause();
  for (int i = 0; i < 5; ++i) {
    start_calls(client, 1, status, 100ms);
    in.run_for(1500ms);
  }
  EXPECT_FALSE(client.is_connected());
}

}  // namespace
}  // namespace lockstep::slow_link_tests
