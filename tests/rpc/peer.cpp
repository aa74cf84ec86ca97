// The calls of an rpc peer over the sockets of real::env: results, failures, deadlines and closing.
#include "lockstep/rpc/peer.hpp"

#include "peer_fixture.hpp"

namespace lockstep::peer_tests {
namespace {

// --- calls

TEST(rpc_peer, a_call_brings_its_result) {
  two_peers p;
  const outcome got = run(p.io, call(*p.here, handlers::echo, "hello"));
  EXPECT_TRUE(got.status.ok());
  EXPECT_EQ(got.result, "hello");
}

TEST(rpc_peer, both_sides_call_and_serve) {
  two_peers p;
  auto one = start(p.io, call(*p.here, handlers::echo, "from here"));
  auto other = start(p.io, call(*p.there, handlers::echo, "from there"));
  ASSERT_TRUE(test::run_until(p.io, [&] { return one.done() && other.done(); }));
  EXPECT_EQ(one.result().result, "from here");
  EXPECT_EQ(other.result().result, "from there");
}

TEST(rpc_peer, arguments_and_results_of_all_sizes_arrive) {
  two_peers p(rpc_options(), roomy_channel(), small_buffer);
  for (const std::size_t size :
       std::initializer_list<std::size_t>{0u, 1u, 1000u, 16384u, 16385u, 100'000u, 3'000'000u}) {
    const std::string arguments(size, 'x');
    const outcome got = run(p.io, call(*p.here, handlers::echo, arguments));
    EXPECT_TRUE(got.status.ok()) << got.status.message();
    EXPECT_TRUE(got.result == arguments) << size;
  }
}

TEST(rpc_peer, many_calls_are_under_way_at_once_and_need_not_end_in_order) {
  two_peers p;
  std::vector<test::started<outcome>> calls;
  for (int i = 0; i < 100; ++i) {
    calls.push_back(start(p.io, call(*p.here, i % 2 ? handlers::hold : handlers::echo, std::to_string(i))));
  }
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.begun == 50 && calls[98].done(); }));
  for (int i = 0; i < 100; ++i) EXPECT_EQ(calls[static_cast<std::size_t>(i)].done(), i % 2 == 0) << i;
  EXPECT_EQ(p.here->calls_under_way(), 50u);
  EXPECT_EQ(p.there->requests_under_way(), 50u);
  p.there_serves.held.notify_all();
  for (int i = 0; i < 100; ++i) {
    auto& each = calls[static_cast<std::size_t>(i)];
    ASSERT_TRUE(test::run_until(p.io, [&] { return each.done(); }));
    EXPECT_EQ(each.result().result, std::to_string(i));
  }
  EXPECT_EQ(p.here->calls_under_way(), 0u);
}

TEST(rpc_peer, a_result_replaces_what_the_buffer_held_and_reuses_its_memory) {
  two_peers p;
  byte_buffer result;
  const std::string arguments(1000, 'a');
  EXPECT_TRUE(run(p.io, p.here->call(handlers::echo, as_bytes(arguments), result, no_timeout)).ok());
  const std::byte* const memory = result.data();
  EXPECT_TRUE(run(p.io, p.here->call(handlers::echo, as_bytes("short"), result, no_timeout)).ok());
  EXPECT_EQ(as_text(result.view()), "short");
  EXPECT_EQ(result.data(), memory);
}

// --- calls that fail

TEST(rpc_peer, a_handlers_error_arrives_with_its_code_and_text) {
  two_peers p;
  const outcome thrown = run(p.io, call(*p.here, handlers::fail, ""));
  EXPECT_EQ(thrown.status.code(), errc::remote_failure);
  EXPECT_EQ(thrown.status.remote_code(), 404u);
  EXPECT_EQ(thrown.status.text(), "no such key");
  EXPECT_FALSE(thrown.status.outcome_unknown());
  const outcome returned = run(p.io, call(*p.here, handlers::refuse, ""));
  EXPECT_EQ(returned.status.remote_code(), 307u);
  EXPECT_EQ(returned.status.text(), "node 3 leads");
}

TEST(rpc_peer, another_exception_arrives_as_its_message) {
  two_peers p;
  const outcome got = run(p.io, call(*p.here, handlers::crash, ""));
  EXPECT_EQ(got.status.code(), errc::remote_failure);
  EXPECT_EQ(got.status.remote_code(), 0u);
  EXPECT_EQ(got.status.text(), "out of luck");
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "still works")).status.ok());
}

TEST(rpc_peer, an_unregistered_method_is_reported_as_unknown) {
  two_peers p;
  EXPECT_EQ(run(p.io, call(*p.here, 999, "")).status.code(), errc::unknown_method);
  EXPECT_EQ(run(p.io, call(*p.here, handlers::count, "1")).status.code(), errc::unknown_method) << "a stream";
  stream_type stream = run(p.io, p.here->open_stream(handlers::echo, {}));
  EXPECT_FALSE(run(p.io, stream.next()));
  EXPECT_EQ(stream.status().code(), errc::unknown_method) << "no stream";
}

