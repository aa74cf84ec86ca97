// Members on slow links and disks, with a slow apply(), and under overload.
#include "state/members.hpp"

namespace lockstep::scenarios::state_group {
namespace {

struct slow_shipping : replicated<by_shipping> {
  slow_shipping() {
    options.log = {};
    options.log.reserve_bytes = 64 << 10;
    options.log.prewrite_bytes = 0;
    options.min_followers = 1;
    world.net().options.buffer_bytes = 4 << 20;
  }
  void apply_takes(duration time) {
    on_apply = [time](const raft::entry&) { sim::compute(time); };
  }

  // The capacity is 20 commands a second.
  void expect_useful_work(node_id writer, int offered) {
    SCOPED_TRACE(std::to_string(offered) + " a second at node " + std::to_string(writer));
    const std::size_t before = acknowledged.size();
    const std::uint64_t forwarded = world.net().bytes_sent(machine(2), machine(1));
    for (int call = 0; call < 6 * offered; ++call) {
      begin_writes(writer, 1, 2s);
      world.run_for(duration(1s) / offered);
    }
    EXPECT_GE(acknowledged.size() - before, 108U);
    world.run_for(2100ms);
    EXPECT_LE(commands - acknowledged.size() - refused.size(), most_unknown) << "too many outcomes are unknown";
    EXPECT_LT(world.net().bytes_sent(machine(2), machine(1)) - forwarded,
              (acknowledged.size() - before) * (padding + 500) * 11 / 10);
    longest_call = 0s;
    EXPECT_TRUE(write_at(writer).ok());
    EXPECT_LT(longest_call, 300ms);
  }
  void expect_useful_work() {
    write_at(2);
    expect_useful_work(1, 26);
    expect_useful_work(2, 40);
    expect_useful_work(1, 200);
    expect_all_kept();
  }

