// The streams of an rpc peer over the sockets of real::env.
#include "lockstep/rpc/peer.hpp"

#include "peer_fixture.hpp"

namespace lockstep::peer_tests {
namespace {

// --- streams

TEST(rpc_stream, brings_all_items_in_order_and_ends) {
  two_peers p;
  stream_type stream = run(p.io, p.here->open_stream(handlers::count, as_bytes("10000")));
  EXPECT_EQ(run(p.io, read_all(stream)), numbers_below(10000));
  EXPECT_TRUE(stream.status().ok());
  EXPECT_EQ(p.here->calls_under_way(), 0u);
  EXPECT_FALSE(run(p.io, stream.next())) << "it stays ended";
}

TEST(rpc_stream, may_be_empty) {
  two_peers p;
  stream_type stream = run(p.io, p.here->open_stream(handlers::count, as_bytes("0")));
  EXPECT_TRUE(run(p.io, read_all(stream)).empty());
  EXPECT_TRUE(stream.status().ok());
}

TEST(rpc_stream, runs_ahead_of_its_reader_no_further_than_the_window) {
  rpc_options options;
  options.stream_window_bytes = 10'000;
  two_peers p(options);
  stream_type stream = run(p.io, p.here->open_stream(handlers::endless, as_bytes("76")));
  test::poll(p.io);
  EXPECT_EQ(p.there_serves.written, 100);
  for (int i = 0; i < 1000; ++i) {
    ASSERT_TRUE(run(p.io, stream.next()));
    test::poll(p.io);
    ASSERT_LE(p.there_serves.written, i + 1 + 100);
  }
  EXPECT_GT(p.there_serves.written, 1000);
}

TEST(rpc_stream, an_item_larger_than_the_window_comes_alone) {
  rpc_options options;
  options.stream_window_bytes = 100;
  two_peers p(options);
  stream_type stream = run(p.io, p.here->open_stream(handlers::endless, as_bytes("5000")));
  for (int i = 0; i < 10; ++i) {
    test::poll(p.io);
    EXPECT_LE(p.there_serves.written, i + 1);
    EXPECT_EQ(run(p.io, stream.next())->size(), 5000u);
  }
}

TEST(rpc_stream, an_item_stays_valid_while_more_arrive) {
  two_peers p;
  stream_type stream = run(p.io, p.here->open_stream(handlers::count, as_bytes("1000")));
  const auto first = run(p.io, stream.next());
  ASSERT_TRUE(first);
  test::poll(p.io);
  EXPECT_EQ(as_text(*first), "0");
}

TEST(rpc_stream, a_handlers_error_comes_after_the_items_before_it) {
  two_peers p;
  stream_type stream = run(p.io, p.here->open_stream(handlers::broken_stream, {}));
  EXPECT_EQ(run(p.io, read_all(stream)), std::vector<std::string>{"first"});
  EXPECT_EQ(stream.status().code(), errc::remote_failure);
  EXPECT_EQ(stream.status().remote_code(), 5u);
  EXPECT_EQ(stream.status().text(), "the rest is lost");
}

TEST(rpc_stream, a_reader_that_goes_stops_the_handler) {
  two_peers p;
  {
    stream_type stream = run(p.io, p.here->open_stream(handlers::endless, as_bytes("10")));
    EXPECT_TRUE(run(p.io, stream.next()));
  }
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.there_serves.cancelled == 1; }));
  EXPECT_EQ(p.here->calls_under_way(), 0u);
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "still works")).status.ok());
}

TEST(rpc_stream, ends_at_its_deadline) {
  two_peers p;
  stream_type stream = run(p.io, p.here->open_stream(handlers::endless, as_bytes("10"), 100ms));
  test::poll(p.io);
  p.env.advance(100ms);
  test::poll(p.io);
  EXPECT_GT(run(p.io, read_all(stream)).size(), 0u);
  EXPECT_EQ(stream.status().code(), errc::timed_out);
  EXPECT_EQ(p.there_serves.cancelled, 1);
}

TEST(rpc_stream, a_slow_reader_does_not_hold_up_calls) {
  rpc_options options;
  options.stream_window_bytes = 1000;
  two_peers p(options);
  stream_type stream = run(p.io, p.here->open_stream(handlers::endless, as_bytes("100")));
  test::poll(p.io);
  EXPECT_TRUE(run(p.io, call(*p.here, handlers::echo, "passes by")).status.ok());
}

}  // namespace
}  // namespace lockstep::peer_tests
