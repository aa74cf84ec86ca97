// append_log: opening, closing, and destruction without close().
#include "lockstep/log/append_log.hpp"

#include "leftovers.hpp"
#include "process.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::test {
namespace {

TEST(append_log_open, makes_the_directory_and_syncs_its_parent) {
  faulty_disk disk;
  log_process process(disk);
  EXPECT_EQ(process.open().verdict, log_verdict::clean);
  process.write_up_to(1);
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(recovered(after), numbered(1, 1));
  process.close();
}

TEST(append_log_open, in_an_unsynced_directory_syncs_its_parent) {
  faulty_disk disk;
  log_process process(disk);
  error_code ec;
  process.env.create_directory("/log", ec);
  process.opened().write_up_to(1);
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(recovered(after), numbered(1, 1));
  process.close();
}

TEST(append_log_open, of_a_path_with_a_slash_at_its_end_syncs_the_parent_too) {
  faulty_disk disk;
  disk.make_directory("/data");
  log_process process(disk);
  process.log = run(process.io, log_process::log_type::open(process.env, "/data/log/", process.options)).log;
  process.write_up_to(1);
  process.close();
  faulty_disk after = disk.power_loss(power_cut{});
  log_process second(after);
  second.log = run(second.io, log_process::log_type::open(second.env, "/data/log", second.options)).log;
  EXPECT_EQ(second.contents(), numbered(1, 1));
  second.close();
}

TEST(append_log_open, without_a_parent_directory_fails) {
  faulty_disk disk;
  log_process process(disk);
  EXPECT_EQ(error_of([&] { run(process.io, log_process::log_type::open(process.env, "/no/log", process.options)); }),
            std::errc::no_such_file_or_directory);
}

TEST(append_log_open, of_a_locked_directory_names_the_holders_pid) {
  faulty_disk disk;
  log_process holder(disk);
  holder.opened();
  log_process other(disk);
  try {
    other.open();
    ADD_FAILURE() << "opened twice";
  } catch (const system_error& error) {
    EXPECT_EQ(error.code(), errc::log_locked);
    EXPECT_NE(std::string(error.what()).find("/log is locked by pid " + std::to_string(holder.env.pid())),
              std::string::npos)
        << error.what();
  }
  holder.close();
  other.opened().close();
}

TEST(append_log_open, again_after_each_close_continues_the_log) {
  faulty_disk disk;
  for (index_t i = 1; i <= 25; ++i) {
    log_process process(disk);
    EXPECT_EQ(process.open().verdict, log_verdict::clean);
    process.write_up_to(i);
    process.close();
  }
  EXPECT_EQ(recovered(disk), numbered(1, 25));
}

TEST(append_log_open, truncates_and_reports_a_torn_tail) {
  faulty_disk disk;
  {
    log_process process(disk);
    process.opened().write_up_to(3);
    const std::uint64_t rewritten = process.log->writes_directly() ? 3 * 40 : 0;
    disk.crash_at(0, rewritten + 50);  // in the next write: one record and a quarter
    process.append_up_to(6);
    EXPECT_THROW(process.durable(), system_error);
  }
  faulty_disk image = disk.process_crash();
  log_process process(image);
  const recovery_report report = process.open();
  EXPECT_EQ(report.verdict, log_verdict::torn_tail);
  EXPECT_EQ(report.truncated_from, 5u);
  EXPECT_EQ(report.last_good.index, 4u);
  EXPECT_EQ(process.contents(), numbered(1, 4));
  process.write_up_to(6);
  process.close();
  EXPECT_EQ(recovered(image), numbered(1, 6));
}

TEST(append_log_open, of_a_log_that_never_syncs_keeps_no_recycled_file) {
  faulty_disk disk;
  const log_options options = small_options(sync_policy::never);
  {
    log_process process(disk, options);
    process.opened().write_up_to(15);
    process.sync();
    process.compact(11);
    process.close();
  }
  const std::string recycled = "/log/" + log_files::numbered(1, log_files::recycled_suffix);
  ASSERT_TRUE(disk.exists(recycled));
  EXPECT_EQ(recovered(disk, options), numbered(11, 15));
  EXPECT_FALSE(disk.exists(recycled, view::durable)) << "after a power loss, it could hold lost records";
}

TEST(append_log_open, needs_no_space_after_a_close_even_if_the_last_segment_is_empty) {
  faulty_disk disk;
  {
    log_process process(disk);
    process.opened().write_up_to(3);
    process.reset(process.log->last());
    process.close();
  }
  disk.set_capacity(disk.used());
  log_process process(disk);
  EXPECT_EQ(process.opened().log->last().index, 3u);
  process.close();
}

TEST(append_log_open, reads_only_the_headers_of_sealed_segments) {
  faulty_disk disk;
  {
    log_process process(disk);
    process.opened().write_up_to(95);
    process.close();
  }
  log_process process(disk);
  const auto maps = disk.operations(op_kind::map);
  process.opened();
  EXPECT_EQ(process.log->segment_count(), 10u);
  EXPECT_LE(disk.operations(op_kind::map) - maps, 2u) << "the last segment, to scan it and to rewrite it";
  std::uint64_t bytes = 0;
  for (const op& each : disk.history()) {
    if (each.kind == op_kind::pread) bytes += each.length;
  }
  EXPECT_LE(bytes, 13 * log_format::segment_header_used);
  process.close();
}

TEST(append_log_open, below_an_index_known_durable_is_corrupt) {
  faulty_disk disk;
  log_options options = small_options();
  {
    log_process process(disk, options);
    process.opened().write_up_to(5);
    process.close();
  }
  options.known_durable = 6;
  log_process process(disk, options);
  const recovery_report report = process.open();
  EXPECT_EQ(report.verdict, log_verdict::corrupt);
  EXPECT_EQ(report.rule, corruption::known_durable);
  process.options.known_durable = 5;
  process.opened().close();
}

TEST(append_log_open, of_a_new_log_that_begins_at_the_index_known_durable_is_clean) {
  faulty_disk disk;
  log_options options = small_options();
  options.start = {1, 100, 7};
  options.known_durable = 100;  // a snapshot covers it
  log_process process(disk, options);
  EXPECT_EQ(process.open().verdict, log_verdict::clean);
  process.close();
}

TEST(append_log_open, of_a_corrupt_log_releases_the_directory) {
  faulty_disk disk;
  {
    log_process process(disk);
    process.opened().write_up_to(5);
    process.close();
  }
  disk.flip_bit(segment_path(1), log_format::segment_header_bytes + 40);
  log_process process(disk);
  EXPECT_EQ(process.open().rule, corruption::watermark);
  EXPECT_EQ(process.open().rule, corruption::watermark) << "not locked";
}

TEST(append_log_close, of_an_unused_log_and_twice_and_together) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  auto one = start(process.io, process.log->close());
  auto two = start(process.io, process.log->close());
  EXPECT_TRUE(run_until(process.io, [&] { return one.done() && two.done(); }));
  run(process.io, process.log->close());
  poll(process.io);
  EXPECT_TRUE(process.io.stopped()) << "nothing of it is left to run";
}

