#include "lockstep/mux/lane.hpp"

#include "support/run.hpp"

#include <gtest/gtest.h>

namespace lockstep::mux {
namespace {

// Two lanes whose segments the test carries.
struct two_lanes {
  struct side {
    side(asio::io_context& io, node_id id)
        : here(io.get_executor(), id,
               [this](std::uint32_t, std::unique_ptr<any_channel> from) { accepted.push_back(std::move(from)); }) {
      peer_info other;
      other.node = 3 - id;
      out = std::make_shared<wire>(other, 1 << 20,
                                   std::make_shared<detail::mailbox<node_id>>(io.get_executor(), [](node_id) {}));
      here.inbox()->push({wire_event::what::connected, out, {}, {}});
    }
    void carry_to(side& other) const {
      byte_buffer segments;
      if (out->take(segments)) here.inbox()->push({wire_event::what::has_room, out, {}, {}});
      other.here.inbox()->push({wire_event::what::received, other.out, std::move(segments), {}});
    }

    lane here;
    std::shared_ptr<wire> out;
    std::vector<std::unique_ptr<any_channel>> accepted;
  };

  void exchange() {
    test::poll(io);
    a.carry_to(b);
    b.carry_to(a);
    test::poll(io);
  }
  std::unique_ptr<any_channel> open(std::uint32_t key) {
    std::unique_ptr<any_channel> opened = test::run(io, a.here.open(2, key));
    exchange();
    return opened;
  }
  std::string receive(std::size_t accepted) {
    return std::string(as_text(test::run(io, b.accepted.at(accepted)->receive()).payload));
  }

