// The simulated network: data transfer under partitions, resets, crashes and limits.
#include "lockstep/sim/network.hpp"

#include "lockstep/sim/compute.hpp"
#include "network_fixture.hpp"

namespace lockstep::sim::network_tests {
namespace {

TEST_F(network_test, bytes_arrive_in_order_and_once) {
  in.net().options.partial = 0.7;
  in.net().options.buffer_bytes = 100;
  connect();
  std::string sent;
  random_stream random(5);
  while (sent.size() < 20'000) {
    std::string next;
    for (std::uint64_t i = random.below(300); i != 0; --i) next += static_cast<char>(random());
    error_code ec;
    const std::size_t taken = client.write(next, ec);
    sent += next.substr(0, taken);
    in.run_for(std::chrono::microseconds(random.below(3000)));
  }
  in.run_for(1s);
  EXPECT_EQ(server.got, sent);
}

TEST_F(network_test, a_blocked_path_holds_bytes_up_until_it_heals) {
  connect();
  in.net().block(a, b);
  ASSERT_FALSE(client.write("held"));
  in.run_for(8s);
  EXPECT_EQ(server.got, "");
  in.net().unblock(a, b);
  in.run_for(2s);
  EXPECT_EQ(server.got, "held");
  EXPECT_FALSE(client.ended);
}

TEST_F(network_test, an_isolated_machine_neither_sends_nor_receives_until_it_rejoins) {
  const node& c = in.add_node("c");
  connect();
  in.net().isolate(a);
  EXPECT_TRUE(in.net().blocked(c, a));
  EXPECT_FALSE(in.net().blocked(b, c));
  EXPECT_FALSE(in.net().blocked(a, a));
  ASSERT_FALSE(client.write("out"));
  ASSERT_FALSE(server.write("in"));
  in.run_for(2s);
  EXPECT_EQ(server.got + client.got, "");
  in.net().rejoin(a);
  in.run_for(2s);
  EXPECT_EQ(server.got, "out");
  EXPECT_EQ(client.got, "in");
}

TEST_F(network_test, rejoin_undoes_only_its_own_isolation) {
  in.net().isolate(a);
  in.net().isolate(b);
  const node& later = in.add_node("later");
  in.net().rejoin(a);
  in.net().rejoin(a);
  EXPECT_TRUE(in.net().blocked(a, b));
  EXPECT_FALSE(in.net().blocked(a, later));
  in.net().rejoin(b);
  EXPECT_FALSE(in.net().blocked(a, b));
}

TEST_F(network_test, bytes_in_flight_when_a_path_is_blocked_arrive_when_it_heals) {
  connect();
  ASSERT_FALSE(client.write("held"));
  in.net().block(a, b);
  in.run_for(1s);
  EXPECT_EQ(server.got, "");
  in.net().unblock(a, b);
  in.run_for(2s);
  EXPECT_EQ(server.got, "held");
}

TEST_F(network_test, a_sender_that_is_held_up_times_out_and_its_peer_is_reset_when_it_sends) {
  connect();
  in.net().block(a, b);
  in.net().block(b, a);
  const duration begin = in.elapsed();
  ASSERT_FALSE(client.write("lost"));
  ASSERT_TRUE(within(20s, client.ended, asio::error::timed_out));
  EXPECT_EQ(client.ended_at - begin, 10s);
  EXPECT_TRUE(client.write("more"));
  in.net().unblock(a, b);
  in.net().unblock(b, a);
  in.run_for(30s);
  EXPECT_FALSE(server.ended);  // half-open
  ASSERT_FALSE(server.write("hello?"));
  EXPECT_TRUE(within(1s, server.ended, asio::error::connection_reset));
}

TEST_F(network_test, a_new_partition_does_not_give_a_sender_more_time) {
  connect();
  const duration begin = in.elapsed();
  b.pause();
  in.net().block(a, b);
  ASSERT_FALSE(client.write("lost"));
  for (int i = 0; i < 8; ++i) {
    in.run_for(1s);
    in.net().unblock(a, b);  // the machine is still paused
    in.net().block(a, b);
  }
  ASSERT_TRUE(within(20s, client.ended, asio::error::timed_out));
  EXPECT_LE(client.ended_at - begin, 11s);
}

TEST_F(network_test, a_sender_whose_acks_are_dropped_times_out) {
  connect();
  in.net().block(b, a);
  ASSERT_FALSE(client.write("heard"));
  in.run_for(1s);
  EXPECT_EQ(server.got, "heard");
  EXPECT_TRUE(within(10s, client.ended, asio::error::timed_out));
}

TEST_F(network_test, a_healed_path_delivers_the_acks) {
  connect();
  in.net().block(b, a);
  ASSERT_FALSE(client.write("heard"));
  in.run_for(5s);
  in.net().unblock(b, a);
  in.run_for(30s);
  EXPECT_FALSE(client.ended);
}

TEST_F(network_test, dropped_acks_keep_the_send_buffer_full) {
  in.net().options.buffer_bytes = 1000;
  connect();
  in.net().block(b, a);
  error_code ec;
  ASSERT_EQ(client.write(std::string(5000, 'x'), ec), 1000u);
  in.run_for(1s);
  EXPECT_EQ(server.got.size(), 1000u);
  EXPECT_EQ(client.write("y", ec), 0u);
  EXPECT_EQ(ec, asio::error::would_block);
  in.net().unblock(b, a);
  EXPECT_FALSE(client.write("y"));
}

TEST_F(network_test, a_one_way_partition_lets_the_other_way_through) {
  connect();
  in.net().block(a, b);
  ASSERT_FALSE(server.write("down"));
  ASSERT_FALSE(client.write("up"));
  in.run_for(1s);
  EXPECT_EQ(client.got, "down");
  EXPECT_EQ(server.got, "");
}

TEST_F(network_test, a_reset_loses_what_is_in_flight) {
  connect();
  ASSERT_FALSE(client.write("lost"));
  EXPECT_EQ(in.net().reset(a, b), 1u);
  EXPECT_TRUE(within(1s, client.ended, asio::error::connection_reset));
  EXPECT_TRUE(within(1s, server.ended, asio::error::connection_reset));
  EXPECT_EQ(server.got, "");
  EXPECT_EQ(client.write("more"), asio::error::connection_reset);
}

TEST_F(network_test, a_machine_without_power_is_silent_and_resets_after_its_restart) {
  connect();
  b.lose_power(power_cut::seeded(1));
  in.run_for(60s);
  EXPECT_FALSE(client.ended);
  restart_server();
  in.run_for(1s);
  EXPECT_FALSE(client.ended);
  ASSERT_FALSE(client.write("hello?"));
  EXPECT_TRUE(within(1s, client.ended, asio::error::connection_reset));
  EXPECT_EQ(server.got, "");
}

TEST_F(network_test, bytes_in_flight_to_a_machine_without_power_are_sent_again_until_it_resets) {
  connect();
  ASSERT_FALSE(client.write("lost"));
  b.lose_power(power_cut::seeded(1));
  in.run_for(5s);
  EXPECT_FALSE(client.ended);
  restart_server();
  EXPECT_TRUE(within(3s, client.ended, asio::error::connection_reset));
}

TEST_F(network_test, bytes_in_flight_to_a_machine_that_stays_down_time_out) {
  connect();
  ASSERT_FALSE(client.write("lost"));
  b.lose_power(power_cut::seeded(1));
  EXPECT_TRUE(within(12s, client.ended, asio::error::timed_out));
}

TEST_F(network_test, a_power_loss_drops_unsent_bytes) {
  connect();
  in.net().block(a, b);
  ASSERT_FALSE(client.write("held"));
  a.crash();
  a.lose_power(power_cut::seeded(1));
  in.net().unblock(a, b);
  in.run_for(5s);
  EXPECT_EQ(server.got, "");
  EXPECT_FALSE(server.ended);
}

TEST_F(network_test, what_a_crashed_process_had_sent_arrives_and_then_the_end) {
  connect();
  in.net().block(a, b);
  ASSERT_FALSE(client.write("last words"));
  a.crash();
  in.net().unblock(a, b);
  EXPECT_TRUE(within(3s, server.ended, asio::error::eof));
  EXPECT_EQ(server.got, "last words");
}

TEST_F(network_test, a_process_that_crashes_before_it_has_read_all_resets) {
  connect();
  server.reads = false;
  in.run_for(10ms);
  ASSERT_FALSE(client.write("first"));
  in.run_for(100ms);  // the read that was under way
  ASSERT_FALSE(client.write("unread"));
  in.run_for(100ms);
  b.crash();
  EXPECT_TRUE(within(1s, client.ended, asio::error::connection_reset));
}

TEST_F(network_test, bytes_in_flight_to_a_crashed_process_are_answered_by_a_reset) {
  connect();
  ASSERT_FALSE(client.write("lost"));
  b.crash();
  ASSERT_TRUE(within(1s, client.ended, asio::error::eof));  // it ended its side first
  in.run_for(1s);
  EXPECT_EQ(client.write("more"), asio::error::broken_pipe);
}

TEST_F(network_test, an_ended_side_still_reads) {
  connect();
  error_code ec;
  client.stream->shutdown_send(ec);
  ASSERT_TRUE(within(1s, server.ended, asio::error::eof));
  ASSERT_FALSE(server.write("still here"));
  in.run_for(1s);
  EXPECT_EQ(client.got, "still here");
  EXPECT_EQ(client.write("more"), asio::error::broken_pipe);
}

TEST_F(network_test, writing_to_a_closed_end_is_answered_by_a_reset) {
  connect();
  server.stream->close();
  ASSERT_TRUE(within(1s, client.ended, asio::error::eof));
  EXPECT_FALSE(client.write("into the void"));
  in.run_for(1s);
  EXPECT_EQ(client.write("more"), asio::error::broken_pipe);
}

// The response takes a second. The server closes with unread bytes, which sends a reset when the path is fast again.
TEST_F(network_test, a_reset_arrives_after_earlier_bytes) {
  in.net().options.lost_by_resets = 0;
  connect();
  server.reads = false;
  ASSERT_FALSE(client.write("first"));
  in.run_for(100ms);  // the read that was under way
  ASSERT_FALSE(client.write("unread"));
  in.run_for(100ms);
  in.net().delay(b, a, 1s);
  ASSERT_FALSE(server.write("an answer"));
  in.run_for(500ms);
  in.net().delay(b, a, 0s);
  server.stream->close();
  ASSERT_TRUE(within(5s, client.ended, asio::error::connection_reset));
  EXPECT_EQ(client.got, "an answer");
}

TEST_F(network_test, bytes_sent_before_a_reset_may_be_lost) {
  in.net().options.lost_by_resets = 1;
  connect();
  server.reads = false;
  ASSERT_FALSE(client.write("first"));
  in.run_for(100ms);  // the read that was under way
  ASSERT_FALSE(client.write("unread"));
  ASSERT_FALSE(server.write("delivered"));
  in.run_for(100ms);
  ASSERT_FALSE(server.write("in flight"));
  server.stream->close();
  ASSERT_TRUE(within(1s, client.ended, asio::error::connection_reset));
  EXPECT_EQ(client.got, "delivered");
}

TEST_F(network_test, a_reset_is_lost_on_a_blocked_path) {
  connect();
  server.reads = false;
  ASSERT_FALSE(client.write("first"));
  in.run_for(100ms);  // the read that was under way
  ASSERT_FALSE(client.write("unread"));
  in.run_for(100ms);
  server.stream->close();
  in.net().block(b, a);
  in.run_for(1s);
  in.net().unblock(b, a);
  in.run_for(5s);
  EXPECT_FALSE(client.ended);  // half-open
  ASSERT_FALSE(client.write("hello?"));
  EXPECT_TRUE(within(1s, client.ended, asio::error::connection_reset));
}

TEST_F(network_test, bytes_whose_reset_was_lost_are_sent_again) {
  connect();
  in.net().block(b, a);
  server.stream->close();
  ASSERT_FALSE(client.write("lost"));
  in.run_for(1s);
  in.net().unblock(b, a);
  in.run_for(3s);
  EXPECT_TRUE(client.write("more"));
}

TEST_F(network_test, a_corrupting_path_alters_bytes_and_neither_their_number_nor_their_order) {
  connect();
  in.net().corrupt(a, b, 0.5);
  std::string sent;
  for (int i = 0; i < 200; ++i) {
    const std::string next(100, static_cast<char>('a' + i % 26));
    ASSERT_FALSE(client.write(next));
    sent += next;
    in.run_for(5ms);
  }
  ASSERT_EQ(server.got.size(), sent.size());
  std::size_t altered = 0;
  for (std::size_t i = 0; i < sent.size(); ++i) altered += server.got[i] != sent[i] ? 1 : 0;
  EXPECT_EQ(altered, in.net().bytes_corrupted());
  EXPECT_GT(altered, 50u);
  EXPECT_LT(altered, 150u);
  server.got.clear();
  in.net().corrupt(a, b, 0);
  ASSERT_FALSE(client.write("whole again"));
  in.run_for(1s);
  EXPECT_EQ(server.got, "whole again");
  EXPECT_FALSE(server.ended);
}

TEST_F(network_test, a_slow_reader_stops_its_writer) {
  in.net().options.buffer_bytes = 1000;
  connect();
  server.reads = false;
  error_code ec;
  std::size_t taken = 0;
  for (int i = 0; i < 100; ++i) {
    taken += client.write(std::string(100, 'x'), ec);
    in.run_for(10ms);
  }
  EXPECT_EQ(ec, asio::error::would_block);
  EXPECT_LE(taken, 2000u);  // the read that was under way, and what the buffer takes
  EXPECT_EQ(taken - server.got.size(), 1000u);
  server.reads = true;
  in.run_for(1s);
  EXPECT_EQ(server.got.size(), taken);
  EXPECT_FALSE(client.write("more"));
}

TEST_F(network_test, reads_and_writes_may_take_parts) {
  connect();
  in.net().options.partial = 1;
  error_code ec;
  bool partial = false;
  for (int i = 0; i < 20; ++i) partial |= client.write(std::string(100, 'x'), ec) != 100;
  EXPECT_TRUE(partial);
}

TEST_F(network_test, a_paused_machine_goes_on_in_order) {
  connect();
  b.pause();
  for (const char* const each : {"one ", "two ", "three"}) {
    ASSERT_FALSE(client.write(each));
    in.run_for(100ms);
  }
  EXPECT_EQ(server.got, "");
  b.resume();
  in.run_for(1ms);
  EXPECT_EQ(server.got, "one two three");
}

TEST_F(network_test, a_narrow_path_carries_its_rate_and_more_when_it_widens) {
  in.net().options.buffer_bytes = 100'000;
  connect();
  in.net().limit_bandwidth(a, b, 10'000);
  ASSERT_FALSE(client.write(std::string(30'000, 'x')));
  ASSERT_FALSE(client.write(std::string(30'000, 'x')));
  in.run_for(3s);
  EXPECT_GT(server.got.size(), 25'000u);
  EXPECT_LE(server.got.size(), 30'000u);
  in.net().limit_bandwidth(a, b, 0);
  in.run_for(1s);
  EXPECT_EQ(server.got.size(), 60'000u);
}

TEST_F(network_test, bytes_that_follow_a_computation_do_not_leave_with_earlier_ones) {
  connect();
  in.net().limit_bandwidth(a, b, 100'000);
  asio::post(client.stream->get_executor(), [this] {
    EXPECT_FALSE(client.write(std::string(10'000, 'x')));
    compute(1s);
    EXPECT_FALSE(client.write("late"));
  });
  in.run_for(990ms);
  EXPECT_EQ(server.got.size(), 10'000u);
  in.run_for(20ms);
  EXPECT_EQ(server.got.size(), 10'004u);
}

}  // namespace
}  // namespace lockstep::sim::network_tests