TEST_P(every_policy, close_leaves_nothing_to_run_whatever_is_under_way) {
  for (int busy = 0; busy < 40; ++busy) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().append_up_to(15);
    auto waiting = start(process.io, process.log->durable(15));
    auto syncing = start(process.io, process.log->sync());
    auto cutting = start(process.io, process.log->truncate_suffix(12));
    auto compacting = start(process.io, process.log->compact_prefix(12));
    // A few steps further each time.
    process.io.restart();
    for (int step = 0; step < busy; ++step) process.io.poll_one();
    run(process.io, process.log->close());
    poll(process.io);
    EXPECT_TRUE(process.io.stopped()) << busy;
    EXPECT_TRUE(waiting.done() && syncing.done() && cutting.done() && compacting.done()) << busy;
    process.log.reset();
    const strings found = recovered(fresh, options());
    EXPECT_TRUE(found == numbered(1, 15) || found == numbered(1, 12) || found == numbered(11, 12) ||
                found == numbered(11, 15))
        << testing::PrintToString(found);
  }
}

TEST(append_log_close, ends_all_waits) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  auto reading = start(process.io, process.log->readable(1, visibility::durable));
  auto reading_staged = start(process.io, process.log->readable(1, visibility::staged));
  poll(process.io);
  process.close();
  poll(process.io);
  ASSERT_TRUE(reading.done() && reading_staged.done());
  EXPECT_EQ(reading.result(), errc::closed);
  EXPECT_EQ(reading_staged.result(), errc::closed);
}

TEST(append_log_close, first_acknowledges_the_records_that_callers_wait_for) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().append_up_to(13);
  auto waiting = start(process.io, process.log->durable(13));
  process.close();
  poll(process.io);
  ASSERT_TRUE(waiting.done());
  EXPECT_FALSE(waiting.failed());
}

TEST(append_log_close, throws_the_error_of_the_last_flush_after_releasing_everything) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().append_up_to(3);
  disk.inject({.kinds = {op_kind::datasync}});
  EXPECT_EQ(error_of([&] { run(process.io, process.log->close()); }), disk_error(EIO));
  run(process.io, process.log->close());
  process.log.reset();
  process.opened().close();
}

// Programs that end without close(): their executor never runs again.
void run_some(asio::io_context& io, int steps) {
  io.restart();
  for (int step = 0; step < steps; ++step) io.poll_one();
}

TEST_P(every_policy, a_log_may_be_destroyed_before_its_executor_at_any_step) {
  for (int steps = 0; steps < 60; ++steps) {
    leftovers left;
    {
      faulty_disk fresh;
      left.watch(shared_state(fresh));
      log_process process(fresh, options());
      process.opened().append_up_to(15);
      auto waiting = start(process.io, left.watch(process.log->durable(15)));
      auto syncing = start(process.io, left.watch(process.log->sync()));
      auto cutting = start(process.io, left.watch(process.log->truncate_suffix(12)));
      auto reading = start(process.io, left.watch(process.log->readable(20, visibility::durable)));
      run_some(process.io, steps);
    }
    ASSERT_EQ(left.count(), 0) << "after " << steps << " steps";
  }
}

awaitable<void> keep_a_log(faulty_env& env, log_options options, leftovers& left) {
  auto opened = co_await log_process::log_type::open(env, "/log", options);
  for (int i = 0; i < 15; ++i) opened.log->append(1, as_bytes("payload"));
  auto cutting = start(env.get_executor(), left.watch(opened.log->truncate_suffix(12)));
  auto reading = start(env.get_executor(), left.watch(opened.log->readable(20, visibility::durable)));
  co_await opened.log->sync();
  co_await opened.log->durable(12);
  (void)co_await opened.log->readable(100, visibility::durable);
}

TEST_P(every_policy, a_log_in_a_coroutine_may_be_destroyed_by_its_executor_at_any_step) {
  for (int steps = 0; steps < 120; ++steps) {
    leftovers left;
    {
      faulty_disk fresh;
      left.watch(shared_state(fresh));
      asio::io_context io;
      faulty_env env(io.get_executor(), fresh);
      auto keeping = start(io, left.watch(keep_a_log(env, options(), left)));
      run_some(io, steps);
    }
    ASSERT_EQ(left.count(), 0) << "after " << steps << " steps";
  }
}

}  // namespace
}  // namespace lockstep::test
