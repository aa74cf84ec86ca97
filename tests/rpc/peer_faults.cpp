// An rpc peer with a misbehaving other side, full queues, or a real::env whose context shuts down.
#include "lockstep/rpc/peer.hpp"

#include "leftovers.hpp"
#include "peer_fixture.hpp"

namespace lockstep::peer_tests {
namespace {

// --- peers that misbehave, and queues that are full

/// A peer against frames of the test's choice.
struct against_frames {
  explicit against_frames(const channel_options& channels = roomy_channel(), int buffer_bytes = 0)
      : against_frames(channels, test::connected_sockets(buffer_bytes)) {}
  against_frames(const channel_options& channels, std::pair<int, int> sockets)
      : here(basic_channel<manual>(env, test::adopt(io, sockets.first), channels), serves.service),
        there(env, test::adopt(io, sockets.second), channels),
        running(start(io, here.run())) {}
  ~against_frames() {
    here.abort();
    there.abort();
    EXPECT_TRUE(test::run_until(io, [this] { return running.done(); }));
  }

  void send(rpc_kind kind, std::uint64_t id, const std::string& payload) {
    ASSERT_TRUE(there.try_send(static_cast<std::uint8_t>(kind), id, as_bytes(payload)));
    test::poll(io);
  }

  void request(std::uint64_t id, std::uint32_t method, std::uint32_t credit = 0, const std::string& arguments = "") {
    rpc_request_message message;
    message.method = method;
    message.credit = credit;
    send(rpc_kind::request, id, std::string(as_text(message.encode_prefix())) + arguments);
  }

  asio::io_context io{1};
  manual env{io.get_executor()};
  handlers serves{io};
  peer_type here;
  basic_channel<manual> there;
  test::started<void> running;
};

constexpr std::uint64_t id_of(std::uint64_t generation, std::uint64_t slot) { return generation * rpc_slots + slot; }

TEST(rpc_peer, invalid_messages_end_the_connection) {
  const std::vector<std::pair<rpc_kind, std::string>> nonsense = {
      {rpc_kind::request, "short"},
      {rpc_kind::reply, "to a call that was never made"},
      {rpc_kind::failure, std::string(8, '\0')},
      {rpc_kind::item, "of no stream"},
      {rpc_kind::end, ""},
      {rpc_kind::cancel, "with a payload"},
      {rpc_kind::credit, "?"},
      {static_cast<rpc_kind>(99), ""},
  };
  for (const auto& [kind, payload] : nonsense) {
    against_frames p;
    p.send(kind, id_of(1, 0), payload);
    ASSERT_TRUE(test::run_until(p.io, [&p = p] { return p.running.done(); })) << static_cast<int>(kind);
    EXPECT_EQ(p.running.error(), errc::malformed) << static_cast<int>(kind);
  }
}

TEST(rpc_peer, items_beyond_the_credit_end_the_connection) {
  against_frames p;
  stream_type stream = run(p.io, p.here.open_stream(1, {}));
  const frame_view request = run(p.io, p.there.receive());
  const std::uint64_t id = request.id;
  p.send(rpc_kind::item, id, std::string(rpc_options().stream_window_bytes, 'x'));
  EXPECT_FALSE(p.running.done());
  p.send(rpc_kind::item, id, "one too many");
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.running.done(); }));
  EXPECT_EQ(p.running.error(), errc::malformed);
}

TEST(rpc_stream, a_cancelled_next_loses_no_item) {
  against_frames p;
  stream_type stream = run(p.io, p.here.open_stream(1, {}));
  const std::uint64_t id = run(p.io, p.there.receive()).id;
  auto reading = start(p.io, stream.next());
  test::poll(p.io);
  reading.cancel();
  p.send(rpc_kind::item, id, "0");
  EXPECT_EQ(reading.error(), asio::error::operation_aborted);
  p.send(rpc_kind::item, id, "1");
  p.send(rpc_kind::end, id, "");
  EXPECT_EQ(run(p.io, read_all(stream)), numbers_below(2));
  EXPECT_TRUE(stream.status().ok());
}

