// The limits of a call on time, silence and capacity. A refusal names the limit.
#include "lockstep/rpc/peer.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"
#include "streams.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <optional>
#include <string>
#include <utility>

namespace lockstep {
namespace {

using namespace std::chrono_literals;

struct limits_test : testing::Test {
  using env_type = test::manual_time_env;
  using peer_type = basic_rpc_peer<env_type>;
  enum method : std::uint32_t { hold = 1, quiet_stream, echo, ticks };

  limits_test() {
    service.on(hold, [this](const rpc_request& in, rpc_reply&) -> awaitable<void> {
      deadline = in.deadline;
      ++begun;
      if (const auto ec = co_await held.wait()) throw system_error(ec);
    });
    service.on(echo, [](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
      out.body().append(in.arguments);
      co_return;
    });
    service.on_stream(quiet_stream, [this](const rpc_request&, rpc_item_writer&) -> awaitable<void> {
      ++begun;
      if (const auto ec = co_await held.wait()) throw system_error(ec);
    });
    service.on_stream(ticks, [this](const rpc_request&, rpc_item_writer& out) -> awaitable<void> {
      for (;;) {
        ++begun;
        if (const auto ec = co_await held.wait()) throw system_error(ec);
        co_await out.write(as_bytes("tick"));
      }
    });
    options.max_requests = 1;
    channels.max_frame_bytes = 1000;
    begin(here, here_runs, sockets.first);
  }
  ~limits_test() override {
    for (auto* const each : {&here, &there}) {
      if (*each) (*each)->abort();
    }
    EXPECT_TRUE(test::run_until(io, [this] { return here_runs->done() && (!there_runs || there_runs->done()); }));
  }

  void begin(std::optional<peer_type>& peer, std::optional<test::started<void>>& runs, int socket) {
    peer.emplace(basic_channel<env_type>(env, test::adopt(io, socket), channels), service, options);
    runs = test::start(io, peer->run());
  }
  /// Until this is called, the other side behaves like a stopped process.
  void begin_there() { begin(there, there_runs, std::exchange(sockets.second, -1)); }

  void pass(duration time, duration step) {
    for (duration passed{0}; passed < time; passed += step) {
      env.advance(step);
      for (int i = 0; i < 10; ++i) test::poll(io);
    }
  }

  awaitable<rpc_status> call(std::uint32_t which, std::string arguments, duration timeout = duration(0)) {
    byte_buffer result;
    co_return co_await here->call(which, as_bytes(arguments), result, timeout);
  }
  awaitable<rpc_status> listen_only() {
    auto stream = co_await here->open_stream(quiet_stream, {});
    (void)co_await stream.next();
    co_return stream.status();
  }

