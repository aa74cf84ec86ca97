// What a state machine gets under a leader with followers and under the sequencer alike.
#include "state/members.hpp"

namespace lockstep::scenarios::state_group {
namespace {

using testing::HasSubstr;

using ways = testing::Types<by_shipping, by_sequencer>;
TYPED_TEST_SUITE(replicated, ways);

TYPED_TEST(replicated, applies_the_commands_of_all_members_and_keeps_them_through_a_power_loss) {
  this->compact_often();
  this->start_all();
  for (node_id id = 1; id <= 3; ++id) EXPECT_TRUE(this->write_at(id, 40).ok());
  for (node_id id = 1; id <= 3; ++id) this->machine(id).lose_power(sim::power_cut::seeded(id));
  this->start_all();
  EXPECT_TRUE(this->write_at(2).ok());
  this->expect_all_kept();
  EXPECT_EQ(this->at(1)->machine.all.size(), 121U);
}

TYPED_TEST(replicated, keeps_its_log_small_and_sends_a_distant_member_a_snapshot) {
  this->compact_often();
  this->start_all();
  this->machine(2).crash();
  this->write_at(1, 500);
  EXPECT_LT(this->log(1).size_bytes(), 30'000U);
  this->start(2);
  this->expect_all_kept();
  EXPECT_GT(this->log(2).base().index, 400U);
}

TYPED_TEST(replicated, rebuilds_its_state_from_a_whole_log_whatever_is_wrong_with_the_snapshot) {
  this->options.snapshots.snapshot_after_records = 10;
  this->start_all();
  this->write_at(1, 15);
  for (const std::uint64_t offset : {0U, 17U, 50U, 1000U}) {
    ASSERT_TRUE(this->comes_true([&] { return this->machine(1).storage.exists(this->snapshot); }));
    this->world.run_for(2s);
    for (node_id id = 1; id <= 3; ++id) this->machine(id).crash();
    this->seats[0].events.clear();
    if (offset != 1000) this->machine(1).storage.flip_bit(this->snapshot, offset);
    if (offset == 1000) this->machine(1).storage.replace(this->snapshot, bytes_view());
    this->start(1);
    ASSERT_TRUE(this->comes_true([&] { return this->at(1) != nullptr; })) << this->machine(1).failure_text();
    EXPECT_THAT(this->events(1), HasSubstr("is damaged and was not used")) << offset;
    this->start(2);
    this->start(3);
    this->expect_all_kept();
  }
}

TYPED_TEST(replicated, is_refilled_if_its_damaged_snapshot_covers_compacted_records) {
  this->compact_often();
  this->start_all();
  this->write_at(1, 200);
  this->expect_all_kept();
  this->machine(2).crash();
  this->machine(2).storage.flip_bit(this->snapshot, 50);
  this->start(2);
  this->expect_all_kept();
  EXPECT_THAT(this->events(2), HasSubstr("the damaged files are moved to"));
}

TYPED_TEST(replicated, replaces_a_snapshot_that_is_damaged_while_it_runs) {
  this->compact_often();
  this->start_all();
  this->write_at(1, 200);
  this->world.run_for(2s);
  const auto whole = this->machine(1).storage.bytes(this->snapshot);
  this->machine(1).storage.flip_bit(this->snapshot, 50);
  ASSERT_TRUE(
      this->comes_true([&] { return this->events(1).find("repaired by a new snapshot") != std::string::npos; }));
  this->world.run_for(2s);
  for (node_id id = 1; id <= 3; ++id) this->machine(id).crash();
  this->start_all();
  this->expect_all_kept();
  EXPECT_THAT(this->events(1), testing::Not(HasSubstr("damaged files")));
}

TYPED_TEST(replicated, goes_on_without_a_snapshot_that_does_not_fit_and_takes_it_later) {
  this->compact_often();
  this->start_all();
  sim::fault no_room;
  no_room.kinds = {sim::op_kind::pwrite};
  no_room.path_contains = "snapshot.tmp";
  no_room.error = sim::disk_error(ENOSPC);
  no_room.how_often = sim::times::from_then_on;
  this->machine(1).storage.inject(no_room);
  this->write_at(1, 200);
  EXPECT_THAT(this->events(1), HasSubstr("no snapshot was taken, so the log grows"));
  EXPECT_EQ(this->log(1).base().index, 0U);
  EXPECT_FALSE(this->machine(1).storage.exists(this->snapshot + ".tmp"));
  this->machine(1).storage.clear_faults();
  EXPECT_TRUE(this->comes_true([&] { return this->log(1).base().index != 0; }));
}

TYPED_TEST(replicated, stops_the_member_whose_state_differs_from_the_majority) {
  this->options.checks.stops_without_majority = false;  // or the first two members that compare may stop
  this->seats[1].error = 1;
  this->start_all();
  this->write_at(1, 3);
  ASSERT_TRUE(this->comes_true([&] { return !this->machine(2).running(); }));
  EXPECT_THAT(this->machine(2).failure_text(), HasSubstr("divergence: the state after record"));
  EXPECT_TRUE(this->machine(1).running() && this->machine(3).running());
}

TYPED_TEST(replicated, stops_at_a_command_that_its_machine_cannot_apply) {
  this->start_all();
  std::optional<raft::group_answer> done;
  this->at(1)->jobs.spawn(this->keep(this->at(1)->member->apply(bytes_view(), 1s), done));
  ASSERT_TRUE(this->comes_true([&] { return !this->machine(1).running() || !this->machine(3).running(); }));
  EXPECT_THAT(this->machine(1).failure_text() + this->machine(3).failure_text(), HasSubstr("cannot apply record"));
}

TYPED_TEST(replicated, is_not_ready_alone_and_stops_without_an_error_when_it_is_cancelled) {
  this->start(2);
  this->world.run_for(5s);
  EXPECT_THAT(this->at(2)->member->not_ready(), HasSubstr("no leader"));
  EXPECT_EQ(this->write_at(2).effect(), raft::call_effect::not_applied);
  this->start(1);
  this->start(3);
  this->expect_all_kept();
  for (node_id id = 1; id <= 3; ++id) {
    this->at(id)->jobs.cancel();
    EXPECT_TRUE(this->comes_true([&] { return !this->machine(id).running(); }));
    EXPECT_EQ(this->machine(id).failure(), nullptr) << this->machine(id).failure_text();
  }
}

using ordered_member = replicated<by_sequencer>;

TEST_F(ordered_member, starts_over_if_the_snapshot_that_it_is_writing_leaves_the_order) {
  options.quorum_acks = options.majority_gate = false;
  start_compacted();
  world.net().isolate(machine(1));
  world.run_for(5s);
  write_until_slow_snapshot(1);
  machine(3).crash();  // the other side gets the same epoch, and the longer order
  world.run_for(4s);
  write_at(2, 30);
  world.net().rejoin(machine(1));
  world.run_for(25s);
  start(3);
  EXPECT_TRUE(comes_to_agree()) << machine(1).failure_text();
  EXPECT_EQ(at(2)->machine.all.size(), 330U);
  EXPECT_THAT(events(1), HasSubstr("repaired from the group")) << "its empty log must not count meanwhile";
  EXPECT_THAT(events(1), HasSubstr("leave the order"));
}

}  // namespace
}  // namespace lockstep::scenarios::state_group