TEST(rpc_peer, a_result_too_large_for_a_frame_fails_its_call_only) {
  channel_options channels = roomy_channel();
  channels.max_frame_bytes = 50'000;
  two_peers p(rpc_options(), channels);
  const outcome got = run(p.io, call(*p.here, handlers::large, ""));
  EXPECT_EQ(got.status.code(), errc::remote_failure);
  EXPECT_NE(got.status.text().find("size limit"), std::string::npos);
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "still works")).status.ok());
}

TEST(rpc_peer, arguments_too_large_for_a_frame_fail_their_call_only) {
  channel_options channels = roomy_channel();
  channels.max_frame_bytes = 50'000;
  two_peers p(rpc_options(), channels);
  const outcome got = run(p.io, call(*p.here, handlers::echo, std::string(60'000, 'x')));
  EXPECT_EQ(got.status.code(), errc::frame_too_large);
  EXPECT_FALSE(got.status.outcome_unknown());
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "still works")).status.ok());
}

TEST(rpc_peer, calls_beyond_the_limit_are_refused_here) {
  rpc_options options;
  options.max_calls = 2;
  two_peers p(options);
  auto first = start(p.io, call(*p.here, handlers::hold, ""));
  auto second = start(p.io, call(*p.here, handlers::hold, ""));
  test::poll(p.io);
  const outcome third = run(p.io, call(*p.here, handlers::hold, ""));
  EXPECT_EQ(third.status.code(), errc::overloaded);
  EXPECT_FALSE(third.status.outcome_unknown());
}

TEST(rpc_peer, requests_beyond_the_limit_are_refused_there) {
  rpc_options options;
  options.max_requests = 2;
  two_peers p(options);
  auto first = start(p.io, call(*p.here, handlers::hold, ""));
  auto second = start(p.io, call(*p.here, handlers::hold, ""));
  test::poll(p.io);
  EXPECT_EQ(run(p.io, call(*p.here, handlers::hold, "")).status.code(), errc::overloaded);
  EXPECT_EQ(p.there_serves.begun, 2);
  p.there_serves.held.notify_all();
  EXPECT_TRUE(test::run_until(p.io, [&] { return first.done() && second.done(); }));
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "room again")).status.ok());
}

// --- deadlines

TEST(rpc_peer, a_call_without_an_answer_in_time_ends_and_its_handler_is_stopped) {
  two_peers p;
  auto calling = start(p.io, call(*p.here, handlers::hold, "", 100ms));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.begun == 1; }));
  EXPECT_EQ(p.there_serves.deadline, p.env.now() + 100ms);
  p.env.advance(99ms);
  test::poll(p.io);
  EXPECT_FALSE(calling.done());
  p.env.advance(1ms);
  ASSERT_TRUE(test::run_until(p.io, [&] { return calling.done() && p.there_serves.cancelled == 1; }));
  const outcome got = calling.result();
  EXPECT_EQ(got.status.code(), errc::timed_out);
  EXPECT_TRUE(got.status.outcome_unknown());
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "still works")).status.ok());
}

TEST(rpc_peer, deadlines_of_many_calls_are_kept_by_one_timer) {
  two_peers p;
  std::vector<test::started<outcome>> calls;
  for (const int ms : {50, 10, 30, 20, 40}) {
    calls.push_back(start(p.io, call(*p.here, handlers::hold, "", std::chrono::milliseconds(ms))));
  }
  test::poll(p.io);
  EXPECT_EQ(p.env.armed_timers(), 1u);
  for (int ms = 10; ms <= 50; ms += 10) {
    p.env.advance(10ms);
    test::poll(p.io);
    EXPECT_EQ(p.here->calls_under_way(), static_cast<std::size_t>(5 - ms / 10));
  }
}

TEST(rpc_peer, an_answer_after_the_deadline_is_ignored) {
  two_peers p;
  auto calling = start(p.io, call(*p.here, handlers::hold, "late", 100ms));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.begun == 1; }));
  p.there_serves.held.notify_all();  // the answer is on its way
  p.env.advance(100ms);
  ASSERT_TRUE(test::run_until(p.io, [&] { return calling.done(); }));
  for (int i = 0; i < 10; ++i) {
    EXPECT_EQ(run(p.io, call(*p.here, handlers::echo, std::to_string(i))).result, std::to_string(i));
  }
}

