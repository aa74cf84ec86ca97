// A channel in real::env: delivery, coalescing, backpressure and cancellation.
#include "lockstep/frame/channel.hpp"

#include "channel_fixture.hpp"

namespace lockstep::channel_tests {
namespace {

// --- delivery

TEST(frame_channel, frames_of_all_sizes_arrive_in_order_and_whole) {
  two_channels c;
  auto sending = start(c.io, send_sizes_and_close(c.here, many_sizes));
  error_code end;
  EXPECT_EQ(run(c.io, receive_all(c.there, end)), numbers_below(many_sizes.size()));
  EXPECT_EQ(end, asio::error::eof);
  run(c.io, c.there.close());
  EXPECT_TRUE(test::run_until(c.io, [&] { return sending.done(); }));
  EXPECT_FALSE(sending.failed());
}

TEST(frame_channel, a_stream_that_is_only_an_asio_stream_will_do) {
  asio::io_context io(1);
  real::env env(io.get_executor());
  auto [first, second] = test::connected_streams(io, small_buffer);
  basic_channel<real::env, plain_stream> here(env, plain_stream(std::move(first)), channel_options());
  basic_channel<real::env, plain_stream> there(env, plain_stream(std::move(second)), channel_options());
  auto greeting = start(io, here.handshake());
  run(io, there.handshake());
  auto sending = start(io, send_sizes_and_close(here, many_sizes));
  error_code end;
  EXPECT_EQ(run(io, receive_all(there, end)), numbers_below(many_sizes.size()));
  EXPECT_EQ(end, asio::error::eof);
  run(io, there.close());
  EXPECT_TRUE(test::run_until(io, [&] { return sending.done(); }));
  EXPECT_FALSE(sending.failed());
}

TEST(frame_channel, kind_id_and_user_flags_arrive_as_sent) {
  two_channels c;
  run(c.io, c.here.send(200, ~std::uint64_t{0}, as_bytes("x"), 0x30 | frame_flag::self_checked));
  const frame_view frame = run(c.io, c.there.receive());
  EXPECT_EQ(frame.kind, 200);
  EXPECT_EQ(frame.id, ~std::uint64_t{0});
  EXPECT_EQ(frame.flags, 0x30 | frame_flag::self_checked);
  EXPECT_EQ(as_text(frame.payload), "x");
}

TEST(frame_channel, a_payload_in_parts_arrives_in_one_piece) {
  two_channels c;
  const std::string large = payload_of(0, 100'000);
  for (const std::string& middle : {std::string(), std::string("middle"), large}) {
    const std::array<bytes_view, 4> parts = {as_bytes("begin "), as_bytes(middle), bytes_view(), as_bytes(" end")};
    run(c.io, c.here.send(1, 1, parts));
    EXPECT_EQ(as_text(run(c.io, c.there.receive()).payload), "begin " + middle + " end");
  }
}

TEST(frame_channel, a_batch_is_what_one_read_brought) {
  one_channel<> c;
  c.peer.send(encoded(1, 1, "a") + encoded(1, 2, "b") + encoded(1, 3, "c").substr(0, 10));
  EXPECT_EQ(run(c.io, c.here->receive_batch()).size(), 2u);
  c.peer.send(encoded(1, 3, "c").substr(10) + encoded(1, 4, "d"));
  const auto batch = run(c.io, c.here->receive_batch());
  ASSERT_EQ(batch.size(), 2u);
  EXPECT_EQ(as_text(batch[0].payload), "c");
  EXPECT_EQ(as_text(batch[1].payload), "d");
}

TEST(frame_channel, a_batch_is_bounded_and_what_follows_comes_in_the_next) {
  one_channel<> c;
  std::string bytes;
  for (std::uint64_t i = 0; i < 600; ++i) bytes += encoded(1, i, "");
  c.peer.send(bytes);
  EXPECT_EQ(run(c.io, c.here->receive_batch()).size(), 512u);
  EXPECT_EQ(run(c.io, c.here->receive_batch()).size(), 88u);
}

TEST(frame_channel, the_ways_to_receive_can_be_mixed) {
  one_channel<> c;
  c.peer.send(encoded(1, 1, "") + encoded(1, 2, "") + encoded(1, 3, "") + encoded(1, 4, ""));
  EXPECT_EQ(run(c.io, c.here->receive()).id, 1u);
  frame_view frame;
  ASSERT_TRUE(c.here->try_receive(frame));
  EXPECT_EQ(frame.id, 2u);
  EXPECT_EQ(run(c.io, c.here->receive_batch()).size(), 2u);
  EXPECT_FALSE(c.here->try_receive(frame));
}

/// Collects frame ids up to the id `last`.
struct id_taker {
  std::uint64_t last;
  std::vector<std::uint64_t> ids{};
  bool operator()(const frame_view& frame) {
    ids.push_back(frame.id);
    return frame.id != last;
  }
};

TEST(frame_channel, delivers_frames_until_the_callback_returns_false) {
  one_channel<> c;
  id_taker use{5};
  c.peer.send(encoded(1, 1, "") + encoded(1, 2, ""));
  auto delivering = start(c.io, c.here->deliver(use));
  test::poll(c.io);
  c.peer.send(encoded(1, 3, "").substr(0, 5));
  test::poll(c.io);
  c.peer.send(encoded(1, 3, "").substr(5) + encoded(1, 4, "") + encoded(1, 5, "") + encoded(1, 6, ""));
  ASSERT_TRUE(test::run_until(c.io, [&] { return delivering.done(); }));
  EXPECT_FALSE(delivering.failed());
  EXPECT_EQ(use.ids, (std::vector<std::uint64_t>{1, 2, 3, 4, 5}));
  EXPECT_EQ(run(c.io, c.here->receive()).id, 6u) << "the rest is there for others";
}

TEST(frame_channel, delivery_ends_with_the_channel) {
  one_channel<> c;
  id_taker use{99};
  std::string bad = encoded(1, 2, "b");
  bad.back() = '!';
  c.peer.send(encoded(1, 1, "a") + bad);
  EXPECT_EQ(test::error_of([&] { run(c.io, c.here->deliver(use)); }), errc::bad_checksum);
  EXPECT_EQ(use.ids, std::vector<std::uint64_t>{1});

  one_channel<> closed;
  closed.peer.close();
  EXPECT_EQ(test::error_of([&] { run(closed.io, closed.here->deliver(use)); }), asio::error::eof);

  one_channel<> aborted;
  auto delivering = start(aborted.io, aborted.here->deliver(use));
  test::poll(aborted.io);
  aborted.here.reset();
  ASSERT_TRUE(test::run_until(aborted.io, [&] { return delivering.done(); }));
  EXPECT_EQ(delivering.error(), errc::closed);
}

TEST(frame_channel, a_cancelled_delivery_loses_nothing) {
  one_channel<> c;
  id_taker use{99};
  auto delivering = start(c.io, c.here->deliver(use));
  test::poll(c.io);
  delivering.cancel();
  c.peer.send(encoded(1, 1, ""));
  test::poll(c.io);
  EXPECT_EQ(delivering.error(), asio::error::operation_aborted);
  EXPECT_EQ(run(c.io, c.here->receive()).id, use.ids.empty() ? 1u : 0u);
}

TEST(frame_channel, a_delivery_may_destroy_its_channel) {
  one_channel<> c;
  const auto use = [&c](const frame_view&) {
    c.here.reset();
    return true;
  };
  c.peer.send(encoded(1, 1, "") + encoded(1, 2, ""));
  auto delivering = start(c.io, c.here->deliver(use));
  ASSERT_TRUE(test::run_until(c.io, [&] { return delivering.done(); }));
  EXPECT_EQ(delivering.error(), errc::closed);
}

TEST(frame_channel, keepalives_are_not_delivered) {
  one_channel<> c;
  c.peer.send(encoded(frame_kind::keepalive, 0, "") + encoded(1, 1, "") + encoded(frame_kind::keepalive, 0, ""));
  EXPECT_EQ(run(c.io, c.here->receive_batch()).size(), 1u);
}

// --- coalescing

template <class Channel>
awaitable<void> echo_batch(Channel& over) {
  for (const frame_view& frame : co_await over.receive_batch()) co_await over.send(frame.kind, frame.id, frame.payload);
  (void)co_await over.receive_batch();
}

TEST(frame_channel, what_a_receiver_sends_in_its_turn_leaves_in_one_write) {
  asio::io_context io(1);
  real::env env(io.get_executor());
  observed_writes notes;
  auto [stream, peer] = test::stream_and_raw_peer(io);
  basic_channel<real::env, observed_stream> here(env, observed_stream(std::move(stream), notes), channel_options());
  const std::string bytes = encoded(1, 1, "a") + encoded(1, 2, "b") + encoded(1, 3, "c");
  peer.send(bytes);
  auto echoing = start(io, echo_batch(here));
  ASSERT_TRUE(test::run_until(io, [&] { return !notes.writes.empty(); }));
  EXPECT_EQ(peer.receive(), bytes);
  test::poll(io);
  EXPECT_EQ(notes.writes.size(), 1u);
  here.abort();
  test::poll(io);
}

TEST(frame_channel, what_is_sent_during_a_delivery_leaves_in_one_write) {
  asio::io_context io(1);
  real::env env(io.get_executor());
  observed_writes notes;
  auto [stream, peer] = test::stream_and_raw_peer(io);
  basic_channel<real::env, observed_stream> here(env, observed_stream(std::move(stream), notes), channel_options());
  const auto echo = [&here](const frame_view& frame) { return here.try_send(frame.kind, frame.id, frame.payload); };
  const std::string bytes = encoded(1, 1, "a") + encoded(1, 2, "b") + encoded(1, 3, "c");
  auto delivering = start(io, here.deliver(echo));
  test::poll(io);
  for (int i = 0; i < 2; ++i) {
    notes.writes.clear();
    peer.send(bytes);
    ASSERT_TRUE(test::run_until(io, [&] { return !notes.writes.empty(); }));
    test::poll(io);
    EXPECT_EQ(peer.receive(), bytes);
    EXPECT_EQ(notes.writes.size(), 1u);
  }
  here.abort();
  test::poll(io);
}

template <class Channel>
awaitable<void> send_one(Channel& to, std::uint64_t id) {
  co_await to.send(1, id, as_bytes("payload"));
}

TEST(frame_channel, what_many_coroutines_send_in_one_turn_is_collected) {
  asio::io_context io(1);
  real::env env(io.get_executor());
  observed_writes notes;
  auto [stream, peer] = test::stream_and_raw_peer(io);
  basic_channel<real::env, observed_stream> here(env, observed_stream(std::move(stream), notes), channel_options());
  const auto burst = [&, &from = peer] {
    notes.writes.clear();
    for (std::uint64_t i = 0; i < 100; ++i) start(io, send_one(here, i));
    test::poll(io);
    EXPECT_EQ(from.receive().size(), 100 * (frame_header_bytes + 7));
  };
  burst();
  EXPECT_EQ(notes.writes.size(), 2u) << "the first frame did not wait";
  burst();
  EXPECT_EQ(notes.writes.size(), 1u) << "bursts are expected now";
}

TEST(frame_channel, a_lone_frame_leaves_inside_the_call) {
  asio::io_context io(1);
  real::env env(io.get_executor());
  observed_writes notes;
  auto [stream, peer] = test::stream_and_raw_peer(io);
  basic_channel<real::env, observed_stream> here(env, observed_stream(std::move(stream), notes), channel_options());
  EXPECT_TRUE(here.try_send(1, 1, as_bytes("x")));
  EXPECT_EQ(notes.writes.size(), 1u);
}

template <class Channel>
awaitable<void> send_two_small_and(Channel& to, std::string large) {
  co_await to.send(1, 1, as_bytes("written at once"));
  co_await to.send(1, 2, as_bytes("waits for company"));
  co_await to.send(1, 3, as_bytes(large));
}

TEST(frame_channel, a_large_payload_is_sent_from_its_senders_memory_together_with_what_waits) {
  asio::io_context io(1);
  real::env env(io.get_executor());
  observed_writes notes;
  auto [stream, peer] = test::stream_and_raw_peer(io);
  basic_channel<real::env, observed_stream> here(env, observed_stream(std::move(stream), notes), channel_options());
  std::string large = payload_of(0, 50'000);
  const bytes_view memory = as_bytes(large);
  run(io, send_two_small_and(here, std::move(large)));
  ASSERT_EQ(notes.writes.size(), 2u);
  ASSERT_EQ(notes.writes[1].pieces.size(), 3u) << "copied frames, header, payload";
  EXPECT_EQ(notes.writes[1].pieces[2], memory.data());
}

TEST(frame_channel, copied_frames_do_not_wait_beyond_the_limit_of_coalescing) {
  channel_options options;
  options.coalesce_bytes = 1000;
  asio::io_context io(1);
  real::env env(io.get_executor());
  observed_writes notes;
  auto [stream, peer] = test::stream_and_raw_peer(io);
  basic_channel<real::env, observed_stream> here(env, observed_stream(std::move(stream), notes), options);
  for (std::uint64_t i = 0; i < 100; ++i) EXPECT_TRUE(here.try_send(1, i, as_bytes(payload_of(i, 76))));
  EXPECT_EQ(notes.writes.size(), 10u) << "one alone, then ten frames each";
}

// --- backpressure

TEST(frame_channel, a_full_queue_is_bounded_and_refuses_frames) {
  channel_options options;
  options.send_queue_bytes = 10'000;
  one_channel<> c(options, small_buffer);
  std::uint64_t accepted = 0;
  while (c.here->try_send(1, accepted, as_bytes(payload_of(accepted, 100)))) {
    ++accepted;
    ASSERT_LE(c.here->queued_bytes(), options.send_queue_bytes);
    test::poll(c.io);
  }
  EXPECT_GT(c.here->queued_bytes() + 124, options.send_queue_bytes);
  EXPECT_EQ(receive_raw(c.io, c.peer, accepted * 124).size(), accepted * 124);
  EXPECT_TRUE(c.here->try_send(1, accepted, as_bytes("room again")));
}

TEST(frame_channel, a_frame_larger_than_the_whole_queue_is_taken_when_the_queue_is_empty) {
  channel_options options;
  options.send_queue_bytes = 100;
  two_channels c(options);
  EXPECT_TRUE(c.here.try_send(1, 0, as_bytes(payload_of(0, 5000))));
  EXPECT_EQ(run(c.io, c.there.receive()).payload.size(), 5000u);
}

TEST(frame_channel, a_sender_waits_for_room_and_everything_arrives_in_order) {
  channel_options options;
  options.send_queue_bytes = 10'000;
  two_channels c(options, small_buffer);
  auto sending = start(c.io, send_numbered(c.here, 5000, 100));
  test::poll(c.io);
  EXPECT_FALSE(sending.done());
  EXPECT_LE(c.here.queued_bytes(), options.send_queue_bytes);
  error_code end;
  auto receiving = start(c.io, receive_all(c.there, end));
  EXPECT_TRUE(test::run_until(c.io, [&] { return sending.done(); }));
  run(c.io, c.here.flush());
  EXPECT_EQ(c.here.queued_bytes(), 0u);
  c.here.abort();
  EXPECT_TRUE(test::run_until(c.io, [&] { return receiving.done(); }));
  EXPECT_EQ(receiving.result(), numbers_below(5000));
}

TEST(frame_channel, waiting_senders_keep_the_order_of_their_calls) {
  channel_options options;
  options.send_queue_bytes = 3000;
  two_channels c(options, small_buffer);
  std::vector<test::started<void>> senders;
  for (std::uint64_t i = 0; i < 300; ++i)
    senders.push_back(start(c.io, send_with_size(c.here, i, i % 7 == 0 ? 20'000 : 100)));
  test::poll(c.io);
  EXPECT_LE(c.here.queued_bytes(), options.send_queue_bytes + 4096) << "4096: being handed over from a sender's memory";
  EXPECT_FALSE(c.here.try_send(1, 999, as_bytes("must not overtake")));
  error_code end;
  auto receiving = start(c.io, receive_all(c.there, end));
  run(c.io, c.here.flush());
  for (auto& each : senders) EXPECT_TRUE(each.done());
  c.here.abort();
  EXPECT_TRUE(test::run_until(c.io, [&] { return receiving.done(); }));
  EXPECT_EQ(receiving.result(), numbers_below(300));
}

awaitable<void> send_and_then(channel& to, std::uint64_t id, std::function<void()> act) {
  const std::string payload = payload_of(id, 100);
  co_await to.send(1, id, as_bytes(payload));
  act();
}

TEST(frame_channel, a_sender_that_waited_may_cancel_others_and_destroy_the_channel) {
  channel_options options;
  options.send_queue_bytes = 1000;
  one_channel<> c(options, small_buffer);
  while (c.here->try_send(1, 0, as_bytes(payload_of(0, 100)))) test::poll(c.io);
  test::started<void> second;
  std::vector<int> order;
  auto first = start(c.io, send_and_then(*c.here, 1, [&] {
                       order.push_back(1);
                       second.cancel();
                       c.here.reset();
                     }));
  second = start(c.io, send_and_then(*c.here, 2, [&] { order.push_back(2); }));
  test::poll(c.io);
  EXPECT_TRUE(order.empty());
  (void)receive_raw(c.io, c.peer, 1 << 20);
  ASSERT_TRUE(first.done());
  ASSERT_TRUE(second.done());
  EXPECT_EQ(order, (std::vector<int>{1, 2})) << "its frame had been taken before it was cancelled";
  EXPECT_FALSE(second.failed());
}

TEST(frame_channel, flush_waits_until_everything_was_handed_over) {
  one_channel<> c(channel_options(), small_buffer);
  run(c.io, c.here->flush());
  EXPECT_TRUE(c.here->try_send(1, 1, as_bytes(payload_of(1, 100'000))));
  auto flushing = start(c.io, c.here->flush());
  test::poll(c.io);
  EXPECT_FALSE(flushing.done());
  EXPECT_TRUE(test::run_until(c.io, [&] {
    (void)c.peer.receive();
    return flushing.done();
  }));
  EXPECT_EQ(c.here->queued_bytes(), 0u);
}

// --- cancellation

TEST(frame_channel, a_cancelled_receive_loses_nothing) {
  one_channel<> c;
  auto waiting = start(c.io, c.here->receive());
  test::poll(c.io);
  waiting.cancel();
  test::poll(c.io);
  ASSERT_TRUE(waiting.done());
  EXPECT_EQ(waiting.error(), asio::error::operation_aborted);
  c.peer.send(encoded(1, 1, "a").substr(0, 10));
  test::poll(c.io);
  c.peer.send(encoded(1, 1, "a").substr(10) + encoded(1, 2, "b"));
  EXPECT_EQ(run(c.io, c.here->receive()).id, 1u);
  EXPECT_EQ(run(c.io, c.here->receive()).id, 2u);
}

TEST(frame_channel, a_cancelled_send_that_has_not_begun_leaves_no_trace) {
  two_channels c(channel_options(), small_buffer);
  auto first = start(c.io, send_with_size(c.here, 0, 500'000));
  auto second = start(c.io, send_with_size(c.here, 7, 500'000));
  auto third = start(c.io, send_with_size(c.here, 1, 500'000));
  test::poll(c.io);
  second.cancel();
  test::poll(c.io);
  EXPECT_EQ(second.error(), asio::error::operation_aborted);
  error_code end;
  auto receiving = start(c.io, receive_all(c.there, end));
  run(c.io, c.here.flush());
  EXPECT_TRUE(first.done() && third.done());
  c.here.abort();
  EXPECT_TRUE(test::run_until(c.io, [&] { return receiving.done(); }));
  EXPECT_EQ(receiving.result(), numbers_below(2));
}

TEST(frame_channel, a_cancelled_send_that_has_begun_is_completed_from_a_copy) {
  two_channels c(channel_options(), small_buffer);
  auto first = start(c.io, send_with_size(c.here, 0, 500'000));
  auto second = start(c.io, send_with_size(c.here, 1, 10));
  test::poll(c.io);
  first.cancel();
  test::poll(c.io);
  EXPECT_EQ(first.error(), asio::error::operation_aborted);
  error_code end;
  auto receiving = start(c.io, receive_all(c.there, end));
  run(c.io, c.here.flush());
  c.here.abort();
  EXPECT_TRUE(test::run_until(c.io, [&] { return receiving.done(); }));
  EXPECT_EQ(receiving.result(), numbers_below(2));
}

TEST(frame_channel, a_cancelled_flush_only_stops_waiting) {
  one_channel<> c(channel_options(), small_buffer);
  EXPECT_TRUE(c.here->try_send(1, 1, as_bytes(payload_of(1, 100'000))));
  auto flushing = start(c.io, c.here->flush());
  test::poll(c.io);
  flushing.cancel();
  test::poll(c.io);
  EXPECT_EQ(flushing.error(), asio::error::operation_aborted);
  const std::string sent = encoded(1, 1, payload_of(1, 100'000));
  EXPECT_TRUE(receive_raw(c.io, c.peer, sent.size()) == sent);
}

}  // namespace
}  // namespace lockstep::channel_tests
