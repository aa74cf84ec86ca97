// Push mode while disks fail, or while the source's log is truncated, compacted or reset.
#include "lockstep/catchup/source.hpp"

#include "lockstep/catchup/follower.hpp"
#include "world.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <string>

namespace lockstep::test {
namespace {

using namespace std::chrono_literals;

class catchup_push_faults : public testing::Test {
 protected:
  world in;
  faulty_disk source_disk;
  faulty_disk follower_disk;
};

// --- failing disks

TEST_F(catchup_push_faults, a_follower_whose_log_fails_stops_and_acknowledges_nothing_more) {
  leader source(in, source_disk);
  {
    replica follower(in, follower_disk);
    source.at.append(10);
    connection link(in, source, follower);
    ASSERT_TRUE(in.run_until([&] { return source.follower().acked.index == 10; }));
    follower_disk.inject({.kinds = {op_kind::datasync}});
    source.at.append(10);
    ASSERT_TRUE(link.ends());
    EXPECT_EQ(link.following.error(), errc::log_failed);
    EXPECT_EQ(link.serving.error(), error_code()) << "a follower may disconnect";
    EXPECT_EQ(follower.log().acked().index, 10u);
    (void)error_of([&] { follower.at.close(); });
  }
  replica follower(in, follower_disk);  // reopened, it goes on
  ASSERT_TRUE(catch_up(in, source, follower));
  expect_equal(source, follower);
}

TEST_F(catchup_push_faults, a_follower_whose_disk_is_full_stops_and_goes_on_when_there_is_room) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  source.at.append(10);
  ASSERT_TRUE(catch_up(in, source, follower));
  follower_disk.set_capacity(follower_disk.used());
  source.at.append(500);
  {
    connection link(in, source, follower);
    ASSERT_TRUE(link.ends());
    EXPECT_EQ(link.following.error(), std::errc::no_space_on_device);
  }
  EXPECT_GE(follower.log().last().index, 10u);
  EXPECT_FALSE(follower.log().failure()) << "a refused append is no failure";
  EXPECT_EQ(follower.at.records().size(), follower.log().last().index);
  follower_disk.set_capacity(1 << 30);
  ASSERT_TRUE(catch_up(in, source, follower));
  expect_equal(source, follower);
  EXPECT_EQ(follower.events.last, 510u);
}

TEST_F(catchup_push_faults, a_follower_that_is_stopped_while_a_sync_is_under_way_ends_at_once_and_keeps_what_it_got) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  source.at.append(10);
  follower_disk.hold_syncs();
  connection link(in, source, follower);
  ASSERT_TRUE(in.run_until([&] { return follower.log().last().index == 10; }));
  in.settle();
  link.following.cancel();
  in.settle();
  EXPECT_TRUE(link.following.done());
  link.end();
  EXPECT_EQ(follower.log().acked().index, 0u);
  follower_disk.release_syncs();
  ASSERT_TRUE(catch_up(in, source, follower));
  expect_equal(source, follower);
  EXPECT_EQ(follower.events.records, 10u);
}

TEST_F(catchup_push_faults, a_source_whose_log_is_closed_ends_and_reports_it) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  source.at.append(3);
  connection link(in, source, follower);
  ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
  source.at.close();
  ASSERT_TRUE(link.ends());
  EXPECT_EQ(link.serving.error(), errc::closed);
  EXPECT_EQ(link.following.error(), errc::remote_failure);
}

TEST_F(catchup_push_faults, a_source_whose_log_fails_ends_and_ships_nothing_that_was_not_durable) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  source.at.append(3);
  connection link(in, source, follower);
  ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
  source_disk.inject({.kinds = {op_kind::datasync}});
  source.at.append_one(1, "lost");
  ASSERT_TRUE(link.ends());
  EXPECT_EQ(link.serving.error(), errc::log_failed);
  EXPECT_EQ(link.following.error(), errc::remote_failure);
  EXPECT_EQ(follower.log().last().index, 3u);
}

TEST_F(catchup_push_faults, damage_in_a_sealed_segment_of_the_source_never_reaches_a_followers_log) {
  log_options cold = cold_log();
  for (const bool in_a_header : {true, false}) {
    faulty_disk here;
    faulty_disk there;
    {
      leader source(in, here, cold);
      for (int i = 0; i < 100; ++i) source.at.append_one(1, std::string(500, 'x'));
      source.at.append(1);
      source.at.close();
    }
    leader source(in, here, cold);  // nothing is in memory
    replica follower(in, there);
    const std::uint64_t record = log_format::segment_header_bytes + 10 * log_format::record_bytes(500);
    here.flip_bit("/log/00000000000000000001.seg", record + (in_a_header ? 8 : 100));
    connection link(in, source, follower);
    ASSERT_TRUE(link.ends());
    EXPECT_EQ(follower.log().last().index, 10u);
    if (in_a_header) {
      EXPECT_EQ(link.serving.error(), errc::corrupt);
      EXPECT_EQ(link.following.error(), errc::remote_failure);
    } else {
      EXPECT_EQ(link.following.error(), errc::corrupt);
    }
    EXPECT_EQ(follower.at.records(), std::vector<content>(10, content{1, data_record, std::string(500, 'x')}));
    (void)error_of([&] { source.at.close(); });
    follower.at.close();
  }
}

