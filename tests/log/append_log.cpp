// append_log: appended records are read back, and durable() waits as the policy promises.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::test {
namespace {

// --- appending

INSTANTIATE_TEST_SUITE_P(append_log, every_policy, policies(), name_of_policy);

TEST_P(every_policy, durable_records_are_read_back) {
  log_process process(disk, options());
  process.opened();
  process.write_up_to(3);
  EXPECT_EQ(process.contents(), numbered(1, 3));
  process.close();
}

TEST_P(every_policy, durable_records_survive_a_restart) {
  {
    log_process process(disk, options());
    process.opened().write_up_to(3);
    process.close();
  }
  EXPECT_EQ(recovered(disk, options()), numbered(1, 3));
}

TEST_P(every_policy, a_log_of_many_segments_is_read_back_before_and_after_a_restart) {
  {
    log_process process(disk, options());
    process.opened();
    for (index_t i = 1; i <= 57; ++i) process.write_up_to(i);
    EXPECT_EQ(process.log->segment_count(), 6u);
    EXPECT_EQ(process.contents(), numbered(1, 57));
    process.close();
  }
  EXPECT_EQ(recovered(disk, options()), numbered(1, 57));
}

TEST_P(every_policy, a_burst_over_many_segments_is_written_in_one_go) {
  log_process process(disk, options());
  process.opened().append_up_to(57);
  EXPECT_EQ(process.contents(visibility::staged), numbered(1, 57));
  process.durable();
  EXPECT_EQ(process.contents(), numbered(1, 57));
  EXPECT_EQ(process.log->segment_count(), 6u);
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(1, 57));
}

TEST_P(every_policy, close_makes_staged_records_safe) {
  log_process process(disk, options());
  process.opened().append_up_to(25);
  process.close();
  faulty_disk after =
      std::get<0>(GetParam()) == sync_policy::never ? disk.process_crash() : disk.power_loss(power_cut{});
  EXPECT_EQ(recovered(after, options()), numbered(1, 25));
}

TEST_P(every_policy, sync_makes_everything_durable) {
  log_process process(disk, options());
  process.opened().append_up_to(25);
  process.sync();
  EXPECT_EQ(process.log->synced().index, 25u);
  EXPECT_EQ(process.log->acked().index, 25u);
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(recovered(after, options()), numbered(1, 25));
  process.close();
}

TEST_P(every_policy, positions_are_known_for_every_index_in_memory_and_on_disk) {
  std::vector<position> expected{position{}};
  log_process process(disk, options());
  process.opened();
  for (index_t i = 1; i <= 33; ++i) expected.push_back(process.append("r" + std::to_string(i), 1 + i / 10));
  const auto check = [&] {
    for (index_t i = 0; i <= 33; ++i) EXPECT_EQ(process.log->position_at(i), expected[i]) << i;
    EXPECT_EQ(process.log->position_at(34), std::nullopt);
  };
  check();
  process.durable();
  check();
  process.close();
  process.opened();
  check();
  process.compact(15);
  EXPECT_EQ(process.log->first_index(), 11u);
  EXPECT_EQ(process.log->position_at(9), std::nullopt);
  for (index_t i = 10; i <= 33; ++i) EXPECT_EQ(process.log->position_at(i), expected[i]) << i;
  process.close();
}

TEST_P(every_policy, records_of_any_size_come_back) {
  strings expected;
  log_process process(disk, options());
  process.opened();
  // Smaller and larger than a chunk, the room left in a segment, and a whole segment.
  for (const std::size_t size :
       std::initializer_list<std::size_t>{0, 1, 7, 8, 9, 150, 168, 169, 400, 0, 4096, 3, 1000}) {
    expected.push_back(std::string(size, static_cast<char>('a' + expected.size())));
    process.append(expected.back());
  }
  process.durable();
  EXPECT_EQ(process.contents(), expected);
  process.close();
  EXPECT_EQ(recovered(disk, options()), expected);
}

TEST(append_log, a_wait_for_durability_may_start_long_after_it_was_made) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().append_up_to(3);
  awaitable<void> of_the_second = process.log->durable(2);
  awaitable<void> of_none = process.log->durable(4);
  process.durable(3);
  test::run(process.io, std::move(of_the_second));
  EXPECT_EQ(test::error_of([&] { test::run(process.io, std::move(of_none)); }), errc::out_of_range);
  awaitable<void> of_the_fourth = process.log->durable(4);
  process.append("r4");
  test::run(process.io, std::move(of_the_fourth));
  EXPECT_EQ(process.log->acked().index, 4u);
  process.close();
}

