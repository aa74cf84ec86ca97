// append_log: prefix compaction, recycled files and retention.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::test {
namespace {

struct append_log_prefix : every_policy {};
INSTANTIATE_TEST_SUITE_P(policies, append_log_prefix, policies(), name_of_policy);

// --- compact_prefix

TEST_P(append_log_prefix, compaction_drops_whole_segments_before_the_index) {
  for (const auto& [first_kept, expected] : std::vector<std::pair<index_t, index_t>>{
           {0, 1}, {1, 1}, {10, 1}, {11, 11}, {12, 11}, {20, 11}, {21, 21}, {31, 31}, {36, 31}, {1000, 31}}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(35);
    process.sync();
    EXPECT_EQ(process.compact(first_kept), expected) << first_kept;
    EXPECT_EQ(process.log->first_index(), expected);
    EXPECT_EQ(process.contents(), numbered(expected, 35));
    process.write_up_to(45);
    process.close();
    EXPECT_EQ(recovered(fresh, options()), numbered(expected, 45)) << first_kept;
  }
}

TEST_P(append_log_prefix, compaction_removes_the_oldest_first_and_each_durably_before_the_next) {
  log_process process(disk, options());
  process.opened().write_up_to(45);
  process.sync();
  // The directory must have no gap after any operation of the compaction, even after a power loss.
  disk.on_operation([&](const op&) {
    for (const std::uint64_t seed : std::initializer_list<std::uint64_t>{0, 1, 2, 3, 4, 5}) {
      const faulty_disk after = disk.power_loss(seed == 0 ? power_cut{} : power_cut::seeded(seed));
      strings segments;
      for (const std::string& each : names(after)) {
        if (each.ends_with(".seg")) segments.push_back(each);
      }
      for (std::size_t i = 0; i < segments.size(); ++i) {
        EXPECT_EQ(segments[i], log_files::segment_name(41 - 10 * (segments.size() - 1 - i)));
      }
    }
  });
  process.compact(45);
  disk.on_operation({});
  EXPECT_EQ(process.log->first_index(), 41u);
  process.close();
}

TEST(append_log_compaction, acknowledges_appends_between_its_steps) {
  faulty_disk disk;
  log_process writer(disk);
  writer.opened().write_up_to(95);
  writer.close();
  log_options options = small_options();
  options.segment_bytes = 64 << 20;  // a step then removes two segments, however small they are
  log_process process(disk, options);
  process.opened();

  auto compaction = start(process.io, process.log->compact_prefix(75));
  ASSERT_TRUE(run_until(process.io, [&] { return process.log->first_index() > 1; }));
  process.write_up_to(96);
  EXPECT_LT(process.log->first_index(), 71u);
  ASSERT_TRUE(run_until(process.io, [&] { return compaction.done(); }));
  EXPECT_EQ(compaction.result(), 71u);
  process.close();
  EXPECT_EQ(recovered(disk, options), numbered(71, 96));
}

TEST(append_log_compaction, takes_several_steps_for_many_small_segments) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(405);

  auto compaction = start(process.io, process.log->compact_prefix(400));
  ASSERT_TRUE(run_until(process.io, [&] { return process.log->first_index() > 1; }));
  process.write_up_to(406);
  EXPECT_LT(process.log->first_index(), 391u);
  ASSERT_TRUE(run_until(process.io, [&] { return compaction.done(); }));
  EXPECT_EQ(compaction.result(), 391u);
  process.close();
}

TEST(append_log_compaction, keeps_a_segment_whose_successor_would_not_survive_as_the_first) {
  faulty_disk disk;
  const log_options never = small_options(sync_policy::never);
  log_process process(disk, never);
  process.opened().write_up_to(11);
  // The full segment is synced in the background; the header of the next one is not.
  ASSERT_TRUE(run_until(process.io, [&] { return process.log->synced().index == 10; }));
  process.compact(11);
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(recovered(after, never), numbered(1, 10));
  // A synced record in the segment proves that its header is synced.
  process.sync();
  EXPECT_EQ(process.compact(11), 11u);
  after = disk.power_loss(power_cut{});
  EXPECT_EQ(recovered(after, never), numbered(11, 11));
  process.close();
}

