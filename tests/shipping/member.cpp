// A leader with followers: handovers, promotions, and the writes that a deposed leader truncates.
#include "state/members.hpp"

namespace lockstep::scenarios::state_group {
namespace {

using testing::HasSubstr;

TEST_F(shipping_member, a_leader_that_answers_hands_over_without_a_loss_and_then_follows) {
  load = 5ms;
  start_all();
  world.run_for(1s);
  EXPECT_EQ(promote(3), "");
  world.run_for(3s);
  is_writing = false;
  world.run_for(1s);
  expect_all_kept();
  EXPECT_FALSE(at(1)->member->leads());
  EXPECT_EQ(acknowledged.size(), at(1)->machine.all.size());
}

TEST_F(shipping_member, a_deposed_leader_saves_the_writes_that_only_it_has_and_readers_learn_of_their_loss) {
  start_all();
  write_at(1, 3);
  ASSERT_TRUE(comes_to_agree());
  world.net().isolate(machine(1));
  const position lost = write_at(1).at;
  const std::string answer = promote(2);
  EXPECT_THAT(answer, HasSubstr("did not answer"));
  write_at(2, 2);
  EXPECT_EQ(promote(2), answer);
  machine(2).crash();
  start(2);
  ASSERT_TRUE(comes_true([&] { return is_ready(2); }));
  EXPECT_EQ(promote(2), answer) << "also after a restart";
  world.net().rejoin(machine(1));
  ASSERT_TRUE(comes_to_agree());
  EXPECT_EQ(at(1)->machine.all, (std::vector<std::uint64_t>{1, 2, 3, 5, 6}));
  EXPECT_THAT(events(1), HasSubstr("they are saved in /data/log/diverged-"));
  EXPECT_EQ(finish(1, at(1)->member->applied(lost, 1s)), errc::diverged);
}

TEST_F(shipping_member, a_lost_write_stays_lost_when_the_log_is_compacted) {
  compact_often();
  start_all();
  const position kept = write_at(1).at;
  ASSERT_TRUE(comes_to_agree());
  world.net().isolate(machine(1));
  const position lost = write_at(1).at;
  (void)promote(2);
  write_at(2, 300);
  ASSERT_TRUE(comes_true([&] { return log(2).base().index > lost.index; }));
  EXPECT_EQ(finish(2, at(2)->member->applied(lost, 1s)), errc::diverged);
  EXPECT_EQ(finish(2, at(2)->member->applied(kept, 1s)), error_code());
}

TEST_F(shipping_member, a_deposed_leader_whose_snapshot_has_lost_writes_sets_it_aside) {
  compact_often();
  start_all();
  world.net().isolate(machine(1));
  write_at(1, 200);
  (void)promote(2);
  world.net().rejoin(machine(1));
  write_at(2);
  ASSERT_TRUE(comes_to_agree()) << events(1) << machine(1).failure_text();
  EXPECT_EQ(at(1)->machine.all.size(), 1U);
  ASSERT_THAT(events(1), HasSubstr("the whole state in /data/set-aside-1-201"));

  machine(1).lose_power(sim::power_cut::seeded(1));
  world.net().isolate(machine(1));
  options.directory = "/data/set-aside-1-201";
  start(1);
  ASSERT_TRUE(comes_true([&] { return at(1) != nullptr; })) << machine(1).failure_text();
  EXPECT_EQ(at(1)->machine.all.size(), 200U);
}

TEST_F(shipping_member, a_deposed_leader_that_is_writing_such_a_snapshot_sets_it_aside_too) {
  start_compacted();
  world.net().isolate(machine(1));
  (void)promote(2);
  write_until_slow_snapshot(1);
  world.net().rejoin(machine(1));
  ASSERT_TRUE(comes_to_agree());
  EXPECT_THAT(events(1), HasSubstr("the whole state in /data/set-aside-"));
}

TEST_F(shipping_member, a_promotion_counts_with_a_leader_of_which_the_node_has_no_record_yet) {
  start_all();
  write_at(1, 3);
  ASSERT_TRUE(comes_to_agree());
  machine(3).crash();
  world.net().isolate(machine(1));
  (void)promote(2);
  const position unshipped = write_at(2).at;
  world.net().rejoin(machine(1));
  while (at(1)->member->leads()) world.run_for(100us);
  machine(2).crash();
  start(3);
  ASSERT_LT(log(1).last().epoch, unshipped.epoch);
  EXPECT_THAT(promote(1), HasSubstr("it is node 2"));
  EXPECT_GT(write_at(1).at.epoch, unshipped.epoch);
}

TEST_F(shipping_member, a_leader_that_returns_after_a_promotion_takes_no_write) {
  start_all();
  machine(1).crash();
  (void)promote(2);
  load = 1ms;
  start(1);
  world.run_for(5s);
  is_writing = false;
  world.run_for(1s);
  expect_all_kept();
  EXPECT_FALSE(acknowledged.empty());
}

TEST_F(shipping_member, a_first_leader_with_an_empty_disk_begins_no_second_history) {
  start_all();
  write_at(1, 3);
  ASSERT_TRUE(comes_to_agree());
  machine(1).crash();
  machine(1).storage = sim::disk();
  start(1);
  world.run_for(10s);
  EXPECT_EQ(write_at(1).error, errc::not_leader);
  (void)promote(3);
  expect_all_kept();
}

TEST_F(shipping_member, a_follower_keeps_its_data_if_its_leader_has_another_history) {
  start(1);
  start(2);
  ASSERT_TRUE(comes_true([&] { return is_ready(2); }));
  write_at(2, 3);
  world.run_for(1s);
  for (const node_id id : {1U, 2U}) machine(id).crash();
  machine(1).storage = sim::disk();
  start(1);
  start(3);
  ASSERT_TRUE(comes_true([&] { return is_ready(3); }));
  start(2);
  world.run_for(5s);
  EXPECT_THAT(events(1), HasSubstr("node 2 has another database, so this node stops"));
  EXPECT_EQ(write_at(1).error, errc::not_leader);

  (void)promote(1);  // the operator keeps the second database
  world.run_for(5s);
  EXPECT_TRUE(write_at(3).ok());
  EXPECT_THAT(events(2), HasSubstr("has another database"));
  EXPECT_FALSE(is_ready(2));
  EXPECT_EQ(at(2)->machine.all.size(), 3U);
}

TEST_F(shipping_member, two_leaders_of_one_epoch_that_both_took_writes_keep_them_until_one_is_forced) {
  start_all();
  machine(1).crash();
  world.net().isolate(machine(3));
  for (const node_id id : {2U, 3U}) (void)promote(id);
  write_at(2, 2);
  write_at(3, 3);
  world.net().rejoin(machine(3));
  ASSERT_TRUE(comes_to_say(2, "two histories") && comes_to_say(3, "two histories"));
  world.run_for(10s);
  EXPECT_FALSE(at(2)->member->leads() || at(3)->member->leads());
  EXPECT_EQ(at(3)->machine.all, (std::vector<std::uint64_t>{3, 4, 5}));
  EXPECT_THAT(promote(2), HasSubstr("was not promoted"));
  EXPECT_THAT(promote(2, true), HasSubstr("was forced"));
  start(1);
  ASSERT_TRUE(comes_to_agree());
  EXPECT_EQ(at(3)->machine.all, (std::vector<std::uint64_t>{1, 2}));
  EXPECT_THAT(events(3), HasSubstr("they are saved in"));
}

TEST_F(shipping_member, a_successor_that_returns_with_writes_does_not_displace_a_leader_that_has_gone_on) {
  start_all();
  world.net().isolate(machine(3));
  (void)promote(3);
  write_at(3);
  machine(3).crash();
  world.net().rejoin(machine(3));
  write_at(1, 3);
  start(3);
  ASSERT_TRUE(comes_to_say(3, "two histories"));
  EXPECT_TRUE(write_at(2).ok());
  EXPECT_THAT(promote(1, true), HasSubstr("was forced"));
  ASSERT_TRUE(comes_to_agree());
  EXPECT_EQ(at(3)->machine.all, (std::vector<std::uint64_t>{2, 3, 4, 5}));
}

TEST_F(shipping_member, a_leader_that_has_written_on_an_older_copy_stops_and_its_followers_keep_their_writes) {
  start_all();
  sim::disk older = machine(1).storage.process_crash();
  write_at(1, 3);
  ASSERT_TRUE(comes_to_agree());
  machine(1).crash();
  machine(1).storage = std::move(older);
  world.net().isolate(machine(1));
  start(1);
  ASSERT_TRUE(comes_true([&] { return is_ready(1); }));
  write_at(1, 5);
  world.net().rejoin(machine(1));
  ASSERT_TRUE(comes_to_say(1, "two histories"));
  EXPECT_THAT(promote(2, true), HasSubstr("was forced"));
  ASSERT_TRUE(comes_to_agree());
  EXPECT_EQ(at(1)->machine.all, (std::vector<std::uint64_t>{1, 2, 3}));
}

TEST_F(shipping_member, a_leader_on_an_older_copy_waits_for_distant_followers) {
  start_all();
  sim::disk older = machine(1).storage.process_crash();
  write_at(1, 3);
  ASSERT_TRUE(comes_to_agree());
  machine(1).crash();
  machine(1).storage = std::move(older);
  for (const node_id id : {2U, 3U}) world.net().delay(machine(1), machine(id), 400ms);
  start(1);
  ASSERT_TRUE(comes_true([&] { return is_ready(1); }));
  EXPECT_TRUE(write_at(1).ok());
  expect_all_kept();
}

TEST_F(shipping_member, a_leader_that_pauses_for_seconds_still_hands_over) {
  start_all();
  machine(1).pause();
  world.at(world.elapsed() + 3s, [this] { machine(1).resume(); });
  EXPECT_EQ(promote(2), "");
}

TEST_F(shipping_member, a_leader_whose_role_is_damaged_waits_for_a_promotion) {
  start_all();
  write_at(1, 3);
  world.run_for(2s);
  machine(1).crash();
  machine(1).storage.flip_bit("/data/role", 8);
  start(1);
  ASSERT_TRUE(comes_to_say(1, "promote a node"));
  EXPECT_EQ(promote(1), "");
  expect_all_kept();
}

TEST_F(shipping_member, min_followers_is_lowered_only_on_request) {
  options.min_followers = 1;
  start_all();
  world.run_for(2s);
  for (node_id id = 1; id <= 3; ++id) machine(id).crash();
  options.min_followers = 0;
  start(1);
  ASSERT_TRUE(comes_true([&] { return !machine(1).running(); }));
  EXPECT_THAT(machine(1).failure_text(), HasSubstr("has min_followers = 1, not 0"));
  options.lowers_min_followers = true;
  start_all();
  world.net().isolate(machine(1));
  EXPECT_TRUE(write_at(1).ok());
}

TEST_F(shipping_member, a_write_waits_for_min_followers) {
  options.min_followers = 2;
  start_all();
  EXPECT_TRUE(write_at(1).ok());
  world.net().isolate(machine(3));
  EXPECT_TRUE(write_at(1).outcome_unknown);
  EXPECT_EQ(at(1)->machine.all.size(), 1U) << "readers must not see it";
  world.run_for(10s);
  EXPECT_THAT(write_at(1).message(), HasSubstr("a write needs 2 followers"));
  EXPECT_FALSE(is_ready(1));
}

}  // namespace
}  // namespace lockstep::scenarios::state_group
