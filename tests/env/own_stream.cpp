// Channels and catch-up on the program's own sockets, as in docs/embedding.md.
#include "lockstep/frame.hpp"

#include "lockstep/catchup.hpp"
#include "lockstep/env/sleep.hpp"

#include "run.hpp"
#include "support/process.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/experimental/awaitable_operators.hpp)
#include LOCKSTEP_ASIO(asio/local/connect_pair.hpp)
#include LOCKSTEP_ASIO(asio/local/stream_protocol.hpp)
#include LOCKSTEP_ASIO(asio/ssl.hpp)

#include <sys/socket.h>

namespace lockstep::own_stream_test {
namespace {

using namespace std::chrono_literals;
using plain = asio::local::stream_protocol::socket;
using secure = asio::ssl::stream<plain>;

awaitable<void> shake_hands(secure& side, secure::handshake_type as) {
  co_await side.async_handshake(as, use_awaitable);
}

template <class Channel>
awaitable<error_code> receive_into(Channel& from, frame_view& frame) {
  try {
    frame = co_await from.receive();
  } catch (const system_error& error) {
    co_return error.code();
  }
  co_return error_code();
}

template <class Stream>
struct own_stream : testing::Test {
  own_stream() {
    SSL_CTX_set_cipher_list(tls.native_handle(), "AECDH-AES128-SHA:@SECLEVEL=0");  // needs no certificate
    connect();
  }

  void connect() {
    plain one(io), other(io);
    asio::local::connect_pair(one, other);
    near_socket = one.native_handle();
    far_socket = other.native_handle();
    if constexpr (std::is_same_v<Stream, secure>) {
      secure client(std::move(one), tls), server(std::move(other), tls);
      run_both(shake_hands(client, secure::client), shake_hands(server, secure::server));
      make_channels(std::move(client), std::move(server));
    } else {
      make_channels(Stream(std::move(one)), Stream(std::move(other)));
    }
  }
  void make_channels(Stream one, Stream other) {
    near.emplace(env, std::move(one), channel_options());
    far.emplace(env, std::move(other), channel_options());
    run_both(near->handshake(), far->handshake());
  }
  template <class T>
  void run_both(awaitable<T> one, awaitable<T> other) {
    auto first = test::start(io, std::move(one));
    (void)test::run(io, std::move(other));
    finish(first);
  }
  void finish(auto& started) {
    ASSERT_TRUE(test::run_until(io, [&] { return started.done(); }));
    (void)started.result();
  }
  error_code receive() { return test::run(io, receive_into(*far, frame)); }

  asio::ssl::context tls{asio::ssl::context::tlsv12};
  asio::io_context io;
  real::env env{io.get_executor()};
  std::optional<basic_channel<real::env, Stream>> near, far;
  int near_socket = -1, far_socket = -1;
  frame_view frame;
};

using streams = testing::Types<real::stream, plain, secure>;
TYPED_TEST_SUITE(own_stream, streams, );

TYPED_TEST(own_stream, a_clean_close_arrives_as_eof_after_the_last_frame) {
  ASSERT_TRUE(this->near->try_send(1, 1, as_bytes("last")));
  auto closing = test::start(this->io, this->near->close());
  ASSERT_EQ(this->receive(), error_code());
  EXPECT_EQ(as_text(this->frame.payload), "last");
  EXPECT_EQ(this->receive(), asio::error::eof);
  test::run(this->io, this->far->close());
  this->finish(closing);
}

TYPED_TEST(own_stream, a_cut_at_any_byte_of_a_frame_is_an_error) {
  for (ssize_t kept = 1;; ++kept, this->connect()) {
    ASSERT_TRUE(this->near->try_send(1, 1, as_bytes("cut")));
    test::run(this->io, this->near->flush());
    char bytes[256];
    if (::recv(this->far_socket, bytes, sizeof bytes, MSG_DONTWAIT) == kept) break;
    ASSERT_EQ(::send(this->near_socket, bytes, static_cast<std::size_t>(kept), 0), kept);
    ::shutdown(this->near_socket, SHUT_WR);
    ASSERT_EQ(this->receive(), errc::truncated) << kept;
  }
}

TYPED_TEST(own_stream, a_branch_that_catches_the_end_wins_against_its_timeout) {
  using asio::experimental::awaitable_operators::operator||;
  this->near->abort();
  const auto first = test::run(this->io, receive_into(*this->far, this->frame) || sleep_for(this->env, 1h));
  EXPECT_EQ(std::get<0>(first), asio::error::eof);
}

TYPED_TEST(own_stream, a_receive_with_a_limit_tells_a_timeout_from_a_frame_and_from_the_end) {
  const auto receive_for = [this](duration limit) { return test::run(this->io, this->far->receive_for(limit)); };
  EXPECT_FALSE(receive_for(0s));
  EXPECT_FALSE(receive_for(1ms));
  ASSERT_TRUE(this->near->try_send(1, 1, as_bytes("late")));
  EXPECT_EQ(as_text(receive_for(duration::max()).value().payload), "late");
  this->near->abort();
  EXPECT_EQ(test::error_of([&] { receive_for(1h); }), asio::error::eof);
}

TYPED_TEST(own_stream, carries_a_log_to_its_copy) {
  const e2e::temp_dir dir;
  const auto log = test::run(this->io, append_log::open(this->env, dir / "log")).log;
  const auto copy = test::run(this->io, append_log::open(this->env, dir / "copy")).log;
  for (const std::size_t size : {1U, 300'000U, 20U}) log->append(1, as_bytes(std::string(size, 'x')));
  follower_events events;
  catchup_source source(this->env, *log);
  catchup_follower follower(this->env, *copy, events);
  auto serving = test::start(this->io, source.serve(*this->far));
  auto following = test::start(this->io, follower.run(*this->near));
  EXPECT_TRUE(test::run_until(this->io, [&] { return copy->acked() == log->last(); }));

  auto closing = test::start(this->io, this->near->close());
  this->finish(serving);  // without an error
  test::run(this->io, this->far->close());
  this->finish(closing);
  EXPECT_EQ(test::error_of([&] { this->finish(following); }), errc::closed);
  this->run_both(log->close(), copy->close());
}

}  // namespace
}  // namespace lockstep::own_stream_test
