// The simulated network: connecting, accepting, and the lifetimes of sockets.
#include "lockstep/sim/network.hpp"

#include "network_fixture.hpp"

namespace lockstep::sim::network_tests {
namespace {

TEST_F(network_test, a_connect_without_a_listener_is_refused) {
  b.start([](env& on) { return sleep(on, 24h); });
  start_client();
  EXPECT_TRUE(within(1s, client.failed, asio::error::connection_refused));
}

TEST_F(network_test, a_connect_to_a_machine_without_power_times_out) {
  b.lose_power(power_cut::seeded(1));
  start_client();
  EXPECT_TRUE(within(6s, client.failed, errc::timed_out));
}

TEST_F(network_test, a_connect_whose_answer_is_dropped_times_out) {
  start_server();
  in.net().block(b, a);
  start_client();
  EXPECT_TRUE(within(6s, client.failed, errc::timed_out));
  EXPECT_EQ(server.accepted, 0u);
}

TEST_F(network_test, a_connect_whose_answer_is_lost_once_succeeds_later) {
  start_server();
  in.net().block(b, a);
  start_client();
  in.run_for(2s);
  EXPECT_FALSE(client.stream);
  in.net().unblock(b, a);
  EXPECT_TRUE(in.run_until([&] { return client.stream && server.accepted == 1; }, 2s));
}

TEST_F(network_test, a_server_accepts_half_a_round_trip_after_its_client_has_connected) {
  start_both_10ms_apart();
  in.run_for(19ms);
  EXPECT_FALSE(client.stream);
  in.run_for(2ms);
  EXPECT_TRUE(client.stream);
  in.run_for(8ms);
  EXPECT_EQ(server.accepted, 0u);
  in.run_for(2ms);
  EXPECT_EQ(server.accepted, 1u);
}

TEST_F(network_test, a_server_accepts_later_when_its_clients_answer_is_lost) {
  start_both_10ms_apart();
  in.run_for(21ms);
  ASSERT_TRUE(client.stream);
  in.net().block(a, b);
  ASSERT_FALSE(client.write("held"));
  in.run_for(5s);
  EXPECT_EQ(server.accepted, 0u);
  in.net().unblock(a, b);
  ASSERT_TRUE(in.run_until([&] { return server.accepted == 1; }, 2s));
  in.run_for(2s);
  EXPECT_EQ(server.got, "held");
  EXPECT_FALSE(client.ended);
}

TEST_F(network_test, a_server_that_never_hears_its_clients_answer_forgets_it) {
  start_both_10ms_apart();
  in.run_for(21ms);
  ASSERT_TRUE(client.stream);
  in.net().block(a, b);
  in.run_for(20s);
  in.net().unblock(a, b);
  ASSERT_FALSE(client.ended);
  ASSERT_FALSE(client.write("hello?"));
  EXPECT_TRUE(within(3s, client.ended, asio::error::connection_reset));
  EXPECT_EQ(server.accepted, 0u);
}

TEST_F(network_test, a_client_that_connected_to_an_ending_server_is_reset) {
  start_both_10ms_apart();
  in.run_for(21ms);
  ASSERT_TRUE(client.stream);
  b.crash();
  EXPECT_TRUE(within(1s, client.ended, asio::error::connection_reset));
}

awaitable<void> listens_later(env& on, side& self, duration after) {
  error_code ec;
  env::acceptor acceptor = on.listen(address("0.0.0.0", server_at.port), ec);
  co_await sleep(on, after);
  for (;;) {
    env::stream accepted = co_await acceptor.accept();
    ++self.accepted;
  }
}

awaitable<void> connects_often(env& on, std::vector<side>& all) {
  for (side& each : all) asio::co_spawn(on.get_executor(), connects(on, each, 5s), asio::detached);
  co_await sleep(on, 24h);
}

TEST_F(network_test, a_full_backlog_takes_no_more) {
  in.net().options.backlog = 2;
  b.start(only_listens);
  std::vector<side> first(2), later(2);
  a.start([&](env& on) { return connects_often(on, first); });
  in.run_for(1s);
  EXPECT_TRUE(first[0].stream && first[1].stream);
  node& c = in.add_node("c");
  c.start([&](env& on) { return connects_often(on, later); });
  in.run_for(6s);
  EXPECT_EQ(later[0].failed, make_error_code(errc::timed_out));
  EXPECT_EQ(later[1].failed, make_error_code(errc::timed_out));
  EXPECT_EQ(in.net().open_connections(), 2u);
  a.crash();  // before `first` and `later` go
  c.crash();
}

// The handshake's ACK finds the backlog full, and the client does not notice.
TEST_F(network_test, a_connection_that_finds_the_backlog_full_waits_for_room) {
  in.net().options.backlog = 1;
  in.net().options.latency = 10ms;
  in.net().options.jitter = 0ms;
  b.start([this](env& on) { return listens_later(on, server, 2s); });
  std::vector<side> clients(3);
  a.start([&](env& on) { return connects_often(on, clients); });
  in.run_for(21ms);
  for (side& each : clients) ASSERT_TRUE(each.stream);
  for (side& each : clients) EXPECT_FALSE(each.write("hello"));
  in.run_for(1s);
  EXPECT_EQ(server.accepted, 0u);
  in.run_for(10s);
  EXPECT_EQ(server.accepted, 3u);
  a.crash();  // before `clients` go
}

awaitable<void> connects_until(env& on, asio::cancellation_signal& stop, side& self) {
  asio::co_spawn(on.get_executor(), connects(on, self, 5s), asio::bind_cancellation_slot(stop.slot(), asio::detached));
  co_await sleep(on, 24h);
}

TEST_F(network_test, a_cancelled_connect_leaves_nothing) {
  start_server();
  asio::cancellation_signal stop;
  a.start([&](env& on) { return connects_until(on, stop, client); });
  in.run_for(1ms);  // it is on its way
  in.at(in.elapsed(), [&] { stop.emit(asio::cancellation_type::terminal); });
  in.run_for(1s);
  EXPECT_TRUE(client.failed && is_cancelled(*client.failed));
  EXPECT_FALSE(client.stream);
  EXPECT_EQ(server.accepted, 0u);
  EXPECT_EQ(in.net().open_connections(), 0u);
  a.crash();
}

awaitable<void> connects_and_sleeps(env& on, side& self, int& woke) {
  asio::co_spawn(on.get_executor(), connects(on, self, 20ms), asio::detached);
  co_await sleep(on, 1s);  // paused meanwhile
  for (int i = 0; i < 100; ++i) {
    co_await sleep(on, 1ms);
    ++woke;
  }
  co_await sleep(on, 24h);
}

// The attempt must not cancel its timer after it has fired: another event may have reused the memory.
TEST_F(network_test, a_success_and_the_expiry_of_a_connect_in_one_instant_harm_nothing) {
  int woke = 0;
  start_server();
  a.start([&](env& on) { return connects_and_sleeps(on, client, woke); });
  in.run_for(1ms);
  a.pause();
  in.run_for(100ms);
  a.resume();
  in.run_for(3s);
  EXPECT_EQ(woke, 100);
  a.crash();
}

TEST_F(network_test, an_attempt_to_connect_outlives_its_process) {
  start_server();
  for (int i = 0; i < 50; ++i) {
    start_client();
    in.run_for(std::chrono::microseconds(i * 100));
    a.crash();
    in.run_for(10ms);
  }
  in.run_for(10s);
  b.crash();
  in.run_for(10s);
  EXPECT_EQ(in.net().open_connections(), 0u);
}

awaitable<void> reads_once(env::stream& from, std::optional<error_code>& ended, std::string& got) {
  std::vector<char> room(100);
  error_code ec;
  const std::size_t bytes = co_await from.async_read_some(asio::buffer(room), asio::redirect_error(use_awaitable, ec));
  got.append(room.data(), bytes);
  ended = ec;
}

awaitable<void> moves_and_destroys(env& on, std::optional<error_code>& first, std::optional<error_code>& second,
                                   std::string& got) {
  env::stream opened = co_await on.connect(server_at, 5s);
  asio::co_spawn(on.get_executor(), reads_once(opened, first, got), asio::detached);
  co_await sleep(on, 10ms);
  std::optional<env::stream> moved(std::move(opened));
  const std::string text = "hello";
  const bytes_view view = as_bytes(text);
  error_code ec;
  (void)moved->write_now({&view, 1}, ec);
  co_await sleep(on, 100ms);
  asio::co_spawn(on.get_executor(), reads_once(*moved, second, got), asio::detached);
  co_await sleep(on, 10ms);
  moved.reset();
  co_await sleep(on, 24h);
}

awaitable<void> answers(env& on) {
  error_code ec;
  env::acceptor acceptor = on.listen(address("0.0.0.0", server_at.port), ec);
  env::stream accepted = co_await acceptor.accept();
  std::vector<char> room(100);
  for (;;) {
    const std::size_t bytes = co_await accepted.async_read_some(asio::buffer(room), use_awaitable);
    (void)co_await accepted.async_write_some(asio::buffer(room.data(), bytes), use_awaitable);
  }
}

TEST_F(network_test, a_read_goes_on_when_its_stream_moves_and_ends_when_it_is_destroyed) {
  std::optional<error_code> first, second;
  std::string got;
  b.start(answers);
  a.start([&](env& on) { return moves_and_destroys(on, first, second, got); });
  in.run_for(1s);
  EXPECT_EQ(got, "hello");
  EXPECT_TRUE(first && !*first);
  EXPECT_TRUE(second && is_cancelled(*second));
}

awaitable<void> accepts_into(env::acceptor& from, side& self) {
  try {
    env::stream accepted = co_await from.accept();
    ++self.accepted;
  } catch (const system_error& error) {
    self.failed = error.code();
  }
}

awaitable<void> drops_acceptor(env& on, side& self, duration after) {
  error_code ec;
  std::optional<env::acceptor> acceptor(on.listen(address("0.0.0.0", server_at.port), ec));
  asio::co_spawn(on.get_executor(), accepts_into(*acceptor, self), asio::detached);
  co_await sleep(on, after);
  acceptor.reset();
  co_await sleep(on, 24h);
}

TEST_F(network_test, an_acceptor_may_be_destroyed_while_it_accepts) {
  b.start([&](env& on) { return drops_acceptor(on, server, 10ms); });
  in.run_for(1s);
  EXPECT_TRUE(server.failed && is_cancelled(*server.failed));
}

// Both events occur while the machine is paused, so it handles them in the same instant.
TEST_F(network_test, an_acceptor_may_be_destroyed_in_the_instant_of_a_connection) {
  for (std::uint64_t seed = 1; seed < 50; ++seed) {
    side connecting, accepting;
    world other(seed);
    node& from = other.add_node("a");
    node& to = other.add_node("b");
    to.start([&](env& on) { return drops_acceptor(on, accepting, 300us); });
    from.start([&](env& on) { return connects(on, connecting, 1s); });
    other.run_for(10s);
    EXPECT_TRUE(accepting.accepted == 1 || accepting.failed);
  }
}

TEST_F(network_test, thousands_of_kills_leave_nothing) {
  random_stream random(3);
  for (int i = 0; i < 2000; ++i) {
    server = client = side();
    start_server();
    start_client();
    in.run_for(std::chrono::microseconds(random.below(20'000)));
    if (client.stream) (void)client.write("something");
    in.run_for(std::chrono::microseconds(random.below(5000)));
    node& killed = random.chance(0.5) ? a : b;
    if (random.chance(0.5)) {
      killed.crash();
    } else {
      killed.lose_power(power_cut::seeded(1));
    }
  }
  a.crash();
  b.crash();
  in.run_for(60s);
  EXPECT_EQ(in.net().open_connections(), 0u);
}

}  // namespace
}  // namespace lockstep::sim::network_tests
