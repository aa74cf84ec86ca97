// A leader with followers: the members that count and min_followers stand in the log.
#include "lockstep/shipping/rule.hpp"

#include "state/members.hpp"

namespace lockstep::scenarios::state_group {
namespace {

using shipping::seat;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

// --- the arithmetic

const seat first{"a", "a:1", 1}, second{"b", "b:1", 2}, third{"c", "c:1", 3};
const seat second_emptied{"b", "b:1", 20}, second_elsewhere{"b", "d:1", 21};

index_t stored(const shipping::roster& by, const std::vector<shipping::stored_copy>& copies) {
  return by.stored_by(copies);
}

TEST(shipping_roster, counts_the_leader_and_min_followers_of_the_seats) {
  const std::vector<shipping::stored_copy> copies{{&first, 9}, {&second, 7}, {&third, 5}};
  EXPECT_EQ(stored({1, {first, second, third}}, copies), 7U);
  EXPECT_EQ(stored({2, {first, second, third}}, copies), 5U);
  EXPECT_EQ(stored({1, {first, third}}, copies), 5U);
  EXPECT_EQ(stored({1, {first, second}}, {{&first, 9}, {&third, 9}}), 0U);
}

TEST(shipping_roster, lets_a_new_directory_stand_in_only_if_no_other_seat_can) {
  EXPECT_EQ(stored({1, {first, second, third}}, {{&first, 9}, {&second_emptied, 9}, {&third, 5}}), 5U);
  EXPECT_EQ(stored({1, {first, second}}, {{&first, 9}, {&second_emptied, 7}}), 7U);
  EXPECT_EQ(stored({1, {first, second}}, {{&first, 9}, {&second_elsewhere, 9}}), 0U);
}

TEST(shipping_rule, a_change_needs_the_old_roster_until_it_is_confirmed) {
  const shipping::group_rule old{{2, {first, second, third}}};
  shipping::group_rule next = old.followed_by({1, old.now.seats}, true);
  const std::vector<shipping::stored_copy> copies{{&first, 9}, {&second, 9}};
  EXPECT_EQ(next.stored_by(copies, false), 0U);
  EXPECT_EQ(next.stored_by(copies, true), 9U);
  EXPECT_EQ(next.followed_by(next.now, false).before.size(), 1U);
  next.overrule({first, second});
  EXPECT_EQ(next.stored_by(copies, false), 9U);
  EXPECT_THAT(next.overruled, ElementsAre("c"));
}

TEST(shipping_rule, a_claim_without_one_has_the_bytes_of_earlier_releases) {
  struct released_claim {
    std::uint64_t database, epoch;
    std::string leader, address;
  };
  shipping::claim now{7, 2, "a", "a:1"};
  const byte_buffer before = value_bytes(std::vector{released_claim{7, 2, "a", "a:1"}});
  EXPECT_EQ(as_text(value_bytes(std::vector{now}).view()), as_text(before.view()));
  EXPECT_FALSE(read_value<std::vector<shipping::claim>>(before.view()).value().at(0).rule);
  now.rule.emplace({{1, {first}}});
  EXPECT_EQ(read_value<shipping::claim>(value_bytes(now).view()).value().rule->now, now.rule->now);
}

// --- members

struct shipping_rules : shipping_member {
  shipping_rules() { options.min_followers = 1; }