TEST(rpc_peer, a_call_that_never_left_a_blocked_connection_ends_in_time_and_is_known_not_to_have_begun) {
  asio::io_context io(1);
  manual env(io.get_executor());
  handlers none(io);
  auto [stream, silent] = test::stream_and_raw_peer(io, small_buffer);
  peer_type here(basic_channel<manual>(env, std::move(stream), roomy_channel()), none.service);
  auto running = start(io, here.run());
  auto first = start(io, call(here, handlers::echo, std::string(500'000, 'x'), 100ms));
  auto second = start(io, call(here, handlers::echo, std::string(500'000, 'y'), 100ms));
  test::poll(io);
  env.advance(100ms);
  test::poll(io);
  ASSERT_TRUE(first.done() && second.done());
  EXPECT_EQ(first.result().status.code(), errc::timed_out);
  EXPECT_TRUE(first.result().status.outcome_unknown()) << "a part of it had left";
  EXPECT_EQ(second.result().status.code(), errc::timed_out);
  EXPECT_FALSE(second.result().status.outcome_unknown());
  here.abort();
  EXPECT_TRUE(test::run_until(io, [&] { return running.done(); }));
}

// --- cancellation

TEST(rpc_peer, a_cancelled_call_stops_its_handler) {
  two_peers p;
  auto calling = start(p.io, call(*p.here, handlers::hold, ""));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.begun == 1; }));
  calling.cancel();
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.cancelled == 1; }));
  EXPECT_EQ(calling.error(), asio::error::operation_aborted);
  EXPECT_EQ(p.here->calls_under_way(), 0u);
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "still works")).status.ok());
}

TEST(rpc_peer, cancelling_run_ends_calls_and_joins_handlers) {
  two_peers p;
  auto calling = start(p.io, call(*p.there, handlers::hold, ""));
  auto called = start(p.io, call(*p.here, handlers::hold, ""));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.here_serves.begun == 1 && p.there_serves.begun == 1; }));
  p.here_runs.cancel();
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.here_runs.done(); }));
  EXPECT_EQ(p.here_runs.error(), asio::error::operation_aborted);
  EXPECT_EQ(p.here_serves.cancelled, 1);
  ASSERT_TRUE(test::run_until(p.io, [&] { return called.done() && calling.done() && p.there_runs.done(); }));
  EXPECT_EQ(called.result().status.code(), errc::closed);
  EXPECT_EQ(p.there_serves.cancelled, 1);
}

// --- the connection's end

TEST(rpc_peer, the_connections_end_ends_every_call_with_an_unknown_outcome) {
  two_peers p;
  auto unary = start(p.io, call(*p.here, handlers::hold, ""));
  stream_type stream = run(p.io, p.here->open_stream(handlers::endless, as_bytes("10")));
  auto reading = start(p.io, read_all(stream));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.begun == 1 && p.there_serves.written > 0; }));
  p.there->abort();
  ASSERT_TRUE(test::run_until(p.io, [&] { return unary.done() && reading.done() && p.here_runs.done(); }));
  const rpc_status status = unary.result().status;
  EXPECT_EQ(status.code(), errc::closed);
  EXPECT_TRUE(status.outcome_unknown());
  EXPECT_EQ(stream.status().code(), errc::closed);
  EXPECT_GT(reading.result().size(), 0u) << "what arrived before was read";
  const outcome later = run(p.io, call(*p.here, handlers::echo, ""));
  EXPECT_EQ(later.status.code(), errc::closed);
  EXPECT_FALSE(later.status.outcome_unknown()) << "never sent";
  EXPECT_FALSE(p.here->is_open());
}