  asio::io_context io{1};
  env_type env{io.get_executor()};
  rpc_options options;
  channel_options channels;
  std::pair<int, int> sockets = test::connected_sockets(0);
  wait_list held{io.get_executor()};
  int begun = 0;
  time_point deadline{};
  rpc_service service;
  std::optional<peer_type> here;
  std::optional<peer_type> there;
  std::optional<test::started<void>> here_runs;
  std::optional<test::started<void>> there_runs;
};

TEST_F(limits_test, a_stream_reader_notices_a_stopped_peer) {
  auto listening = test::start(io, listen_only());
  auto calling = test::start(io, call(hold, ""));
  pass(options.silence_limit - 1s, 500ms);
  EXPECT_FALSE(listening.done());
  pass(10s, 500ms);
  ASSERT_TRUE(listening.done() && calling.done() && here_runs->done());
  EXPECT_EQ(listening.result().code(), errc::closed);
  EXPECT_TRUE(calling.result().outcome_unknown());
  EXPECT_EQ(here_runs->error(), errc::idle_timeout);
}

TEST_F(limits_test, a_peer_that_falls_silent_after_its_goodbye_is_given_up) {
  basic_channel<env_type> closing(env, test::adopt(io, std::exchange(sockets.second, -1)), channels);
  ASSERT_TRUE(closing.try_send(static_cast<std::uint8_t>(rpc_kind::goodbye), 0, bytes_view()));
  ASSERT_TRUE(test::run_until(io, [&] { return !here->is_open(); }));
  pass(options.silence_limit + 10s, 500ms);
  ASSERT_TRUE(here_runs->done());
  EXPECT_EQ(here_runs->error(), errc::idle_timeout);
}

TEST_F(limits_test, a_peer_may_drain_for_longer_than_the_silence_limit) {
  options.drain_timeout = 1h;
  begin_there();
  byte_buffer result;
  auto calling = test::start(io, there->call(hold, {}, result, duration(0)));
  ASSERT_TRUE(test::run_until(io, [&] { return begun == 1; }));
  auto closing = test::start(io, there->close());
  pass(10min, 1s);
  held.notify_all();
  ASSERT_TRUE(test::run_until(io, [&] { return calling.done() && closing.done(); }));
  EXPECT_TRUE(calling.result().ok());
}

TEST_F(limits_test, an_idle_peer_is_probed_and_kept) {
  begin_there();
  auto listening = test::start(io, listen_only());
  pass(10min, 1s);
  EXPECT_FALSE(listening.done());
  EXPECT_FALSE(here_runs->done());
  held.notify_all();
  ASSERT_TRUE(test::run_until(io, [&] { return listening.done(); }));
  EXPECT_TRUE(listening.result().ok());
}

TEST_F(limits_test, a_stream_reader_sets_a_timeout_for_each_item) {
  begin_there();
  auto stream = test::run(io, here->open_stream(ticks, {}));
  auto first = test::start(io, stream.next(2s));
  ASSERT_TRUE(test::run_until(io, [&] { return begun == 1; }));
  pass(1s, 100ms);
  held.notify_all();
  ASSERT_TRUE(test::run_until(io, [&] { return first.done() && begun == 2; }));
  EXPECT_TRUE(first.result());

  pass(1h, 1min);  // what the reader does in between does not count
  EXPECT_TRUE(stream.status().ok());
  auto second = test::start(io, stream.next(2s));
  pass(1900ms, 100ms);
  EXPECT_FALSE(second.done());
  pass(200ms, 100ms);
  ASSERT_TRUE(second.done());
  EXPECT_FALSE(second.result());
  EXPECT_EQ(stream.status().code(), errc::timed_out);
}

TEST_F(limits_test, a_process_that_stood_still_itself_does_not_blame_its_peer) {
  begin_there();
  auto calling = test::start(io, call(hold, ""));
  ASSERT_TRUE(test::run_until(io, [&] { return begun == 1; }));
  for (int i = 0; i < 10; ++i) pass(1h, 1h);
  EXPECT_FALSE(calling.done());
  held.notify_all();
  ASSERT_TRUE(test::run_until(io, [&] { return calling.done(); }));
  EXPECT_TRUE(calling.result().ok());
}

TEST_F(limits_test, no_deadline_may_be_handed_on_as_the_time_that_is_left) {
  begin_there();
  auto calling = test::start(io, call(hold, "", time_point::max() - env.now()));
  ASSERT_TRUE(test::run_until(io, [&] { return begun == 1; }));
  EXPECT_EQ(deadline, time_point::max());
  pass(1h, 1min);
  EXPECT_FALSE(calling.done());
  held.notify_all();
  ASSERT_TRUE(test::run_until(io, [&] { return calling.done(); }));
  EXPECT_TRUE(calling.result().ok());
}

TEST_F(limits_test, a_deadline_that_has_passed_sends_nothing) {
  begin_there();
  const rpc_status late = test::run(io, call(hold, "", -1ms));
  EXPECT_EQ(late.code(), errc::timed_out);
  EXPECT_FALSE(late.outcome_unknown());
  EXPECT_TRUE(test::run(io, call(echo, "")).ok());
  EXPECT_EQ(begun, 0);
}

TEST_F(limits_test, refusals_name_the_limit) {
  begin_there();
  auto first = test::start(io, call(hold, ""));
  ASSERT_TRUE(test::run_until(io, [&] { return begun == 1; }));
  EXPECT_EQ(test::run(io, call(echo, "")).message(), "queue full: the peer works on 1 requests of this connection");
  EXPECT_EQ(test::run(io, call(echo, std::string(2000, 'x'))).message(),
            "frame exceeds the size limit: a request with 2000 bytes of arguments, and 1000 allowed in all");
  held.notify_all();
  ASSERT_TRUE(test::run_until(io, [&] { return first.done(); }));
  EXPECT_EQ(test::run(io, call(echo, std::string(988, 'x'))).message(), "ok");
}

}  // namespace
}  // namespace lockstep
