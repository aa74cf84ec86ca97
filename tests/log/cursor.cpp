#include "lockstep/log/cursor.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

#include LOCKSTEP_ASIO(asio/experimental/awaitable_operators.hpp)

#include <string>
#include <vector>

namespace lockstep::test {
namespace {

struct log_cursor : every_policy {};
INSTANTIATE_TEST_SUITE_P(policies, log_cursor, policies(), name_of_policy);

using cursor_type = log_process::cursor_type;

strings next(log_process& process, cursor_type& cursor, std::size_t max_bytes = 1 << 20) {
  return payloads(run(process.io, cursor.next(max_bytes)));
}

/// Reads all available records.
strings rest(cursor_type& cursor, std::size_t max_bytes = 100) {
  strings found;
  for (;;) {
    const record_batch batch = cursor.try_next(max_bytes);
    if (batch.empty()) return found;
    EXPECT_EQ(batch.last() + 1, cursor.next_index());
    for (const std::string& each : payloads(batch)) found.push_back(each);
  }
}

TEST_P(log_cursor, returns_the_records_before_a_damaged_payload_and_then_throws) {
  log_process process(disk, options());
  process.opened().write_up_to(35);
  process.close();
  process.opened();
  disk.flip_bit(segment_path(1), log_format::segment_header_bytes + 4 * 40 + log_format::record_header_bytes);
  cursor_type before(*process.log, 2), after(*process.log, 6);
  EXPECT_EQ(next(process, before), numbered(2, 4));
  EXPECT_EQ(error_of([&] { next(process, before); }), errc::corrupt);
  EXPECT_EQ(before.next_index(), 5U);
  EXPECT_EQ(rest(after), numbered(6, 35));
  process.close();
}

TEST_P(log_cursor, skips_nothing_in_a_race_with_another_cursor_that_has_records_too) {
  using asio::experimental::awaitable_operators::operator||;
  log_process process(disk, options());
  process.opened().write_up_to(1);
  cursor_type one(*process.log, 1), other(*process.log, 1);
  ASSERT_EQ(run(process.io, one.next(100) || other.next(100)).index(), 0U);
  EXPECT_EQ(rest(other), numbered(1, 1));
  process.close();
}

TEST_P(log_cursor, skips_nothing_when_it_loses_a_race_that_one_sync_decides) {
  using asio::experimental::awaitable_operators::operator||;
  log_process process(disk, options());
  cursor_type cursor(*process.opened().log, 1);
  const auto write = [](log_process& to) -> awaitable<void> { co_await to.log->durable(to.append("r1").index); };
  ASSERT_EQ(run(process.io, cursor.next(100) || write(process)).index(), 1U);
  EXPECT_EQ(rest(cursor), numbered(1, 1));
  process.close();
}

TEST_P(log_cursor, reads_sealed_segments_the_written_file_and_memory_alike) {
  log_process process(disk, options());
  process.opened().write_up_to(27);
  process.close();
  process.opened().write_up_to(36);  // the newest in memory
  for (const std::size_t max_bytes : std::initializer_list<std::size_t>{1, 100, 1 << 20}) {
    for (index_t first = 1; first <= 37; ++first) {
      cursor_type cursor(*process.log, first);
      EXPECT_EQ(cursor.next_index(), first);
      ASSERT_EQ(rest(cursor, max_bytes), numbered(first, 36)) << first << " " << max_bytes;
      EXPECT_EQ(cursor.next_index(), 37u);
    }
  }
  process.close();
}

TEST_P(log_cursor, moves_from_files_to_memory_and_on_while_the_log_grows) {
  log_process process(disk, options());
  process.opened();
  cursor_type cursor(*process.log, 1);
  strings found;
  for (index_t i = 1; i <= 60; ++i) {
    process.write_up_to(i);
    // Falls behind for a while, and catches up in small steps.
    if (i % 13 == 0) {
      for (int step = 0; step < 9; ++step) {
        for (const std::string& each : payloads(cursor.try_next(60))) found.push_back(each);
      }
    }
  }
  for (const std::string& each : rest(cursor)) found.push_back(each);
  EXPECT_EQ(found, numbered(1, 60));
  process.close();
}

TEST_P(log_cursor, waits_for_new_records) {
  log_process process(disk, options());
  process.opened().write_up_to(2);
  cursor_type cursor(*process.log, 3);
  auto waiting = start(process.io, cursor.next(1000));
  poll(process.io);
  EXPECT_FALSE(waiting.done());
  process.write_up_to(3);
  ASSERT_TRUE(run_until(process.io, [&] { return waiting.done(); }));
  EXPECT_EQ(payloads(waiting.result()), numbered(3, 3));
  process.close();
}

TEST(log_cursor_visibility, of_durable_waits_for_the_sync_and_of_staged_does_not) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  cursor_type careful(*process.log, 1, visibility::durable);
  cursor_type eager(*process.log, 1, visibility::staged);
  auto carefully = start(process.io, careful.next(1000));
  auto eagerly = start(process.io, eager.next(1000));
  poll(process.io);
  disk.hold_syncs();
  process.append_up_to(2);
  poll(process.io);
  EXPECT_FALSE(carefully.done());
  ASSERT_TRUE(eagerly.done());
  EXPECT_EQ(payloads(eagerly.result()), numbered(1, 2));
  disk.release_syncs();
  ASSERT_TRUE(run_until(process.io, [&] { return carefully.done(); }));
  EXPECT_EQ(payloads(carefully.result()), numbered(1, 2));
  process.close();
}

TEST(log_cursor_visibility, of_durable_sees_only_the_synced_part_of_a_chunk) {
  faulty_disk disk;
  log_options options = small_options();
  options.chunk_bytes = options.hot_tail_bytes = 1 << 20;
  log_process process(disk, options);
  process.opened().write_up_to(3);
  process.append_up_to(6);
  cursor_type careful(*process.log, 1);
  EXPECT_EQ(rest(careful, 1 << 20), numbered(1, 3));
  EXPECT_TRUE(careful.try_next(100).empty());
  process.durable();
  EXPECT_EQ(rest(careful, 1 << 20), numbered(4, 6));
  process.close();
}

TEST_P(log_cursor, many_read_one_log_each_at_its_own_pace) {
  log_process process(disk, options());
  process.opened();
  std::vector<cursor_type> cursors;
  std::vector<strings> found(20);
  for (int i = 0; i < 20; ++i) cursors.emplace_back(*process.log, 1);
  for (index_t upto = 1; upto <= 50; ++upto) {
    process.write_up_to(upto);
    for (std::size_t i = 0; i < cursors.size(); ++i) {
      if (upto % (i + 1) != 0) continue;
      for (const std::string& each : payloads(cursors[i].try_next(60 + 10 * i))) found[i].push_back(each);
    }
  }
  for (std::size_t i = 0; i < cursors.size(); ++i) {
    for (const std::string& each : rest(cursors[i])) found[i].push_back(each);
    EXPECT_EQ(found[i], numbered(1, 50)) << i;
  }
  process.close();
}

TEST_P(log_cursor, many_wait_and_all_are_woken) {
  log_process process(disk, options());
  process.opened();
  std::vector<cursor_type> cursors;
  std::vector<started<record_batch>> waiting;
  for (int i = 0; i < 20; ++i) {
    cursors.emplace_back(*process.log, 1, i % 2 ? visibility::durable : visibility::staged);
  }
  for (auto& each : cursors) waiting.push_back(start(process.io, each.next(1000)));
  poll(process.io);
  process.write_up_to(1);
  for (auto& each : waiting) {
    ASSERT_TRUE(run_until(process.io, [&] { return each.done(); }));
    EXPECT_EQ(payloads(each.result()), numbered(1, 1));
  }
  process.close();
}

TEST_P(log_cursor, fails_when_its_next_record_was_compacted) {
  log_process process(disk, options());
  process.opened().write_up_to(35);
  process.sync();
  cursor_type behind(*process.log, 1), ahead(*process.log, 21);
  EXPECT_EQ(payloads(behind.try_next(100)), numbered(1, 2));
  process.compact(25);
  EXPECT_EQ(error_of([&] { (void)next(process, behind); }), errc::compacted);
  EXPECT_EQ(error_of([&] { (void)next(process, behind); }), errc::compacted) << "also when asked again";
  EXPECT_EQ(rest(ahead), numbered(21, 35));
  process.close();
}

TEST_P(log_cursor, continues_after_a_truncation_that_keeps_its_last_record) {
  log_process process(disk, options());
  process.opened().write_up_to(25);
  cursor_type cursor(*process.log, 1);
  strings found = payloads(cursor.try_next(120));
  ASSERT_EQ(found, numbered(1, 3));
  process.truncate(3);
  EXPECT_TRUE(cursor.try_next(100).empty());
  process.write_up_to(5, 2);
  EXPECT_EQ(rest(cursor), numbered(4, 5));
  process.close();
}

TEST_P(log_cursor, fails_when_its_last_record_was_truncated) {
  for (const bool refilled : {false, true}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(25);
    cursor_type cursor(*process.log, 1);
    ASSERT_EQ(payloads(cursor.try_next(200)), numbered(1, 5));
    process.truncate(4);
    if (refilled) process.write_up_to(25, 2);  // other records under the same indexes
    EXPECT_EQ(error_of([&] { (void)next(process, cursor); }), errc::diverged);
    EXPECT_EQ(error_of([&] { (void)next(process, cursor); }), errc::diverged) << "also when asked again";
    process.close();
  }
}

TEST_P(log_cursor, that_waits_fails_when_its_last_record_is_truncated) {
  log_process process(disk, options());
  process.opened().write_up_to(5);
  cursor_type cursor(*process.log, 1), fine(*process.log, 4);
  ASSERT_EQ(rest(cursor), numbered(1, 5));
  auto waiting = start(process.io, cursor.next(100));
  auto also = start(process.io, fine.next(40));
  poll(process.io);
  ASSERT_TRUE(also.done());
  process.truncate(4);
  ASSERT_TRUE(run_until(process.io, [&] { return waiting.done(); }));
  EXPECT_EQ(waiting.error(), errc::diverged);
  process.write_up_to(6, 2);
  EXPECT_EQ(rest(fine), numbered(5, 6));
  process.close();
}

TEST_P(log_cursor, keeps_waiting_when_only_later_records_are_truncated) {
  log_process process(disk, options());
  process.opened().write_up_to(5);
  process.append_up_to(9);
  cursor_type cursor(*process.log, 1);
  while (cursor.next_index() <= 5) (void)cursor.try_next(1);
  process.truncate(5);
  auto waiting = start(process.io, cursor.next(100));
  poll(process.io);
  EXPECT_FALSE(waiting.done());
  process.write_up_to(6, 2);
  ASSERT_TRUE(run_until(process.io, [&] { return waiting.done(); }));
  EXPECT_EQ(payloads(waiting.result()), numbered(6, 6));
  process.close();
}

TEST_P(log_cursor, that_has_read_nothing_fails_when_its_start_is_truncated) {
  log_process process(disk, options());
  process.opened().write_up_to(5);
  cursor_type at_end(*process.log, 6), within(*process.log, 3);
  process.truncate(3);
  EXPECT_EQ(error_of([&] { (void)next(process, at_end); }), errc::diverged);
  EXPECT_EQ(rest(within), numbered(3, 3)) << "it has seen nothing that is gone";
  process.close();
}

TEST_P(log_cursor, fails_when_the_log_was_reset) {
  for (const index_t begin : {index_t{0}, index_t{3}, index_t{12}, index_t{500}}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(15);
    cursor_type cursor(*process.log, 1);
    ASSERT_EQ(payloads(cursor.try_next(200)).back(), "r5");
    process.reset({2, begin, 9});
    process.write_up_to(begin + 12, 2);
    const error_code ec = error_of([&] { (void)next(process, cursor); });
    EXPECT_EQ(ec, begin > 5 ? errc::compacted : errc::diverged) << begin;
    process.close();
  }
}

TEST_P(log_cursor, may_start_at_most_one_index_after_the_end) {
  log_process process(disk, options());
  process.opened().write_up_to(5);
  cursor_type at_end(*process.log, 6), beyond(*process.log, 7);
  EXPECT_TRUE(at_end.try_next(100).empty());
  EXPECT_EQ(error_of([&] { (void)beyond.try_next(100); }), errc::out_of_range);
  process.close();
}

TEST_P(log_cursor, that_was_cancelled_has_read_nothing_and_may_go_on) {
  log_process process(disk, options());
  process.opened().write_up_to(1);
  cursor_type cursor(*process.log, 2);
  auto waiting = start(process.io, cursor.next(100));
  poll(process.io);
  waiting.cancel();
  ASSERT_TRUE(run_until(process.io, [&] { return waiting.done(); }));
  EXPECT_TRUE(is_cancelled(waiting.error()));
  process.write_up_to(3);
  EXPECT_EQ(next(process, cursor), numbered(2, 3));
  process.close();
}

TEST_P(log_cursor, that_waits_fails_when_the_log_is_closed) {
  log_process process(disk, options());
  process.opened().write_up_to(1);
  cursor_type cursor(*process.log, 2);
  auto waiting = start(process.io, cursor.next(100));
  poll(process.io);
  process.close();  // and destroyed
  ASSERT_TRUE(waiting.done()) << "close() waited for it";
  EXPECT_EQ(waiting.error(), errc::closed);
}

TEST_P(log_cursor, that_waits_gets_what_close_flushes) {
  log_process process(disk, options());
  process.opened();
  cursor_type cursor(*process.log, 1);
  auto waiting = start(process.io, cursor.next(1000));
  poll(process.io);
  process.append_up_to(3);
  run(process.io, process.log->close());
  ASSERT_TRUE(run_until(process.io, [&] { return waiting.done(); }));
  if (!waiting.failed()) {
    EXPECT_EQ(payloads(waiting.result()), numbered(1, 3));
  }
}

TEST_P(log_cursor, reads_the_acknowledged_records_of_a_failed_log_and_then_fails) {
  log_process process(disk, options());
  process.opened().write_up_to(25);
  cursor_type cursor(*process.log, 1);
  cursor_type waits(*process.log, 26);
  auto waiting = start(process.io, waits.next(100));
  poll(process.io);
  disk.inject({.kinds = {op_kind::pwrite}, .path_contains = "/log/0", .how_often = times::from_then_on});
  process.append_up_to(26);
  EXPECT_EQ(error_of([&] { process.durable(); }), errc::log_failed);
  ASSERT_TRUE(run_until(process.io, [&] { return waiting.done(); }));
  EXPECT_EQ(waiting.error(), errc::log_failed);
  EXPECT_EQ(rest(cursor), numbered(1, 25));
  EXPECT_EQ(error_of([&] { (void)next(process, cursor); }), errc::log_failed);
  (void)error_of([&] { run(process.io, process.log->close()); });
}

awaitable<void> tail_the_log(cursor_type cursor, std::size_t max_bytes, index_t upto, strings& into) {
  while (cursor.next_index() <= upto) {
    const record_batch batch = co_await cursor.next(max_bytes);
    EXPECT_LE(batch.count() == 1 ? 0 : batch.bytes().size(), max_bytes);
    for (const std::string& each : payloads(batch)) into.push_back(each);
  }
}

awaitable<void> write_numbered(log_process::log_type& log, index_t upto) {
  while (log.last().index < upto) {
    const std::string payload = "r" + std::to_string(log.last().index + 1);
    const position at = log.append(1, as_bytes(payload));
    if (at.index % 3 == 0) co_await log.durable(at.index);
  }
  co_await log.durable(upto);
}

TEST_P(log_cursor, follows_a_writer_live) {
  log_process process(disk, options());
  process.opened();
  std::vector<strings> found(6);
  std::vector<started<void>> readers;
  for (std::size_t i = 0; i < found.size(); ++i) {
    const visibility seen = i % 2 ? visibility::durable : visibility::staged;
    readers.push_back(start(process.io, tail_the_log(cursor_type(*process.log, 1, seen), 40 + 60 * i, 200, found[i])));
  }
  auto writing = start(process.io, write_numbered(*process.log, 200));
  for (auto& each : readers) {
    ASSERT_TRUE(run_until(process.io, [&] { return each.done(); }));
    each.result();
  }
  for (const strings& each : found) EXPECT_EQ(each, numbered(1, 200));
  ASSERT_TRUE(run_until(process.io, [&] { return writing.done(); }));
  process.close();
}

}  // namespace
}  // namespace lockstep::test
