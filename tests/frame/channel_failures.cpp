// A channel in real::env and on manual time: errors, the idle timeout and keepalives.
#include "lockstep/frame/channel.hpp"

#include "channel_fixture.hpp"

namespace lockstep::channel_tests {
namespace {

// --- errors

TEST(frame_channel, bytes_that_changed_end_the_channel_after_the_frames_before_them) {
  one_channel<> c;
  std::string bad = encoded(1, 2, "b");
  bad.back() = '!';
  c.peer.send(encoded(1, 1, "a") + bad + encoded(1, 3, "c"));
  EXPECT_EQ(run(c.io, c.here->receive_batch()).size(), 1u);
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(test::error_of([&] { run(c.io, c.here->receive()); }), errc::bad_checksum);
  }
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->send(1, 1, as_bytes("x"))); }), errc::bad_checksum);
  EXPECT_FALSE(c.here->try_send(1, 1, as_bytes("x")));
  EXPECT_FALSE(c.here->is_open());
  EXPECT_TRUE(c.peer.sees_end());
}

TEST(frame_channel, a_header_that_announces_too_much_ends_the_channel) {
  channel_options options;
  options.max_frame_bytes = 1000;
  one_channel<> c(options);
  c.peer.send(encoded(1, 1, std::string(1001, 'x')).substr(0, 4));
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->receive()); }), errc::frame_too_large);
}

TEST(frame_channel, malformed_bytes_end_the_channel) {
  one_channel<> c;
  c.peer.send(std::string(frame_header_bytes, '\1').replace(0, 4, std::string(4, '\0')));
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->receive()); }), errc::malformed);
}

TEST(frame_channel, a_frame_too_large_to_send_harms_nothing) {
  channel_options options;
  options.max_frame_bytes = 1000;
  two_channels c(options);
  const std::string large(1001, 'x');
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here.send(1, 1, as_bytes(large))); }), errc::frame_too_large);
  EXPECT_FALSE(c.here.try_send(1, 1, as_bytes(large)));
  run(c.io, c.here.send(1, 2, as_bytes("fits")));
  EXPECT_EQ(run(c.io, c.there.receive()).id, 2u);
}

TEST(frame_channel, a_connection_cut_anywhere_delivers_a_prefix_of_the_frames) {
  const std::vector<std::string> frames = {encoded(1, 0, ""), encoded(1, 1, payload_of(1, 5)), encoded(1, 2, "c")};
  const std::string all = frames[0] + frames[1] + frames[2];
  for (std::size_t cut = 0; cut <= all.size(); ++cut) {
    one_channel<> c;
    c.peer.send(all.substr(0, cut));
    c.peer.close();
    error_code end;
    const auto received = run(c.io, receive_all(*c.here, end));
    std::size_t whole = 0;
    std::size_t bytes = 0;
    while (whole < frames.size() && bytes + frames[whole].size() <= cut) bytes += frames[whole++].size();
    EXPECT_EQ(received, numbers_below(whole)) << "cut at " << cut;
    EXPECT_EQ(end, cut == bytes ? error_code(asio::error::eof) : make_error_code(errc::truncated)) << cut;
  }
}

TEST(frame_channel, what_arrived_before_the_end_is_delivered_after_a_cancelled_receive_too) {
  one_channel<> c;
  auto waiting = start(c.io, c.here->receive());
  test::poll(c.io);
  waiting.cancel();
  test::poll(c.io);
  c.peer.send(encoded(1, 1, "a"));
  c.peer.close();
  test::poll(c.io);
  EXPECT_EQ(run(c.io, c.here->receive()).id, 1u);
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->receive()); }), asio::error::eof);
}

TEST(frame_channel, a_peer_that_ended_sending_can_still_be_sent_to) {
  one_channel<> c;
  c.peer.end_sending();
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->receive()); }), asio::error::eof);
  run(c.io, c.here->send(1, 1, as_bytes("still")));
  EXPECT_EQ(c.peer.receive(), encoded(1, 1, "still"));
}

TEST(frame_channel, sending_to_a_peer_that_is_gone_fails_with_the_streams_error) {
  one_channel<> c;
  c.peer.close();
  run(c.io, c.here->send(1, 1, as_bytes("lost")));
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->send(1, 2, as_bytes("x"))); }), asio::error::broken_pipe);
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->flush()); }), asio::error::broken_pipe);
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->receive()); }), asio::error::eof);
}