  asio::io_context io;
  side a{io, 1};
  side b{io, 2};
};

TEST(subchannel, a_stalled_receiver_holds_up_its_own_sender_only) {
  two_lanes c;
  const auto stalled = c.open(1), other = c.open(2);
  const std::string large(window_bytes / 2, 'x');
  EXPECT_TRUE(stalled->try_send(1, as_bytes(large)) && stalled->try_send(1, as_bytes(large)));
  const auto waiting = test::start(c.io, stalled->send(1, as_bytes("third")));
  EXPECT_TRUE(other->try_send(1, as_bytes("passes")));
  c.exchange();
  c.exchange();
  EXPECT_EQ(c.receive(1), "passes");
  EXPECT_FALSE(waiting.done());

  EXPECT_EQ(c.receive(0).size(), large.size());
  c.exchange();
  c.exchange();
  EXPECT_EQ(c.receive(0).size(), large.size());
  EXPECT_EQ(c.receive(0), "third");
}

TEST(subchannel, small_frames_pass_large_ones_that_wait_for_the_connection_but_not_their_own) {
  two_lanes c;
  const auto first = c.open(1), second = c.open(2), third = c.open(3), small = c.open(4);
  const std::string large(wire::large_queue_bytes / 2, 'x');
  EXPECT_TRUE(first->try_send(1, as_bytes(large)) && second->try_send(1, as_bytes(large)));
  const auto waiting = test::start(c.io, third->send(1, as_bytes(large)));
  test::poll(c.io);
  EXPECT_FALSE(waiting.done());
  EXPECT_FALSE(third->try_send(1, as_bytes("after")));
  EXPECT_TRUE(small->try_send(1, as_bytes("heartbeat")));
  c.exchange();
  EXPECT_TRUE(waiting.done() && !waiting.failed());
}

TEST(subchannel, an_abort_and_a_lost_connection_end_pending_operations) {
  two_lanes c;
  const auto aborted = c.open(1), lost = c.open(2);
  const auto first = test::start(c.io, aborted->receive()), second = test::start(c.io, lost->receive());
  c.b.accepted.at(0).reset();
  c.exchange();
  EXPECT_EQ(first.error(), asio::error::eof);
  EXPECT_FALSE(second.done());
  c.a.here.inbox()->push({wire_event::what::lost, c.a.out, {}, errc::idle_timeout});
  test::poll(c.io);
  EXPECT_EQ(second.error(), errc::idle_timeout);
  EXPECT_FALSE(lost->try_send(1, as_bytes("late")));
}

TEST(subchannel, a_frame_above_the_limit_is_refused) {
  two_lanes c;
  const auto sending = c.open(1);
  const std::string huge(1 << 20, 'x');
  EXPECT_EQ(test::error_of([&] { test::run(c.io, sending->send(1, as_bytes(huge))); }), errc::frame_too_large);
}

TEST(subchannel, a_peer_that_ignores_the_window_is_cut_off) {
  two_lanes c;
  const auto sending = c.open(1);
  const std::string large(window_bytes, 'x');
  const bytes_view payload = as_bytes(large);
  for (int i = 0; i < 2; ++i) ASSERT_TRUE(c.a.out->try_append({1, 3, operation::data, 1, 0}, {&payload, 1}));
  c.exchange();
  EXPECT_EQ(test::error_of([&] { c.receive(0); }), errc::malformed);
}

TEST(subchannel, paced_frames_take_turns_in_parts_and_keep_their_order) {
  two_lanes c;
  c.a.out->is_paced = c.b.out->is_paced = true;
  const auto first = c.open(1), second = c.open(2);
  std::string large;
  while (large.size() < 100'000) large += std::to_string(large.size());
  EXPECT_TRUE(first->try_send(1, as_bytes(large)) && first->try_send(1, as_bytes("after")));
  EXPECT_TRUE(second->try_send(1, as_bytes(large).first(5000)));
  c.exchange();
  EXPECT_EQ(c.receive(1), large.substr(0, 5000));
  for (int step = 0; step < 10; ++step) c.exchange();
  EXPECT_EQ(c.receive(0), large);
  EXPECT_EQ(c.receive(0), "after");
}

TEST(subchannel, a_peer_whose_parts_exceed_the_frame_limit_is_cut_off) {
  two_lanes c;
  const auto sending = c.open(1);
  const std::string half(1 << 19, 'x');
  const bytes_view payload = as_bytes(half);
  for (int i = 0; i < 2; ++i) ASSERT_TRUE(c.a.out->try_append({1, 3, operation::part, 1, 0}, {&payload, 1}));
  c.exchange();
  EXPECT_EQ(test::error_of([&] { c.receive(0); }), errc::malformed);
}

TEST(mux_format, a_segment_has_the_documented_bytes) {
  byte_buffer encoded;
  const bytes_view payload = as_bytes("hi");
  append_segment(encoded, {1, 2, operation::data, 3, 4}, {&payload, 1});
  EXPECT_EQ(as_text(encoded.view()), std::string_view("\1\0\0\0\2\0\0\0\2\0\0\0\2\3\4\0hi", 18));
}

TEST(mux_format, a_changed_or_short_segment_is_refused_or_stays_within_its_bytes) {
  byte_buffer encoded;
  const bytes_view payload = as_bytes("data");
  append_segment(encoded, {1, 2, operation::data, 3, 4}, {&payload, 1});
  for (std::size_t size = 0; size < encoded.size(); ++size) {
    bytes_view cut = encoded.view().first(size);
    EXPECT_FALSE(take_segment(cut));
  }
  for (std::size_t change = 0; change < header_bytes * 256; ++change) {
    std::vector<std::byte> changed(encoded.view().begin(), encoded.view().end());
    changed[change / 256] = static_cast<std::byte>(change % 256);
    bytes_view rest = changed;
    const std::optional<segment> found = take_segment(rest);
    EXPECT_EQ(rest.size() + (found ? found->encoded.size() : 0), changed.size());
    EXPECT_TRUE(!found || (found->header.op >= operation::open && found->header.op <= operation::echo));
  }
}

}  // namespace
}  // namespace lockstep::mux