// The caller must not conclude that its own arguments were too large and were never sent.
TEST(rpc_peer, a_frame_too_large_from_the_peer_ends_calls_as_any_end_of_the_connection_does) {
  asio::io_context io(1);
  manual env(io.get_executor());
  handlers none(io);
  auto [stream, nonsense] = test::stream_and_raw_peer(io, small_buffer);
  peer_type here(basic_channel<manual>(env, std::move(stream), roomy_channel()), none.service);
  auto running = start(io, here.run());
  auto first = start(io, call(here, handlers::echo, std::string(500'000, 'x')));
  auto second = start(io, call(here, handlers::echo, std::string(500'000, 'y')));
  test::poll(io);
  nonsense.send(std::string(frame_header_bytes, '\xff'));
  ASSERT_TRUE(test::run_until(io, [&] { return running.done() && first.done() && second.done(); }));
  EXPECT_EQ(running.error(), errc::frame_too_large);
  EXPECT_EQ(first.result().status.code(), errc::closed);
  EXPECT_TRUE(first.result().status.outcome_unknown()) << "a part of it had left";
  EXPECT_EQ(second.result().status.code(), errc::closed);
  EXPECT_FALSE(second.result().status.outcome_unknown());
}

TEST(rpc_peer, a_peer_that_ends_between_frames_is_no_error) {
  two_peers p;
  auto closing = start(p.io, p.there->close());
  ASSERT_TRUE(test::run_until(p.io, [&] { return closing.done() && p.here_runs.done(); }));
  EXPECT_FALSE(p.here_runs.failed());
  EXPECT_FALSE(p.there_runs.failed());
}

TEST(rpc_peer, closing_lets_calls_and_handlers_finish_and_begins_nothing_new) {
  two_peers p;
  auto outgoing = start(p.io, call(*p.here, handlers::hold, "out"));
  auto incoming = start(p.io, call(*p.there, handlers::hold, "in"));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.here_serves.begun == 1 && p.there_serves.begun == 1; }));
  auto closing = start(p.io, p.here->close());
  test::poll(p.io);
  EXPECT_FALSE(closing.done());
  EXPECT_FALSE(p.here->is_open());
  EXPECT_FALSE(p.there->is_open()) << "it received the goodbye";
  for (auto* const side : {p.here.get(), p.there.get()}) {
    const outcome refused = run(p.io, call(*side, handlers::echo, ""));
    EXPECT_EQ(refused.status.code(), errc::closed);
    EXPECT_FALSE(refused.status.outcome_unknown());
  }
  p.here_serves.held.notify_all();
  p.there_serves.held.notify_all();
  ASSERT_TRUE(test::run_until(p.io, [&] { return closing.done() && outgoing.done() && incoming.done(); }));
  EXPECT_EQ(outgoing.result().result, "out");
  EXPECT_EQ(incoming.result().result, "in");
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.here_runs.done() && p.there_runs.done(); }));
  EXPECT_FALSE(p.here_runs.failed() || p.there_runs.failed());
}

TEST(rpc_peer, a_request_that_crosses_the_goodbye_is_refused_as_not_begun) {
  two_peers p;
  auto closing = start(p.io, p.here->close());
  auto calling = start(p.io, call(*p.there, handlers::echo, "crossing"));
  ASSERT_TRUE(test::run_until(p.io, [&] { return closing.done() && calling.done(); }));
  EXPECT_EQ(calling.result().status.code(), errc::closed);
  EXPECT_FALSE(calling.result().status.outcome_unknown());
}

TEST(rpc_peer, closing_waits_for_handlers_no_longer_than_allowed) {
  two_peers p;
  auto incoming = start(p.io, call(*p.there, handlers::hold, ""));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.here_serves.begun == 1; }));
  auto closing = start(p.io, p.here->close());
  test::poll(p.io);
  p.env.advance(rpc_options().drain_timeout);
  ASSERT_TRUE(test::run_until(p.io, [&] { return closing.done() && incoming.done(); }));
  EXPECT_EQ(p.here_serves.cancelled, 1);
  EXPECT_TRUE(incoming.result().status.outcome_unknown());
}

TEST(rpc_peer, closing_ends_streams_at_once) {
  two_peers p;
  stream_type outgoing = run(p.io, p.here->open_stream(handlers::endless, as_bytes("10")));
  stream_type incoming = run(p.io, p.there->open_stream(handlers::endless, as_bytes("10")));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.written > 0 && p.here_serves.written > 0; }));
  auto reading = start(p.io, read_all(incoming));
  run(p.io, p.here->close());
  ASSERT_TRUE(test::run_until(p.io, [&] { return reading.done() && p.there_serves.cancelled == 1; }));
  EXPECT_EQ(p.here_serves.cancelled, 1);
  EXPECT_EQ(incoming.status().code(), errc::closed);
  EXPECT_EQ(outgoing.status().code(), errc::closed);
}

TEST(rpc_peer, close_when_cancelled_does_not_wait) {
  two_peers p;
  auto incoming = start(p.io, call(*p.there, handlers::hold, ""));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.here_serves.begun == 1; }));
  auto closing = start(p.io, p.here->close());
  test::poll(p.io);
  closing.cancel();
  ASSERT_TRUE(test::run_until(p.io, [&] { return closing.done() && p.here_runs.done() && incoming.done(); }));
  EXPECT_FALSE(closing.failed());
}

TEST(rpc_peer, can_be_closed_often_and_at_once_and_after_the_end) {
  two_peers p;
  auto first = start(p.io, p.here->close());
  auto second = start(p.io, p.here->close());
  ASSERT_TRUE(test::run_until(p.io, [&] { return first.done() && second.done(); }));
  run(p.io, p.here->close());
  run(p.io, p.there->close());
}

TEST(rpc_peer, a_destroyed_peer_ends_its_calls) {
  two_peers p;
  auto calling = start(p.io, call(*p.here, handlers::hold, ""));
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.begun == 1; }));
  p.here->abort();
  ASSERT_TRUE(test::run_until(p.io, [&] { return calling.done(); }));
  EXPECT_EQ(calling.result().status.code(), errc::closed);
}

}  // namespace
}  // namespace lockstep::peer_tests