// --- a source's log that changes under its followers

TEST_F(catchup_push_faults,
       a_source_that_truncates_shipped_records_ends_the_session_and_finds_the_divergence_in_the_next) {
  leader source(in, source_disk);
  replica follower(in, follower_disk, repairing());
  source.at.append(10, 1, "old");
  {
    connection link(in, source, follower);
    ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
    in.run(source.log().truncate_suffix(6));
    source.at.append(10, 2, "new");
    ASSERT_TRUE(link.ends());
    EXPECT_EQ(link.serving.error(), errc::diverged);
    EXPECT_EQ(link.following.error(), errc::remote_failure);
  }
  ASSERT_TRUE(catch_up(in, source, follower));
  ASSERT_EQ(follower.events.divergences.size(), 1u);
  EXPECT_EQ(follower.events.divergences[0].common.index, 6u);
  EXPECT_EQ(follower.events.divergences[0].last_lost, 10u);
  expect_equal(source, follower);
}

TEST_F(catchup_push_faults, a_source_notices_a_truncation_before_it_has_shipped_anything_in_this_session) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  source.at.append(10, 1, "old");
  ASSERT_TRUE(catch_up(in, source, follower));
  connection link(in, source, follower);  // accepted at 10, nothing to ship
  ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
  in.run(source.log().truncate_suffix(6));
  source.at.append(10, 2, "new");
  ASSERT_TRUE(link.ends());
  EXPECT_EQ(link.serving.error(), errc::diverged);
  EXPECT_EQ(follower.log().last().index, 10u);
}

TEST_F(catchup_push_faults, a_follower_overtaken_by_compaction_gets_the_snapshot_and_then_the_rest) {
  leader source(in, source_disk, cold_log());
  log_options tight = small_log();
  tight.max_unsynced_bytes = 2000;
  replica follower(in, follower_disk, {}, tight);
  connection link(in, source, follower);
  ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
  follower_disk.hold_syncs();
  const std::string filler(400, 'x');
  for (int i = 0; i < 3000; ++i) {
    source.at.append_one(1, filler);
    if (i % 10 == 0) in.run(source.log().durable(source.log().last().index));
  }
  in.run(source.log().durable(source.log().last().index));
  ASSERT_LT(follower.log().last().index, 200u);
  source.snapshots.upto = source.at.at(2900);
  source.snapshots.bytes = std::string(300'000, 'S');
  in.run(source.log().compact_prefix(2850));
  ASSERT_GT(source.log().base().index, 2500u);
  follower_disk.release_syncs();
  ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source) || link.over(); }));
  ASSERT_FALSE(link.over());
  ASSERT_EQ(follower.events.snapshots.size(), 1u);
  EXPECT_EQ(follower.events.snapshots[0], source.snapshots.bytes);
  EXPECT_EQ(follower.events.snapshot_upto.index, 2900u);
  EXPECT_EQ(follower.log().base(), source.at.at(2900));
  expect_equal(source, follower);
  EXPECT_TRUE(follower.events.divergences.empty());
}

TEST_F(catchup_push_faults, a_source_whose_log_is_reset_ahead_of_the_follower_sends_the_snapshot) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  source.at.append(10);
  connection link(in, source, follower);
  ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
  const position start{2, 500, 12345};
  source.snapshots.upto = start;
  in.run(source.log().reset(start));
  source.at.append(5, 2);
  ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source) || link.over(); }));
  ASSERT_FALSE(link.over());
  EXPECT_EQ(follower.events.snapshot_upto, start);
  expect_equal(source, follower);
}

// The source is idle, so no record shows the gap.
TEST_F(catchup_push_faults, a_follower_whose_program_resets_or_truncates_the_log_subscribes_again) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  source.at.append(10);
  for (const bool resets : {true, false}) {
    {
      connection link(in, source, follower);
      ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
      in.run(resets ? follower.log().reset(position{}) : follower.log().truncate_suffix(4));
      ASSERT_TRUE(link.ends());
      EXPECT_EQ(link.following.error(), errc::log_rewound);
    }
    ASSERT_TRUE(catch_up(in, source, follower));
    expect_equal(source, follower);
  }
}

}  // namespace
}  // namespace lockstep::test
