// Members with full disks, and with large states.
#include "state/members.hpp"

namespace lockstep::scenarios::state_group {
namespace {

template <class Way>
struct resources : replicated<Way> {
  static constexpr std::size_t value_bytes = 20'000;

  // A long command adds a value to the state, and a short one deletes one.
  void start_store(node_id id) {
    this->at(id)->machine.on_apply = [&ballast = this->at(id)->machine.ballast](const raft::entry& next) {
      ballast = next.payload.size() > value_bytes ? ballast + value_bytes : ballast - value_bytes;
    };
  }
  void start_on_disks(std::array<std::uint64_t, 3> bytes) {
    if constexpr (std::same_as<Way, by_shipping>) this->options.min_followers = 1;
    Way::log_of(this->options).segment_bytes = 256 << 10;
    this->options.checks.period = 0s;
    this->padding = value_bytes;
    for (node_id id = 1; id <= 3; ++id) this->machine(id).storage.set_capacity(bytes.at(id - 1));
    this->start_all();
    this->world.run_for(1s);
  }
  void expect_way_back(std::array<std::uint64_t, 3> disks, node_id writers) {
    start_on_disks(disks);
    for (node_id id = 1; id <= 3; ++id) start_store(id);
    for (node_id id = 1; id <= writers; ++id) this->begin_writes(id, 100, 20s);
    ASSERT_TRUE(this->comes_true([&] { return this->acknowledged.size() + this->refused.size() == 100 * writers; }));
    EXPECT_GT(this->acknowledged.size(), 35U);
    this->world.run_for(3s);
    EXPECT_EQ(this->write_at(2).error, std::errc::no_space_on_device);
    EXPECT_THAT(this->events(1), testing::HasSubstr("delete data"));
    this->expect_all_kept();
    this->padding = 0;
    EXPECT_TRUE(this->write_at(2, 20).ok());
    this->world.run_for(7s);
    this->padding = value_bytes;
    EXPECT_TRUE(this->write_at(1, 15).ok());
    this->expect_all_kept();
  }
};
using ways_outside_raft = testing::Types<by_shipping, by_sequencer>;
TYPED_TEST_SUITE(resources, ways_outside_raft);

TYPED_TEST(resources, full_disks_refuse_commands_until_data_is_deleted) {
  this->expect_way_back({2'000'000, 2'000'000, 2'000'000}, 3);
}

TYPED_TEST(resources, a_member_with_a_large_disk_does_not_overrun_the_others) {
  this->expect_way_back({1'000'000'000, 2'000'000, 2'000'000}, 1);
}

TYPED_TEST(resources, a_small_state_takes_more_commands_than_its_disks_hold) {
  this->start_on_disks({1'000'000, 1'000'000, 1'000'000});
  for (node_id id = 1; id <= 3; ++id) this->begin_writes(id, 50, duration::max());
  EXPECT_TRUE(this->comes_true([this] { return this->acknowledged.size() == 150; })) << this->refused.size();
  this->expect_all_kept();
}

TYPED_TEST(resources, a_log_that_is_kept_whole_outlasts_a_full_disk) {
  this->options.snapshots.keep_log_bytes = UINT64_MAX;
  this->options.snapshots.snapshot_after_records = 10;
  this->start_on_disks({1'500'000, 1'500'000, 1'500'000});
  for (int i = 0; i != 80; ++i) this->write_at(1);
  EXPECT_EQ(this->write_at(1).error, std::errc::no_space_on_device);
  EXPECT_EQ(this->log(1).base().index, 0U);
  this->expect_all_kept();
}

TYPED_TEST(resources, an_early_snapshot_keeps_a_log_that_takes_over_half_of_its_disk) {
  TypeParam::log_of(this->options).max_payload_bytes = 2 * this->value_bytes;
  this->start_on_disks({10'000'000, 10'000'000, 10'000'000});
  EXPECT_TRUE(this->write_at(1, 270).ok());
  for (node_id id = 1; id <= 3; ++id) EXPECT_EQ(this->log(id).base().index, 0U);
  EXPECT_TRUE(this->write_at(1, 270).ok());
  this->expect_all_kept();
}

TYPED_TEST(resources, room_is_made_for_a_long_command_although_the_disk_is_not_short) {
  TypeParam::log_of(this->options).max_payload_bytes = 210'000;
  this->start_on_disks({1'600'000, 1'600'000, 1'600'000});
  this->padding = 200'000;
  this->begin_writes(1, 4, duration::max());
  EXPECT_TRUE(this->comes_true([this] { return this->acknowledged.size() == 4; })) << this->refused.size();
}

TYPED_TEST(resources, a_pause_names_its_cure_and_a_state_that_is_too_large_is_not_hashed_again) {
  this->options.checks.max_state_bytes = 1 << 20;
  this->options.checks.period = 1s;
  this->start_all();
  int pauses = 0;
  this->at(1)->machine.ballast = 2 << 20;
  this->at(1)->machine.on_snapshot = [&pauses] {
    ++pauses;
    sim::compute(90ms);
  };
  for (int i = 0; i != 4; ++i) {
    this->write_at(1);
    this->world.run_for(1s);
  }
  EXPECT_THAT(this->events(1), testing::ContainsRegex("waited for 90 ms.*cow_map"));
  EXPECT_THAT(this->events(2), testing::Not(testing::HasSubstr("cow_map")));
  EXPECT_EQ(pauses, 1);
}

using short_disks = resources<by_shipping>;

TEST_F(short_disks, a_command_that_waits_for_room_learns_that_the_followers_are_gone) {
  options.log.max_payload_bytes = 210'000;
  start_on_disks({900'000, 1'000'000'000, 1'000'000'000});
  padding = 200'000;
  world.net().isolate(machine(1));
  begin_writes(1, 1, 1s);
  world.run_for(10s);
  EXPECT_EQ(write_at(1).error, errc::not_leader);
  world.net().rejoin(machine(1));
  ASSERT_TRUE(comes_to_agree());
  EXPECT_TRUE(write_at(1, 4).ok());
}

using partial_snapshot = replicated<by_sequencer>;

TEST_F(partial_snapshot, is_removed_when_the_next_leader_still_has_the_records) {
  ballast = 1'000'000;
  start(1);
  start(2);
  world.run_for(10ms);
  options.snapshots.snapshot_after_records = 60;
  options.snapshots.keep_log_bytes = 1;
  start(3);
  ASSERT_TRUE(comes_to_agree());
  write_at(1);
  machine(1).crash();
  write_at(2, 130);
  world.net().limit_bandwidth(machine(3), machine(1), 100'000);
  start(1);
  const auto has_part = [this] { return at(1) && map_file(at(1)->env, snapshot + ".arriving") != nullptr; };
  ASSERT_TRUE(comes_true(has_part));
  world.run_for(4s);
  machine(3).crash();
  EXPECT_TRUE(write_at(1).ok());
  EXPECT_FALSE(has_part());
}

}  // namespace
}  // namespace lockstep::scenarios::state_group