TEST(append_log, gives_each_record_its_position) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  const position first = process.append("a", 3);
  const position second = process.append("b", 4);
  EXPECT_EQ(first.index, 1u);
  EXPECT_EQ(first.epoch, 3u);
  EXPECT_EQ(second.index, 2u);
  EXPECT_EQ(second.epoch, 4u);
  EXPECT_NE(first.chain, second.chain);
  EXPECT_EQ(process.log->last(), second);
  EXPECT_EQ(process.log->acked(), position{});
  process.durable(2);
  EXPECT_EQ(process.log->acked(), second);
  EXPECT_EQ(process.log->synced(), second);
  process.close();
}

TEST(append_log, copies_a_payload_given_in_parts) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  {
    const std::string front = "front ", back = "back";
    const std::array<bytes_view, 3> parts{as_bytes(front), bytes_view(), as_bytes(back)};
    process.log->append(1, parts, first_user_kind);
  }
  process.durable();
  EXPECT_EQ(process.contents(), strings{"front back"});
  process.close();
}

TEST(append_log, keeps_a_records_kind_and_epoch) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  process.log->append(max_epoch, as_bytes("x"), 255);
  process.durable();
  log_process::log_type::read_place place;
  const record_batch batch = process.log->read(place, 100);
  EXPECT_EQ((*batch.begin()).epoch, max_epoch);
  EXPECT_EQ((*batch.begin()).kind, 255);
  process.close();
}

TEST(append_log, begins_after_the_given_start_position) {
  faulty_disk disk;
  log_options options = small_options();
  options.start = {4, 100, 0xabc};
  {
    log_process process(disk, options);
    const recovery_report report = process.open();
    EXPECT_EQ(report.last_good, options.start);
    EXPECT_EQ(process.log->base(), options.start);
    EXPECT_EQ(process.log->first_index(), 101u);
    EXPECT_EQ(process.append("next", 4).index, 101u);
    process.durable();
    process.close();
  }
  options.start = {9, 999, 0};  // ignored from now on
  log_process process(disk, options);
  EXPECT_EQ(process.open().last_good.index, 101u);
  EXPECT_EQ(process.log->base().index, 100u);
  process.close();
}

TEST(append_log, knows_its_segments) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(25);
  EXPECT_EQ(process.log->segment_count(), 3u);
  EXPECT_EQ(process.log->segment_of(1), 1u);
  EXPECT_EQ(process.log->segment_of(10), 1u);
  EXPECT_EQ(process.log->segment_of(11), 11u);
  EXPECT_EQ(process.log->segment_of(25), 21u);
  EXPECT_EQ(process.log->segment_of(0), 0u);
  EXPECT_EQ(process.log->segment_of(26), 0u);
  EXPECT_EQ(process.log->size_bytes(), 3 * log_format::segment_header_bytes + 25 * 40);
  EXPECT_EQ(process.log->directory(), "/log");
  process.close();
}

// --- durable

TEST(append_log_durable, returns_at_once_for_an_acknowledged_record) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(2);
  const auto operations = disk.operations();
  process.durable(0);
  process.durable(1);
  process.durable(2);
  EXPECT_EQ(disk.operations(), operations);
  process.close();
}

TEST(append_log_durable, is_out_of_range_beyond_the_last_record) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().append_up_to(2);
  EXPECT_EQ(error_of([&] { process.durable(3); }), errc::out_of_range);
  process.close();
}

TEST(append_log_durable, waits_for_the_sync_and_not_for_the_write) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  disk.hold_syncs();
  process.append_up_to(1);
  auto waiting = start(process.io, process.log->durable(1));
  poll(process.io);
  EXPECT_EQ(disk.held_syncs(), 1u);
  EXPECT_FALSE(waiting.done());
  EXPECT_EQ(process.log->acked().index, 0u);
  disk.release_syncs();
  EXPECT_TRUE(run_until(process.io, [&] { return waiting.done(); }));
  EXPECT_FALSE(waiting.failed());
  process.close();
}