  void start_pair() {
    options.members.erase(3);
    start(1);
    start(2);
    ASSERT_TRUE(comes_true([this] { return is_ready(1) && is_ready(2); }));
  }
  std::size_t applied_at(node_id id) { return at(id)->machine.all.size(); }
  std::vector<std::string> members_at(node_id id) {
    std::vector<std::string> names;
    for (const shipping::seat& each : at(id)->member->node().members()) names.push_back(each.name);
    std::sort(names.begin(), names.end());
    return names;
  }
};

TEST_F(shipping_rules, a_harmless_failover_reports_nothing) {
  start_all();
  write_at(1, 3);
  machine(1).crash();
  EXPECT_EQ(promote(2), "");
  EXPECT_THAT(events(2), Not(HasSubstr("loss")));
  EXPECT_EQ(applied_at(2), 3U);
}

TEST_F(shipping_rules, a_forced_promotion_gives_the_same_answer_when_it_is_forced_again) {
  start_all();
  write_at(1, 3);
  for (const node_id id : {1U, 2U}) machine(id).crash();
  const std::string first_answer = promote(3, true);
  EXPECT_THAT(first_answer, HasSubstr("may be missing"));
  EXPECT_EQ(promote(3, true), first_answer);
  EXPECT_EQ(promote(3), first_answer);
}

TEST_F(shipping_rules, a_successor_that_has_missed_the_writes_under_a_lower_number_does_not_deny_their_loss) {
  start_pair();
  machine(2).crash();
  options.min_followers = 0;
  options.lowers_min_followers = true;
  restart(1);
  write_at(1, 20);
  EXPECT_THAT(events(1), HasSubstr("do not promote these members before they have followed again: node 2"));

  options.min_followers = 1;
  restart(1);
  set_links(2000, 0ms);
  start(2);
  ASSERT_TRUE(comes_true([&] { return at(2) && applied_at(2) != 0; }));
  ASSERT_LT(applied_at(2), 20U);
  machine(1).crash();
  EXPECT_NE(promote(2), "");
}

TEST_F(shipping_rules, a_rolling_restart_raises_the_number_when_it_reaches_the_leader) {
  options.min_followers = 0;
  start_all();
  options.min_followers = 1;
  for (const node_id id : {2U, 3U}) restart(id);
  EXPECT_TRUE(write_at(2).ok());
  EXPECT_THAT(members_at(1), testing::IsEmpty());
  machine(1).crash();
  EXPECT_THAT(promote(2), HasSubstr("did not answer")) << "that leader has acknowledged alone";
  start(1);
  ASSERT_TRUE(comes_true([&] { return agrees() && members_at(1).size() == 3; }));
  machine(2).crash();
  EXPECT_EQ(promote(3), "");
}

TEST_F(shipping_rules, a_member_with_a_shorter_list_counts_by_the_log) {
  const auto all = options.members;
  start_pair();
  options.members = all;
  restart(1);
  start(3);
  ASSERT_TRUE(comes_to_agree());
  machine(2).crash();
  write_at(1, 5);
  machine(1).crash();
  machine(3).crash();
  options.members.erase(3);
  restart(2);
  EXPECT_THAT(promote(2), HasSubstr("it needs 2 members"));
  options.members = all;
  start(3);
  world.run_for(1s);
  EXPECT_EQ(promote(2), "");
  EXPECT_TRUE(world.run_until([&] { return at(2)->member->not_ready().empty(); }, 1min));
  EXPECT_EQ(applied_at(2), 5U);
}

TEST_F(shipping_rules, a_follower_on_an_older_copy_does_not_count_until_it_has_caught_up) {
  start_all();
  sim::disk older = machine(2).storage.process_crash();
  world.net().isolate(machine(3));
  write_at(1, 30);
  machine(2).crash();
  machine(2).storage = std::move(older);
  world.net().limit_bandwidth(machine(1), machine(2), 2000);
  start(2);
  ASSERT_TRUE(
      comes_true([&] { return events(2).find("lacks records that it has acknowledged") != std::string::npos; }));
  machine(1).crash();
  world.net().rejoin(machine(3));
  EXPECT_THAT(promote(3), HasSubstr("it needs 2 members that have their data, and reaches 1"));
  world.net().limit_bandwidth(machine(1), machine(2), 0);
  start(1);
  expect_all_kept();
}

TEST_F(shipping_rules, a_leader_on_an_older_copy_still_waits_when_the_member_that_has_shown_it_fails) {
  start_pair();
  write_at(1);
  sim::disk older = machine(1).storage.process_crash();
  write_at(1, 30);
  const epoch_t epoch = log(1).last().epoch;
  machine(1).crash();
  machine(1).storage = std::move(older);
  world.net().limit_bandwidth(machine(2), machine(1), 2000);
  start(1);
  ASSERT_TRUE(
      comes_true([&] { return events(1).find("lacks records that it has acknowledged") != std::string::npos; }));
  machine(2).crash();
  world.run_for(30s);
  EXPECT_EQ(log(1).last().epoch, epoch);
  world.net().limit_bandwidth(machine(2), machine(1), 0);
  start(2);
  ASSERT_TRUE(comes_true([this] { return is_ready(1) && is_ready(2); }));
  EXPECT_EQ(applied_at(1), 31U);
}

TEST_F(shipping_rules, a_leader_on_a_copy_from_before_its_promotion_does_not_count) {
  start_all();
  sim::disk older = machine(2).storage.process_crash();
  ASSERT_EQ(promote(2), "");
  ASSERT_TRUE(comes_to_agree());
  world.net().isolate(machine(3));
  write_at(2, 30);
  machine(2).crash();
  machine(2).storage = std::move(older);
  start(2);
  ASSERT_TRUE(
      comes_true([&] { return events(2).find("lacks records that it has acknowledged") != std::string::npos; }));
  machine(1).crash();
  world.net().rejoin(machine(3));
  EXPECT_THAT(promote(3), HasSubstr("it needs 2 members that have their data, and reaches 1"));
  start(1);
  world.run_for(1s);
  EXPECT_EQ(promote(3), "");
  expect_all_kept();
}

TEST_F(shipping_rules, an_emptied_member_that_has_only_its_own_old_epoch_remembers_its_last_leader) {
  options.min_followers = 0;
  start_all();
  write_at(1, 100);
  ASSERT_EQ(promote(2), "");
  ASSERT_TRUE(comes_to_agree());
  machine(1).crash();
  machine(1).storage = sim::disk();
  set_links(2000, 0ms);
  start(1);
  ASSERT_TRUE(comes_true([&] { return at(1) && applied_at(1) != 0; }));
  for (const node_id id : {2U, 3U}) machine(id).crash();
  world.run_for(30s);
  ASSERT_EQ(log(1).last().epoch, 1U);
  EXPECT_THAT(promote(1), HasSubstr("it is node 2"));
  EXPECT_EQ(log(1).last().epoch, 3U);
}

TEST_F(shipping_rules, a_leader_that_knows_of_a_conflict_ends_it_only_by_force_and_says_where_it_begins) {
  start_all();
  write_at(1, 5);
  ASSERT_TRUE(comes_to_agree());
  const index_t shared = log(1).last().index;
  sim::disk older = machine(2).storage.process_crash();
  machine(3).crash();
  write_at(1, 5);
  for (const node_id id : {1U, 2U}) machine(id).crash();
  machine(2).storage = std::move(older);
  for (const node_id id : {2U, 3U}) restart(id);
  ASSERT_EQ(promote(3), "") << "no member can tell that its directory is an older copy";
  write_at(3, 10);
  start(1);
  ASSERT_TRUE(comes_true([&] { return events(3).find("two histories") != std::string::npos; }));
  EXPECT_THAT(promote(3), HasSubstr("was not promoted"));
  EXPECT_THAT(promote(3, true), HasSubstr("node 1 has other writes after record " + std::to_string(shared)));
}

TEST_F(shipping_rules, log_time_reaches_an_emptied_successor_from_a_log_that_ends_with_an_unconfirmed_claim) {
  options.min_followers = 2;
  std::uint64_t newest = 0;
  on_apply = [&newest](const raft::entry& next) { newest = next.time_ns; };
  start_all();
  write_at(1);
  const std::uint64_t before = newest;
  machine(3).pause();
  ASSERT_TRUE(write_at(1).outcome_unknown);
  machine(3).resume();
  machine(3).crash();
  const epoch_t epoch = log(2).last().epoch;
  restart(1);
  ASSERT_TRUE(comes_true([&] { return log(2).last().epoch > epoch; }));
  machine(1).crash();
  world.run_for(1min);
  machine(1).storage = sim::disk();
  for (const node_id id : {1U, 3U}) restart(id);
  promote(1);
  ASSERT_TRUE(comes_to_agree());
  ASSERT_TRUE(write_at(1).ok());
  EXPECT_GT(duration(newest - before), 1min);
}

TEST_F(shipping_rules, a_member_that_has_forgotten_its_promise_acknowledges_nothing_for_the_old_leader) {
  start_all();
  world.net().isolate(machine(1));
  ASSERT_EQ(promote(2), "");
  machine(3).crash();
  machine(3).storage = sim::disk();
  world.net().rejoin(machine(1));
  world.net().isolate(machine(2));
  start(3);
  ASSERT_TRUE(comes_to_say(3, "does not count yet"));
  EXPECT_FALSE(write_at(1).ok());
}

TEST_F(shipping_rules, no_member_applies_a_record_that_too_few_have_also_after_a_restart) {
  options.min_followers = 2;
  start_all();
  write_at(1, 2);
  machine(3).pause();
  ASSERT_TRUE(write_at(1).outcome_unknown);
  ASSERT_EQ(log(2).last(), log(1).last());
  for (const node_id id : {2U, 1U}) {
    restart(id);
    world.run_for(10s);
    EXPECT_EQ(applied_at(id), 2U);
  }
  machine(3).resume();
  expect_all_kept();
  EXPECT_EQ(applied_at(2), 3U);
}

TEST_F(shipping_rules, a_follower_gets_a_record_before_the_leader_has_synced_it) {
  start_all();
  write_at(1);
  const epoch_t epoch = log(1).last().epoch;
  machine(1).disk_time.stalled_until = world.elapsed() + 1h;
  begin_writes(1, 1, 1s);
  ASSERT_TRUE(comes_true([&] { return log(2).acked().index > log(1).acked().index; }));
  world.run_for(2s);
  EXPECT_EQ(acknowledged.size(), 1U);
  EXPECT_EQ(applied_at(2), 1U);

  for (const node_id id : {2U, 3U}) machine(id).crash();
  machine(1).lose_power(sim::power_cut::seeded(1));
  machine(1).disk_time.stalled_until = {};
  start(1);
  world.run_for(1s);
  EXPECT_GT(log(1).last().epoch, epoch) << "that record's position must not be used again";
  start(2);
  start(3);
  EXPECT_TRUE(write_at(1).ok());
  expect_all_kept();
}

}  // namespace
}  // namespace lockstep::scenarios::state_group