TEST_P(append_log_prefix, compaction_keeps_files_for_reuse_but_not_more_than_asked_for) {
  for (const std::size_t most : std::initializer_list<std::size_t>{std::size_t{0}, std::size_t{1}, std::size_t{3}}) {
    faulty_disk fresh;
    log_options with = options();
    with.recycled_segments = most;
    log_process process(fresh, with);
    process.opened().write_up_to(45);
    process.sync();
    process.compact(45);
    std::size_t kept = 0;
    for (const std::string& each : names(fresh)) kept += each.ends_with(".old");
    EXPECT_EQ(kept, most);
    process.close();
  }
}

TEST_P(append_log_prefix, a_compacted_file_that_is_being_read_is_not_reused) {
  log_process process(disk, options());
  process.opened().write_up_to(35);
  process.sync();
  log_process::log_type::read_place place;
  const record_batch held = process.log->read(place, 1000);
  ASSERT_EQ(payloads(held), numbered(1, 10));
  process.compact(25);
  process.write_up_to(95);
  EXPECT_EQ(payloads(held), numbered(1, 10));
  process.close();
  EXPECT_EQ(payloads(held), numbered(1, 10)) << "nor when the log is closed";
}

TEST(append_log_recycling, writes_the_next_segments_into_the_old_files) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(25);
  process.compact(21);
  const auto created = disk.operations(op_kind::create);
  process.write_up_to(45);
  EXPECT_EQ(disk.operations(op_kind::create), created);
  EXPECT_EQ(process.contents(), numbered(21, 45));
  process.close();
  EXPECT_EQ(recovered(disk), numbered(21, 45));
}

TEST(append_log_recycling, goes_on_with_the_old_files_after_a_restart) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(25);
  process.compact(21);
  process.close();
  process.opened();
  const auto created = disk.operations(op_kind::create);
  process.write_up_to(45);
  EXPECT_EQ(disk.operations(op_kind::create), created);
  process.close();
  EXPECT_EQ(recovered(disk), numbered(21, 45));
}

// P2: the process ends with a recycled segment that is still mostly full of stale records.
TEST(append_log_recycling, p2_stale_records_never_come_back) {
  for (index_t last = 31; last <= 51; ++last) {
    faulty_disk disk;
    log_process process(disk);
    process.opened().write_up_to(25);
    process.compact(21);
    process.write_up_to(last);
    faulty_disk image = disk.process_crash();
    EXPECT_EQ(recovered(image), numbered(21, last));
    process.close();
    EXPECT_EQ(recovered(disk), numbered(21, last));
  }
}

TEST(append_log_recycling, goes_on_without_a_file_that_cannot_be_reused) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(25);
  process.compact(21);
  error_code ec;
  for (const std::string& each : names(disk)) {
    if (each.ends_with(".old")) process.env.remove("/log/" + each, ec);
  }
  process.write_up_to(30);
  for (int refused = 0; refused < 2; ++refused) {
    EXPECT_EQ(error_of([&] { process.append("r31"); }), std::errc::no_such_file_or_directory);
  }
  process.write_up_to(45);
  EXPECT_EQ(process.contents(), numbered(21, 45));
  process.close();
}

TEST(append_log_compaction, reports_compacted_to_a_reader_of_a_segment_that_is_being_removed) {
  for (const std::size_t recycled : std::initializer_list<std::size_t>{0, 2}) {
    faulty_disk disk;
    log_options options = small_options();
    options.recycled_segments = recycled;
    log_process process(disk, options);
    process.opened().write_up_to(35);
    disk.hold_syncs();
    auto compacting = start(process.io, process.log->compact_prefix(11));
    poll(process.io);
    EXPECT_FALSE(compacting.done());
    EXPECT_FALSE(disk.exists(segment_path(1)));
    log_process::log_type::read_place place;
    place.next = 5;
    EXPECT_EQ(error_of([&] { (void)process.log->read(place, 100); }), errc::compacted);
    EXPECT_EQ(process.log->position_at(5), std::nullopt);
    EXPECT_EQ(process.contents(), numbered(11, 35));
    disk.release_syncs();
    EXPECT_TRUE(run_until(process.io, [&] { return compacting.done(); }));
    process.close();
    EXPECT_EQ(recovered(disk, options), numbered(11, 35));
  }
}