  std::size_t most_unknown = 0;
};

TEST_F(slow_shipping, refuses_what_its_links_cannot_carry) {
  padding = 6000;
  most_unknown = 32;  // 2 % of the calls, as docs/load.md says of such a link
  set_links(125'000, 20ms);
  start_all();
  expect_useful_work();
}

TEST_F(slow_shipping, refuses_what_its_disk_cannot_store) {
  padding = 6000;
  options.min_followers = 0;
  start_all();
  machine(1).disk_time.bytes_per_second = 125'000;
  expect_useful_work();
}

TEST_F(slow_shipping, refuses_what_it_cannot_apply) {
  apply_takes(50ms);
  start_all();
  expect_useful_work();
}

TEST_F(slow_shipping, a_greedy_member_does_not_starve_another) {
  apply_takes(50ms);
  start_all();
  begin_writes(1, 200, duration::max());
  world.run_for(2s);
  const duration asked = world.elapsed();
  EXPECT_TRUE(write_at(2).ok());
  EXPECT_LT(world.elapsed() - asked, 1s);
  EXPECT_TRUE(comes_true([&] { return acknowledged.size() == 201; }));
}

TEST_F(slow_shipping, waits_for_a_record_while_its_bytes_flow) {
  padding = 1 << 20;
  set_links(125'000, 300ms);
  start_all();
  EXPECT_TRUE(finish(2, write(*at(2), *this, 1min)).ok());
  EXPECT_LT(longest_call, 19s);
}

TEST_F(slow_shipping, a_stopping_leader_ships_its_last_record_while_the_bytes_flow) {
  padding = 1 << 20;
  options.min_followers = 0;
  set_links(125'000, 0ms);
  start_all();
  write_at(1);
  at(1)->jobs.spawn(at(1)->member->close());
  EXPECT_TRUE(comes_true([&] { return at(2)->machine.all.size() == 1; }));
  EXPECT_EQ(events(1).find("stopping, although"), std::string::npos);
}

TEST_F(slow_shipping, a_successor_waits_for_a_stopping_leader_although_the_link_stalls) {
  padding = 1 << 20;
  options.min_followers = 0;
  set_links(125'000, 20ms);
  start_all();
  write_at(1);
  at(1)->jobs.spawn(at(1)->member->close());
  world.at(world.elapsed() + 2s, [this] { world.net().isolate(machine(1)); });
  world.at(world.elapsed() + 4s, [this] { world.net().rejoin(machine(1)); });
  (void)finish(2, at(2)->member->promote());
  EXPECT_EQ(at(2)->machine.all.size(), 1U);
}

TEST_F(slow_shipping, a_handover_waits_for_the_records_under_way) {
  options.min_followers = 2;  // so the successor could do without the leader
  start_all();
  write_at(1);
  padding = 1 << 20;
  set_links(125'000, 300ms);
  world.at(world.elapsed() + 1s, [this] { begin_writes(1, 1, 1min); });  // after the successor's first question
  EXPECT_EQ(finish(2, at(2)->member->promote()), "");
  EXPECT_EQ(acknowledged.size(), 2U);
  expect_all_kept();
}

TEST_F(slow_shipping, a_successor_waits_for_a_member_that_applies_its_backlog) {
  apply_takes(100ms);
  start_all();
  machine(3).crash();
  write_at(1, 200);
  start(3);
  ASSERT_TRUE(comes_true([&] { return at(3) && log(3).acked() == log(1).last(); }));
  set_links(125'000, 300ms);
  machine(1).crash();
  EXPECT_EQ(finish(2, at(2)->member->promote()), "");
  start(1);
  expect_all_kept();
}

TEST_F(slow_shipping, a_successor_does_not_wait_for_a_leader_whose_disk_stalls) {
  start_all();
  const duration began = world.elapsed();
  machine(1).disk_time.stalled_until = began + 1h;
  begin_writes(1, 1, 1min);
  EXPECT_EQ(finish(2, at(2)->member->promote()), "");
  EXPECT_LT(world.elapsed() - began, 7s);
}

TEST_F(slow_shipping, repairs_a_record_whose_copy_takes_long) {
  padding = 500'000;
  start_all();
  write_at(1, 2);
  expect_all_kept();
  set_links(125'000, 0ms);
  machine(2).storage.flip_bit("/data/log/00000000000000000001.seg", 100'000);
  EXPECT_TRUE(comes_true([&] { return at(2)->member->node().repairs() != 0; }));
}

TEST_F(slow_shipping, refuses_writes_while_its_followers_store_nothing) {
  start_all();
  for (const node_id id : {2U, 3U}) machine(id).disk_time.stalled_until = world.elapsed() + 10s;
  begin_writes(1, 100, 8s);
  world.run_for(9s);
  EXPECT_GT(refused.size(), 80U);
  EXPECT_FALSE(is_ready(1));
  EXPECT_TRUE(write_at(1).ok());
}

TEST_F(slow_shipping, a_follower_asks_again_after_a_refusal_that_a_pause_has_delayed) {
  options.min_followers = 2;
  start_all();
  write_at(2);
  machine(3).crash();
  world.run_for(10s);
  machine(1).pause();
  world.at(world.elapsed() + 2s, [this] { machine(1).resume(); });
  world.at(world.elapsed() + 2500ms, [this] { start(3); });
  EXPECT_TRUE(write_at(2).ok());
}

TEST_F(slow_shipping, a_follower_with_a_backlog_stays_connected_and_is_ready_once_it_is_applied) {
  apply_takes(50ms);
  start_all();
  machine(3).crash();
  write_at(1, 160);
  seats[0].events.clear();
  start(3);
  ASSERT_TRUE(comes_true([&] { return is_ready(3); }));
  EXPECT_EQ(at(3)->machine.all.size(), 160U);
  world.run_for(10s);
  EXPECT_EQ(events(1).find("has left"), std::string::npos);
}

TEST_F(slow_shipping, keeps_a_bounded_log_for_a_follower_that_was_cut_off_and_then_gives_it_up) {
  ballast = 100'000;
  padding = 10'000;
  options.log.segment_bytes = 32 << 10;
  compact_often();
  start_all();
  const auto cut_transfer_to_3 = [&] {
    machine(3).crash();
    write_at(1, 30);
    world.net().limit_bandwidth(machine(1), machine(3), 5000);
    start(3);
    world.run_for(2s);
    machine(3).crash();
    write_at(1, 40);
    EXPECT_GT(log(1).size_bytes(), 400'000U);
  };
  cut_transfer_to_3();
  write_at(1, 60);
  EXPECT_LT(log(1).size_bytes(), 250'000U);
  cut_transfer_to_3();
  world.run_for(125s);
  EXPECT_LT(log(1).size_bytes(), 250'000U);
}

TEST_F(slow_shipping, a_full_leader_stays_readable_and_makes_room_once_it_keeps_less) {
  ballast = 100'000;
  padding = 2000;
  options.log.segment_bytes = options.log.reserve_bytes = 8192;
  options.snapshots.snapshot_after_records = 50;
  start_all();
  write_at(1, 250);
  machine(1).storage.set_capacity(machine(1).storage.used());  // another program takes the reserve
  padding = 1 << 20;
  EXPECT_FALSE(write_at(1).ok());
  padding = 2000;
  EXPECT_TRUE(at(1)->member->leads());
  EXPECT_FALSE(finish(1, at(1)->member->applied(log(1).last(), 1s)));
  machine(1).crash();
  compact_often();
  options.snapshots.snapshot_after_records = 5;
  start(1);
  world.run_for(15s);
  EXPECT_TRUE(write_at(1).ok());
  expect_all_kept();
}

}  // namespace
}  // namespace lockstep::scenarios::state_group