TEST(frame_channel, a_peer_that_goes_while_senders_wait_ends_them) {
  one_channel<> c(channel_options(), small_buffer);
  auto first = start(c.io, send_with_size(*c.here, 0, 500'000));
  auto second = start(c.io, send_with_size(*c.here, 1, 500'000));
  test::poll(c.io);
  c.peer.close();
  EXPECT_TRUE(test::run_until(c.io, [&] { return first.done() && second.done(); }));
  EXPECT_EQ(first.error(), second.error());
  EXPECT_TRUE(first.failed());
}

TEST(frame_channel, errors_name_the_peer) {
  asio::io_context io(1);
  real::env env(io.get_executor());
  error_code ec;
  auto acceptor = env.listen(address("127.0.0.1", 0), ec);
  ASSERT_FALSE(ec);
  auto accepting = start(io, acceptor.accept());
  channel here(env, run(io, env.connect(acceptor.local_address(), test::patience)), channel_options());
  ASSERT_TRUE(test::run_until(io, [&] { return accepting.done(); }));
  { const real::stream gone = accepting.result(); }
  try {
    run(io, here.receive());
    FAIL() << "no error";
  } catch (const system_error& error) {
    EXPECT_NE(std::string(error.what()).find(acceptor.local_address().to_string()), std::string::npos) << error.what();
  }
}

// --- silence

using manual = test::manual_time_env;
using std::chrono::milliseconds;

/// A channel on manual time that has completed its handshake with a scripted peer.
struct watched_channel : one_channel<manual> {
  explicit watched_channel(const channel_options& options) : one_channel<manual>(options) {
    auto shaking = start(io, here->handshake());
    byte_buffer bytes;
    hello message;
    encode_hello(bytes, message);
    message.step = hello::step_t::acceptance;
    encode_hello(bytes, message);
    peer.send(as_text(bytes.view()));
    EXPECT_TRUE(test::run_until(io, [&] { return shaking.done(); }));
    shaking.result();
    (void)peer.receive();
  }

  void pass(duration span) {
    for (duration step{0}; step < span; step += milliseconds(10)) {
      env.advance(milliseconds(10));
      test::poll(io);
    }
  }
};

channel_options with_idle_timeout(duration limit) {
  channel_options options;
  options.idle_timeout = limit;
  return options;
}

TEST(frame_channel, a_silent_peer_ends_the_channel) {
  watched_channel c(with_idle_timeout(milliseconds(400)));
  auto receiving = start(c.io, c.here->receive());
  test::poll(c.io);
  c.pass(milliseconds(390));
  EXPECT_FALSE(receiving.done());
  c.pass(milliseconds(120));
  ASSERT_TRUE(receiving.done());
  EXPECT_EQ(receiving.error(), errc::idle_timeout);
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->send(1, 1, as_bytes("x"))); }), errc::idle_timeout);
  EXPECT_TRUE(c.peer.sees_end());
}

TEST(frame_channel, any_byte_breaks_the_silence) {
  watched_channel c(with_idle_timeout(milliseconds(400)));
  auto receiving = start(c.io, c.here->receive());
  test::poll(c.io);
  const std::string frame = encoded(1, 1, std::string(20, 'x'));
  for (const char byte : frame) {
    EXPECT_FALSE(receiving.done());
    c.pass(milliseconds(300));
    c.peer.send({&byte, 1});
    test::poll(c.io);
  }
  ASSERT_TRUE(receiving.done());
  EXPECT_FALSE(receiving.failed());
}

TEST(frame_channel, silence_counts_only_during_a_receive) {
  watched_channel c(with_idle_timeout(milliseconds(400)));
  c.pass(milliseconds(5000));
  auto receiving = start(c.io, c.here->receive());
  test::poll(c.io);
  c.pass(milliseconds(390));
  EXPECT_FALSE(receiving.done());
  c.pass(milliseconds(120));
  EXPECT_EQ(receiving.error(), errc::idle_timeout);
}

TEST(frame_channel, keepalives_are_sent_when_nothing_else_is) {
  channel_options options;
  options.keepalive = milliseconds(100);
  watched_channel c(options);
  c.pass(milliseconds(150));
  EXPECT_EQ(c.peer.receive(), encoded(frame_kind::keepalive, 0, ""));
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(c.here->try_send(1, 1, as_bytes("busy")));
    c.pass(milliseconds(50));
  }
  EXPECT_EQ(c.peer.receive().size(), 10 * (frame_header_bytes + 4));
}

TEST(frame_channel, without_limits_no_timer_runs_once_the_handshakes_has_passed) {
  const channel_options options;
  watched_channel c(options);
  c.pass(options.handshake_timeout);
  EXPECT_EQ(c.env.armed_timers(), 0u);
}

}  // namespace
}  // namespace lockstep::channel_tests