TEST(append_log_compaction, keeps_unsynced_segments) {
  faulty_disk disk;
  log_process process(disk, small_options(sync_policy::never));
  process.opened();
  disk.hold_syncs();
  process.write_up_to(35);
  EXPECT_EQ(process.compact(30), 1u);
  disk.release_syncs();
  process.sync();
  EXPECT_EQ(process.compact(30), 21u);
  process.close();
}

// --- apply_retention

TEST_P(append_log_prefix, retention_without_limits_keeps_everything) {
  log_process process(disk, options());
  process.opened().write_up_to(35);
  process.sync();
  EXPECT_EQ(run(process.io, process.log->apply_retention({}, 35)), 1u);
  process.close();
}

TEST_P(append_log_prefix, retention_by_bytes_drops_the_oldest_until_the_rest_fits) {
  constexpr std::uint64_t full = log_format::segment_header_bytes + 400;
  for (const auto& [max_bytes, first] :
       std::vector<std::pair<std::uint64_t, index_t>>{{10 * full, 1},
                                                      {3 * full + full / 2 + 2048 + 200, 1},
                                                      {3 * full + 4296, 1},
                                                      {3 * full + 4295, 11},
                                                      {full, 31},
                                                      {1, 31}}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(35);
    process.sync();
    ASSERT_EQ(process.log->size_bytes(), 3 * full + 4296);
    retention limits;
    limits.max_bytes = max_bytes;
    EXPECT_EQ(run(process.io, process.log->apply_retention(limits, 35)), first) << max_bytes;
    EXPECT_EQ(process.contents(), numbered(first, 35));
    process.close();
  }
}

TEST_P(append_log_prefix, retention_by_age_drops_what_ended_long_ago) {
  log_process process(disk, options());
  process.env.set_wall(wall_time(std::chrono::hours(1000)));
  process.opened();
  for (index_t i = 1; i <= 35; ++i) {
    process.write_up_to(i);
    process.env.advance_wall(std::chrono::minutes(1));
  }
  process.sync();
  // The segments were last written in the minutes 9, 19, 29 and 34. It is minute 35 now.
  retention limits;
  limits.max_age = std::chrono::minutes(26);
  EXPECT_EQ(run(process.io, process.log->apply_retention(limits, 35)), 1u);
  limits.max_age = std::chrono::minutes(24);
  EXPECT_EQ(run(process.io, process.log->apply_retention(limits, 35)), 11u);
  limits.max_age = std::chrono::minutes(1);
  EXPECT_EQ(run(process.io, process.log->apply_retention(limits, 35)), 31u);
  process.close();
}

TEST_P(append_log_prefix, retention_by_age_empties_a_quiet_log_which_then_continues) {
  log_process process(disk, options());
  process.env.set_wall(wall_time(std::chrono::hours(1000)));
  process.opened().write_up_to(3);
  process.env.advance_wall(std::chrono::minutes(11));
  const retention limits{0, std::chrono::minutes(10)};
  EXPECT_EQ(run(process.io, process.log->apply_retention(limits, 0)), 1u);
  EXPECT_EQ(run(process.io, process.log->apply_retention(limits, 3)), 4u);
  process.close();
  process.opened().write_up_to(5);
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(4, 5));
}

TEST_P(append_log_prefix, retention_keeps_what_no_snapshot_replaces) {
  for (const auto& [replaceable, first] :
       std::vector<std::pair<index_t, index_t>>{{0, 1}, {9, 1}, {10, 11}, {29, 21}}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(35);
    process.sync();
    retention limits;
    limits.max_bytes = 1;
    EXPECT_EQ(run(process.io, process.log->apply_retention(limits, replaceable)), first) << replaceable;
    process.close();
  }
}

TEST_P(append_log_prefix, retention_survives_a_wall_clock_that_jumps_back) {
  log_process process(disk, options());
  process.env.set_wall(wall_time(std::chrono::hours(1000)));
  process.opened().write_up_to(35);
  process.sync();
  process.env.advance_wall(-std::chrono::hours(500));
  retention limits;
  limits.max_age = std::chrono::hours(1);
  EXPECT_EQ(run(process.io, process.log->apply_retention(limits, 35)), 1u);
  process.close();
}

}  // namespace
}  // namespace lockstep::test
