// The streams and acceptors of real::env, on every kind of socket.
#include "lockstep/env/socket.hpp"

#include "socket_fixture.hpp"

namespace lockstep::real::socket_tests {
namespace {

// --- both kinds of socket

enum class kind { tcp, tcp6, unix_domain };

struct stream_test : socket_test, testing::WithParamInterface<kind> {
  address here() {
    switch (GetParam()) {
      case kind::tcp: return address("127.0.0.1", 0);
      case kind::tcp6: return address("::1", 0);
      case kind::unix_domain: return unix_address();
    }
    return {};
  }
  pair connected() { return socket_test::connected(here()); }
  void SetUp() override {
    if (GetParam() == kind::tcp6 && listen_error(here())) GTEST_SKIP() << "this machine has no IPv6";
  }
};

INSTANTIATE_TEST_SUITE_P(kinds, stream_test, testing::Values(kind::tcp, kind::tcp6, kind::unix_domain),
                         [](const auto& each) {
                           switch (each.param) {
                             case kind::tcp: return "tcp";
                             case kind::tcp6: return "tcp6";
                             case kind::unix_domain: return "unix_domain";
                           }
                           return "";
                         });

TEST_P(stream_test, carries_bytes_in_both_directions) {
  auto [client, server] = connected();
  run(io, write_all(client, "question"));
  EXPECT_EQ(run(io, read_exactly(server, 8)), "question");
  run(io, write_all(server, "answer"));
  EXPECT_EQ(run(io, read_exactly(client, 6)), "answer");
}

TEST_P(stream_test, programs_that_are_started_inherit_no_socket) {
  acceptor listening = listen(here());
  auto accepted = start(io, listening.accept());
  stream client = connect(listening.local_address());
  ASSERT_TRUE(test::run_until(io, [&] { return accepted.done(); }));
  int sockets = 0;
  for (int fd = 0; fd < 1024; ++fd) {
    struct stat status {};
    if (::fstat(fd, &status) != 0 || !S_ISSOCK(status.st_mode)) continue;
    if (fd <= STDERR_FILENO) continue;  // the test runner may own these sockets
    ++sockets;
    EXPECT_EQ(::fcntl(fd, F_GETFD) & FD_CLOEXEC, FD_CLOEXEC) << "descriptor " << fd;
  }
  EXPECT_GE(sockets, 3);
}

TEST_P(stream_test, write_now_sends_all_buffers_in_order) {
  auto [client, server] = connected();
  const std::array<bytes_view, 4> gather = {as_bytes("one "), bytes_view(), as_bytes("two "), as_bytes("three")};
  error_code ec = make_error_code(errc::closed);
  EXPECT_EQ(client.write_now(gather, ec), 13u);
  EXPECT_FALSE(ec);
  EXPECT_EQ(run(io, read_exactly(server, 13)), "one two three");
}

TEST_P(stream_test, write_now_takes_a_part_of_many_buffers) {
  auto [client, server] = connected();
  std::string expected;
  std::vector<std::string> texts;
  for (int i = 0; i < 200; ++i) expected += texts.emplace_back(std::to_string(i) + ",");
  std::vector<bytes_view> left;
  for (const std::string& each : texts) left.push_back(as_bytes(each));
  while (!left.empty()) {
    error_code ec;
    std::size_t sent = client.write_now(left, ec);
    ASSERT_FALSE(ec);
    ASSERT_GT(sent, 0u);
    while (sent > 0 && sent >= left.front().size()) {
      sent -= left.front().size();
      left.erase(left.begin());
    }
    if (sent > 0) left.front() = left.front().subspan(sent);
  }
  EXPECT_EQ(run(io, read_exactly(server, expected.size())), expected);
}

TEST_P(stream_test, write_now_finds_the_bytes_after_many_empty_buffers) {
  auto [client, server] = connected();
  std::vector<bytes_view> gather(500);
  gather.push_back(as_bytes("x"));
  error_code ec;
  EXPECT_EQ(client.write_now(gather, ec), 1u);
  EXPECT_FALSE(ec);
  EXPECT_EQ(run(io, read_exactly(server, 1)), "x");
}

TEST_P(stream_test, write_now_of_nothing_sends_nothing) {
  auto [client, server] = connected();
  error_code ec = make_error_code(errc::closed);
  EXPECT_EQ(client.write_now({}, ec), 0u);
  EXPECT_FALSE(ec);
}

TEST_P(stream_test, write_now_reports_would_block_when_the_peer_does_not_read) {
  auto [client, server] = connected();
  const std::string much(1 << 20, 'x');
  error_code ec;
  std::size_t total = 0;
  while (!ec) total += write_text(client, much, ec);
  EXPECT_EQ(ec, asio::error::would_block);
  EXPECT_GT(total, 0u);
  client.close();
  EXPECT_EQ(run(io, read_all(server)).size(), total);
}

TEST_P(stream_test, a_full_stream_can_be_written_again_when_the_peer_has_read) {
  auto [client, server] = connected();
  const std::string much(1 << 20, 'x');
  error_code ec;
  std::size_t total = 0;
  while (!ec) total += write_text(client, much, ec);
  auto writing = start(io, write_all(client, "the last"));
  const std::string received = run(io, read_exactly(server, total + 8));
  EXPECT_EQ(received.substr(total), "the last");
  test::run_until(io, [&, &w = writing] { return w.done(); });
  writing.result();
}

TEST_P(stream_test, a_peer_that_is_gone_is_an_error_code_and_no_signal) {
  struct sigaction before {};
  struct sigaction fatal {};
  fatal.sa_handler = SIG_DFL;
  ::sigaction(SIGPIPE, &fatal, &before);
  auto [client, server] = connected();
  server.close();
  error_code ec;
  // The first write may still succeed; the peer's host answers it with a reset.
  for (int i = 0; i < 1000 && !ec; ++i) {
    write_text(client, "anybody there?", ec);
    test::poll(io);
  }
  EXPECT_TRUE(ec == asio::error::broken_pipe || ec == asio::error::connection_reset) << ec.message();
  EXPECT_TRUE(test::error_of([&, &c = client] { run(io, write_all(c, "anybody?")); }));
  ::sigaction(SIGPIPE, &before, nullptr);
}

TEST_P(stream_test, shutdown_send_ends_one_direction_only) {
  auto [client, server] = connected();
  run(io, write_all(client, "the end"));
  error_code ec;
  client.shutdown_send(ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(run(io, read_all(server)), "the end");
  run(io, write_all(server, "understood"));
  EXPECT_EQ(run(io, read_exactly(client, 10)), "understood");
  write_text(client, "more", ec);
  EXPECT_EQ(ec, asio::error::broken_pipe);
}

TEST_P(stream_test, close_is_end_of_file_for_the_peer) {
  auto [client, server] = connected();
  run(io, write_all(client, "bye"));
  client.close();
  EXPECT_EQ(run(io, read_all(server)), "bye");
}

TEST_P(stream_test, close_ends_pending_operations) {
  auto [client, server] = connected();
  auto reading = start(io, read_exactly(client, 1));
  test::poll(io);
  client.close();
  ASSERT_TRUE(test::run_until(io, [&, &r = reading] { return r.done(); }));
  EXPECT_EQ(reading.error(), asio::error::operation_aborted);
}

TEST_P(stream_test, writing_to_a_closed_stream_is_an_error) {
  auto [client, server] = connected();
  client.close();
  error_code ec;
  EXPECT_EQ(write_text(client, "x", ec), 0u);
  EXPECT_EQ(ec, asio::error::bad_descriptor);
  client.shutdown_send(ec);
  EXPECT_TRUE(ec);
  client.close();
}

TEST_P(stream_test, a_read_can_be_cancelled_and_the_stream_goes_on) {
  auto [client, server] = connected();
  auto reading = start(io, read_exactly(server, 5));
  test::poll(io);
  reading.cancel();
  ASSERT_TRUE(test::run_until(io, [&, &r = reading] { return r.done(); }));
  EXPECT_EQ(reading.error(), asio::error::operation_aborted);
  run(io, write_all(client, "after"));
  EXPECT_EQ(run(io, read_exactly(server, 5)), "after");
}

TEST_P(stream_test, a_blocked_write_can_be_cancelled) {
  auto [client, server] = connected();
  auto writing = start(io, write_all(client, std::string(64 << 20, 'x')));
  test::poll(io);
  EXPECT_FALSE(writing.done());
  writing.cancel();
  ASSERT_TRUE(test::run_until(io, [&, &w = writing] { return w.done(); }));
  EXPECT_EQ(writing.error(), asio::error::operation_aborted);
}

TEST_P(stream_test, a_moved_stream_is_the_connection) {
  auto [client, server] = connected();
  stream moved(std::move(client));
  run(io, write_all(moved, "moved"));
  EXPECT_EQ(run(io, read_exactly(server, 5)), "moved");
}

TEST_P(stream_test, connections_are_accepted_in_turn) {
  acceptor listening = listen(here());
  std::vector<stream> clients;
  for (int i = 0; i < 3; ++i) clients.push_back(connect(listening.local_address()));
  for (std::size_t i = 0; i < 3; ++i) {
    stream server = run(io, listening.accept());
    run(io, write_all(clients[i], std::to_string(i)));
    EXPECT_EQ(run(io, read_exactly(server, 1)), std::to_string(i));
  }
}

TEST_P(stream_test, an_accept_can_be_cancelled_and_the_acceptor_goes_on) {
  acceptor listening = listen(here());
  auto accepting = start(io, listening.accept());
  test::poll(io);
  accepting.cancel();
  ASSERT_TRUE(test::run_until(io, [&] { return accepting.done(); }));
  EXPECT_EQ(accepting.error(), asio::error::operation_aborted);
  stream client = connect(listening.local_address());
  (void)run(io, listening.accept());
}

TEST_P(stream_test, closing_the_acceptor_ends_a_pending_accept) {
  acceptor listening = listen(here());
  auto accepting = start(io, listening.accept());
  test::poll(io);
  listening.close();
  ASSERT_TRUE(test::run_until(io, [&] { return accepting.done(); }));
  EXPECT_EQ(accepting.error(), asio::error::operation_aborted);
  EXPECT_TRUE(test::error_of([&] { (void)run(io, listening.accept()); }));
  listening.close();
}

TEST_P(stream_test, a_closed_acceptor_refuses_connections) {
  acceptor listening = listen(here());
  const address where = listening.local_address();
  listening.close();
  EXPECT_TRUE(test::error_of([&] { (void)connect(where); }));
}

TEST_P(stream_test, a_second_listener_finds_the_address_in_use) {
  acceptor listening = listen(here());
  const address where = listening.local_address();
  EXPECT_EQ(listen_error(where), asio::error::address_in_use);
  // The first listener still has the address.
  stream client = connect(where);
  EXPECT_EQ(listening.local_address(), where);
}

TEST_P(stream_test, an_address_is_free_again_after_the_acceptors_end) {
  const address where = [this] {
    acceptor listening = listen(here());
    return listening.local_address();
  }();
  acceptor again = listen(where);
  (void)connect(where);
}

TEST_P(stream_test, assigning_an_acceptor_closes_the_one_before) {
  acceptor listening = listen(here());
  const address before = listening.local_address();
  listening = listen(GetParam() == kind::unix_domain ? address::unix_socket(directory.file("other")) : here());
  EXPECT_NE(listening.local_address(), before);
  EXPECT_TRUE(test::error_of([&] { (void)connect(before); }));
  (void)connect(listening.local_address());
}

}  // namespace
}  // namespace lockstep::real::socket_tests