TEST(append_log_durable, that_was_cancelled_leaves_the_record_to_become_durable) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  disk.hold_syncs();
  process.append_up_to(2);
  auto cancelled = start(process.io, process.log->durable(1));
  auto patient = start(process.io, process.log->durable(2));
  poll(process.io);
  cancelled.cancel();
  EXPECT_TRUE(run_until(process.io, [&] { return cancelled.done(); }));
  EXPECT_TRUE(is_cancelled(cancelled.error()));
  disk.release_syncs();
  EXPECT_TRUE(run_until(process.io, [&] { return patient.done(); }));
  EXPECT_FALSE(patient.failed());
  EXPECT_EQ(process.contents(), numbered(1, 2));
  process.close();
}

awaitable<void> append_and_wait(log_process::log_type& log, std::string payload, int times) {
  for (int i = 0; i < times; ++i) {
    const position at = log.append(1, as_bytes(payload));
    co_await log.durable(at.index);
    EXPECT_GE(log.acked().index, at.index);
  }
}

TEST(append_log_durable, many_waiters_share_a_sync) {
  faulty_disk disk;
  log_options options = small_options();
  options.segment_bytes = 1 << 20;
  log_process process(disk, options);
  process.opened();
  const auto syncs = disk.operations(op_kind::datasync);
  std::vector<started<void>> writers;
  constexpr int each = 20;
  for (int i = 0; i < 64; ++i) writers.push_back(start(process.io, append_and_wait(*process.log, "x", each)));
  for (auto& writer : writers) {
    ASSERT_TRUE(run_until(process.io, [&] { return writer.done(); }));
    EXPECT_FALSE(writer.failed());
  }
  EXPECT_EQ(process.log->acked().index, 64u * each);
  EXPECT_LE(disk.operations(op_kind::datasync) - syncs, each + 2) << "one a round, not one a record";
  process.close();
}

TEST(append_log_durable, a_caller_that_arrives_during_a_sync_joins_the_next_one) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  disk.hold_syncs();
  process.append_up_to(1);
  auto first = start(process.io, process.log->durable(1));
  poll(process.io);
  process.append_up_to(2);
  auto second = start(process.io, process.log->durable(2));
  auto also_first = start(process.io, process.log->durable(1));
  poll(process.io);
  disk.release_syncs();
  disk.hold_syncs();
  poll(process.io);
  EXPECT_TRUE(first.done());
  EXPECT_TRUE(also_first.done());
  EXPECT_FALSE(second.done()) << "the sync that ended began before record 2 was written";
  EXPECT_EQ(process.log->acked().index, 1u);
  disk.release_syncs();
  EXPECT_TRUE(run_until(process.io, [&] { return second.done(); }));
  process.close();
}

TEST(append_log_durable, under_interval_and_never_does_not_wait_for_a_sync) {
  for (const sync_policy policy : {sync_policy::interval, sync_policy::never}) {
    faulty_disk disk;
    log_process process(disk, small_options(policy));
    process.opened();
    const auto syncs = disk.operations(op_kind::datasync);
    process.write_up_to(5);
    EXPECT_EQ(disk.operations(op_kind::datasync), syncs);
    EXPECT_EQ(process.log->acked().index, 5u);
    EXPECT_EQ(process.log->synced().index, 0u);
    process.close();
  }
}

TEST(append_log_interval, syncs_by_itself_when_the_interval_is_over) {
  faulty_disk disk;
  log_options options = small_options(sync_policy::interval);
  options.sync_interval = std::chrono::milliseconds(1);
  log_process process(disk, options);
  process.opened().write_up_to(5);
  EXPECT_TRUE(run_until(process.io, [&] { return process.log->synced().index == 5; }));
  process.close();
}

TEST(append_log_interval, syncs_when_half_of_the_unsynced_limit_is_written) {
  faulty_disk disk;
  log_options options = small_options(sync_policy::interval);
  options.segment_bytes = 1 << 20;
  options.max_unsynced_bytes = 800;
  log_process process(disk, options);
  process.opened();
  for (index_t i = 1; i <= 200; ++i) process.write_up_to(i);  // never overloaded
  EXPECT_GE(process.log->synced().index, 190u);
  process.close();
}

TEST(append_log_never, syncs_full_segments_in_the_background) {
  faulty_disk disk;
  log_process process(disk, small_options(sync_policy::never));
  process.opened().write_up_to(25);
  EXPECT_TRUE(run_until(process.io, [&] { return process.log->synced().index == 20; }));
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(recovered(after, process.options), numbered(1, 20));
  process.close();
}

}  // namespace
}  // namespace lockstep::test