TEST(rpc_peer, a_request_id_that_is_served_already_ends_the_connection) {
  against_frames p;
  p.request(id_of(3, 0), handlers::hold);
  p.request(id_of(3, 0), handlers::hold);
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.running.done(); }));
  EXPECT_EQ(p.running.error(), errc::malformed);
}

TEST(rpc_peer, a_later_request_in_the_slot_of_another_stops_that) {
  against_frames p;
  p.request(id_of(3, 0), handlers::hold);
  p.request(id_of(4, 0), handlers::echo, 0, "later");
  ASSERT_TRUE(test::run_until(p.io, [&] { return p.serves.cancelled == 1; }));
  const frame_view reply = run(p.io, p.there.receive());
  EXPECT_EQ(reply.id, id_of(4, 0));
  EXPECT_EQ(as_text(reply.payload), "later");
}

TEST(rpc_peer, refusals_that_find_the_queue_full_are_sent_when_there_is_room) {
  channel_options channels = roomy_channel();
  channels.send_queue_bytes = 1000;
  against_frames p(channels, small_buffer);
  constexpr std::size_t requests = 5000;
  for (std::size_t i = 0; i < requests; ++i) {
    rpc_request_message message;
    message.method = 999;
    const auto prefix = message.encode_prefix();
    while (!p.there.try_send(static_cast<std::uint8_t>(rpc_kind::request), id_of(1, i), prefix)) test::poll(p.io);
  }
  test::poll(p.io);
  for (std::size_t i = 0; i < requests; ++i) {
    const frame_view refusal = run(p.io, p.there.receive());
    ASSERT_EQ(refusal.kind, static_cast<std::uint8_t>(rpc_kind::failure));
    ASSERT_EQ(refusal.id, id_of(1, i));
    ASSERT_EQ(rpc_failure_message::decode(refusal.payload)->cause, rpc_cause::unknown_method);
  }
}

TEST(rpc_peer, a_cancel_for_a_request_that_is_over_is_ignored) {
  against_frames p;
  p.request(id_of(1, 0), handlers::echo, 0, "x");
  p.send(rpc_kind::cancel, id_of(1, 0), "");
  p.send(rpc_kind::credit, id_of(1, 0), std::string("\x01\x00\x00\x00", 4));
  EXPECT_EQ(run(p.io, p.there.receive()).kind, static_cast<std::uint8_t>(rpc_kind::reply));
  EXPECT_FALSE(p.running.done());
}

// --- the end of the context

awaitable<void> own_and_run(real::env& env, real::stream stream, const rpc_service& service) {
  rpc_peer owned(channel(env, std::move(stream), channel_options()), service);
  co_await owned.run();
}

awaitable<void> own_and_call(real::env& env, real::stream stream, const rpc_service& service) {
  rpc_peer owned(channel(env, std::move(stream), channel_options()), service);
  auto running = start(env.get_executor(), owned.run());
  byte_buffer result;
  (void)co_await owned.call(handlers::hold, {}, result, std::chrono::hours(1));
}

TEST(rpc_peer, the_end_of_the_context_leaves_nothing) {
  test::leftovers left;
  auto io = std::make_unique<asio::io_context>(1);
  auto served = std::make_unique<handlers>(*io);
  auto env = std::make_unique<real::env>(io->get_executor());
  auto [ours, theirs] = test::connected_streams(*io);
  asio::co_spawn(*io, left.watch(own_and_run(*env, std::move(ours), served->service)), asio::detached);
  asio::co_spawn(*io, left.watch(own_and_call(*env, std::move(theirs), served->service)), asio::detached);
  ASSERT_TRUE(test::run_until(*io, [&] { return served->begun == 1; }));
  served.reset();  // destroys the handlers' wait list before their service
  EXPECT_EQ(left.count(), 2);
  io.reset();
  EXPECT_EQ(left.count(), 0);
}

}  // namespace
}  // namespace lockstep::peer_tests
