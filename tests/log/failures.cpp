// append_log: disks that are full, that fail, and that cannot reserve space.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

#include <cerrno>
#include <string>
#include <vector>

namespace lockstep::test {
namespace {

struct append_log_failures : every_policy {};
INSTANTIATE_TEST_SUITE_P(policies, append_log_failures, policies(), name_of_policy);

fault no_allocate() {
  return {
      .kinds = {op_kind::allocate}, .error = generic_error(std::errc::not_supported), .how_often = times::from_then_on};
}

// --- P3: a file system that cannot reserve space

TEST_P(append_log_failures, p3_space_is_reserved_with_zeros_without_allocate) {
  disk.inject(no_allocate());
  log_process process(disk, options());
  process.opened();
  for (index_t i = 1; i <= 25; ++i) process.write_up_to(i);
  process.append_up_to(57);
  process.durable();
  process.truncate(48);
  process.sync();
  process.compact(25);
  process.write_up_to(75);
  EXPECT_EQ(process.contents(), numbered(21, 75));
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(21, 75));
}

awaitable<void> write_in_bursts(log_process::log_type& log, int bursts, int each, std::vector<std::string>& payloads) {
  for (int burst = 0; burst < bursts; ++burst) {
    position last;
    for (int i = 0; i < each; ++i) {
      const std::string payload = "r" + std::to_string(log.last().index + 1);
      last = log.append(1, as_bytes(payload));
      payloads.push_back(payload);
      if (i % 3 == 2) co_await asio::post(use_awaitable);
    }
    co_await log.durable(last.index);
  }
}

TEST_P(append_log_failures, p3_zeros_never_reach_records_that_are_being_written) {
  for (const std::uint64_t reserve : std::initializer_list<std::uint64_t>{1, 64, 200, 1000}) {
    faulty_disk fresh;
    fresh.inject(no_allocate());
    log_options with = options();
    with.reserve_bytes = reserve;
    log_process process(fresh, with);
    process.opened();
    strings payloads;
    std::vector<started<void>> writers;
    for (int i = 0; i < 3; ++i)
      writers.push_back(start(process.io, write_in_bursts(*process.log, 10, 3 + i, payloads)));
    for (auto& each : writers) {
      ASSERT_TRUE(run_until(process.io, [&] { return each.done(); }));
      each.result();
    }
    ASSERT_EQ(payloads, numbered(1, payloads.size()));
    EXPECT_EQ(process.contents(), payloads) << reserve;
    process.close();
    EXPECT_EQ(recovered(fresh, options()), payloads) << reserve;
  }
}

TEST(append_log_p3, an_append_uses_the_zeros_that_a_failed_one_wrote) {
  // Only part of the first reservation fits, which is enough for small records.
  faulty_disk disk;
  log_options options = small_options();
  options.segment_bytes = 1 << 20;
  options.reserve_bytes = 1 << 20;
  disk.inject(no_allocate());
  log_process process(disk, options);
  process.opened();
  disk.set_capacity(disk.used() + 20 * page_size);
  process.write_up_to(100);
  EXPECT_EQ(process.contents(), numbered(1, 100));
  process.close();
  disk.set_capacity(disk.used() + 20 * page_size);
  EXPECT_EQ(recovered(disk, options), numbered(1, 100));
}

// --- P4: a full disk

TEST_P(append_log_failures, p4_a_full_disk_refuses_the_append_whole_and_takes_it_when_there_is_space) {
  for (const bool can_allocate : {true, false}) {
    for (std::uint64_t pages = 0; pages < 14; ++pages) {
      SCOPED_TRACE(std::to_string(pages) + (can_allocate ? " pages" : " pages, without allocate"));
      faulty_disk fresh;
      if (!can_allocate) fresh.inject(no_allocate());
      log_process process(fresh, options());
      process.opened();
      const std::uint64_t capacity = fresh.used() + pages * page_size;
      fresh.set_capacity(capacity);
      error_code refused;
      index_t last = 0;
      for (int i = 0; i < 100 && !refused; ++i) {
        last = process.log->last().index;
        refused = error_of([&] { process.append_up_to(last + 1); });
        if (!refused && i % 4 == 0) process.durable();
      }
      ASSERT_EQ(refused, std::errc::no_space_on_device);
      ASSERT_EQ(process.log->last().index, last) << "nothing was staged";
      ASSERT_FALSE(process.log->failure());
      // The staged records have reserved space, so they can be written.
      process.durable();
      ASSERT_EQ(process.contents(), numbered(1, last));
      ASSERT_EQ(error_of([&] { process.append_up_to(last + 1); }), std::errc::no_space_on_device) << "still full";

      fresh.set_capacity(capacity + 100 * page_size);
      process.write_up_to(last + 15);
      ASSERT_EQ(process.contents(), numbered(1, last + 15));
      process.close();
      ASSERT_EQ(recovered(fresh, options()), numbered(1, last + 15));
    }
  }
}

TEST_P(append_log_failures, p4_a_full_disk_that_is_restarted_still_has_its_records) {
  log_process process(disk, options());
  process.opened();
  disk.set_capacity(disk.used() + 5 * page_size);
  while (!error_of([&] { process.append_up_to(process.log->last().index + 1); })) process.durable();
  const index_t last = process.log->last().index;
  process.close();
  // open() has no space to rewrite the tail either. It fails, and nothing is lost.
  disk.set_capacity(disk.used());
  const error_code ec = error_of([&] { process.opened().close(); });
  EXPECT_TRUE(!ec || ec == std::errc::no_space_on_device) << ec.message();
  disk.set_capacity(disk.used() + 10 * page_size);
  EXPECT_EQ(recovered(disk, options()), numbered(1, last));
}

TEST_P(append_log_failures, p4_space_that_compaction_frees_is_used) {
  log_options with = options();
  with.recycled_segments = 0;
  log_process process(disk, with);
  process.opened().write_up_to(25);
  process.sync();
  disk.set_capacity(disk.used());
  while (!error_of([&] { process.append_up_to(process.log->last().index + 1); })) process.durable();
  const index_t last = process.log->last().index;
  process.sync();
  process.compact(21);
  process.write_up_to(last + 1);
  EXPECT_EQ(process.contents(), numbered(21, last + 1));
  process.close();
}

// --- F1: a failed write or sync ends the log

/// Checks the log when operation `what` fails while three records are flushed, within the active segment or across a
/// segment boundary.
void expect_f1(const log_options& options, fault what, index_t written, const std::string& named) {
  SCOPED_TRACE(named);
  faulty_disk disk;
  log_process process(disk, options);
  process.opened().write_up_to(written);
  auto reading = start(process.io, process.log->readable(written + 1, visibility::durable));
  disk.inject(what);
  const bool refused = static_cast<bool>(error_of([&] { process.append_up_to(written + 3); }));
  auto waiting = start(process.io, process.log->durable(process.log->last().index));
  auto syncing = start(process.io, process.log->sync());
  ASSERT_TRUE(run_until(process.io, [&] { return syncing.done() && waiting.done(); }));
  ASSERT_EQ(disk.faults_hit(), 1u) << disk.story();
  disk.clear_faults();
  if (!process.log->failure()) {
    // Refused before anything was staged, or not needed by this policy.
    ASSERT_TRUE(refused) << disk.story();
    (void)error_of([&] { run(process.io, process.log->close()); });
    return;
  }
  EXPECT_EQ(process.log->failure(), what.error);
  EXPECT_TRUE(syncing.failed());
  const index_t acked = process.log->acked().index;
  if (acked < written + 3) {
    EXPECT_TRUE(waiting.failed() || refused);
  }

  // Nothing more is written, and nothing acknowledged.
  const std::uint64_t writes = disk.operations(op_kind::pwrite) + disk.operations(op_kind::datasync);
  EXPECT_EQ(error_of([&] { process.append("x"); }), errc::log_failed);
  EXPECT_EQ(error_of([&] { process.sync(); }), errc::log_failed);
  EXPECT_EQ(error_of([&] { process.truncate(1); }), errc::log_failed);
  EXPECT_EQ(error_of([&] { process.compact(1); }), errc::log_failed);
  EXPECT_EQ(error_of([&] { process.reset({}); }), errc::log_failed);
  if (acked < process.log->last().index) {
    EXPECT_EQ(error_of([&] { process.durable(); }), errc::log_failed);
  }
  poll(process.io);
  EXPECT_EQ(process.log->acked().index, acked);
  EXPECT_EQ(disk.operations(op_kind::pwrite) + disk.operations(op_kind::datasync), writes);
  ASSERT_TRUE(reading.done());

  // Acknowledged records stay readable.
  EXPECT_EQ(process.contents(), numbered(1, acked));
  (void)error_of([&] { run(process.io, process.log->close()); });
  EXPECT_EQ(disk.operations(op_kind::pwrite) + disk.operations(op_kind::datasync), writes) << "nor by close()";
  process.log.reset();

  // The reopened log is a prefix that holds all acknowledged records, and accepts more.
  process.opened();
  const strings found = process.contents();
  EXPECT_GE(found.size(), acked);
  EXPECT_EQ(found, numbered(1, found.size()));
  process.write_up_to(written + 20);
  process.close();
  EXPECT_EQ(recovered(disk, options), numbered(1, written + 20));
}

TEST_P(append_log_failures, f1_a_failed_write_or_sync_ends_the_log) {
  for (const int error : {EIO, ENOSPC}) {
    for (const index_t written : {index_t{3}, index_t{9}}) {
      const auto expect = [&](op_kind kind) {
        expect_f1(options(), {.kinds = {kind}, .path_contains = "/log", .error = disk_error(error)}, written,
                  std::string(to_string(kind)) + " after " + std::to_string(written) + ": " + std::to_string(error));
      };
      expect(op_kind::pwrite);
      expect(op_kind::datasync);
      if (written == 9) {  // a segment ends here
        expect(op_kind::create);
        expect(op_kind::rename);
        if (std::get<0>(GetParam()) != sync_policy::never) expect(op_kind::sync_directory);
      }
    }
  }
}

TEST(append_log_f1, every_waiter_is_notified) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  disk.hold_syncs();
  process.append_up_to(1);
  auto in_flight = start(process.io, process.log->durable(1));
  poll(process.io);
  process.append_up_to(2);
  auto queued = start(process.io, process.log->durable(2));
  auto reading = start(process.io, process.log->readable(1, visibility::durable));
  auto reading_staged = start(process.io, process.log->readable(3, visibility::staged));
  auto cutting = start(process.io, process.log->truncate_suffix(0));
  auto compacting = start(process.io, process.log->compact_prefix(2));
  auto resetting = start(process.io, process.log->reset({}));
  auto syncing = start(process.io, process.log->sync());
  poll(process.io);
  disk.release_syncs();
  disk.inject({.kinds = {op_kind::datasync}});
  ASSERT_TRUE(run_until(process.io, [&] { return syncing.done(); }));
  poll(process.io);
  // The sync in flight succeeded; the next one failed.
  ASSERT_TRUE(in_flight.done() && queued.done() && reading.done() && reading_staged.done() && cutting.done() &&
              compacting.done() && resetting.done());
  EXPECT_FALSE(in_flight.failed());
  EXPECT_EQ(queued.error(), errc::log_failed);
  EXPECT_EQ(reading.result(), error_code());
  EXPECT_EQ(reading_staged.result(), errc::log_failed);
  EXPECT_TRUE(cutting.failed() && resetting.failed() && syncing.failed());
  EXPECT_EQ(process.log->acked().index, 1u);
  EXPECT_THROW(run(process.io, process.log->close()), system_error) << "record 2 is lost";
}

TEST(append_log_f1, the_text_names_the_disks_error) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().append("x");
  disk.inject({.kinds = {op_kind::datasync}});
  try {
    process.durable();
    ADD_FAILURE();
  } catch (const system_error& error) {
    EXPECT_EQ(error.code(), errc::log_failed);
    EXPECT_NE(std::string(error.what()).find("Input/output error"), std::string::npos) << error.what();
    EXPECT_NE(std::string(error.what()).find("/log"), std::string::npos) << error.what();
  }
  EXPECT_THROW(run(process.io, process.log->close()), system_error);
}

TEST(append_log_f1, a_failed_background_sync_fails_the_log) {
  for (const sync_policy policy : {sync_policy::interval, sync_policy::never}) {
    faulty_disk disk;
    log_options options = small_options(policy);
    options.sync_interval = std::chrono::milliseconds(1);
    log_process process(disk, options);
    process.opened();
    disk.inject({.kinds = {op_kind::datasync}});
    (void)error_of([&] { process.write_up_to(15); });
    EXPECT_TRUE(run_until(process.io, [&] { return static_cast<bool>(process.log->failure()); }));
    EXPECT_EQ(error_of([&] { process.append("x"); }), errc::log_failed);
    (void)error_of([&] { run(process.io, process.log->close()); });
  }
}

TEST(append_log_f1, a_watermark_that_cannot_be_written_is_no_failure) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  disk.inject({.kinds = {op_kind::pwrite}, .path_contains = "watermark", .how_often = times::from_then_on});
  process.write_up_to(25);
  EXPECT_GT(disk.faults_hit(), 0u);
  process.close();
  disk.clear_faults();
  EXPECT_EQ(recovered(disk), numbered(1, 25)) << "an older watermark is still true";
}

TEST(append_log_f1, a_watermark_that_was_synced_survives_a_power_loss_and_one_that_was_not_need_not) {
  for (const bool synced : {false, true}) {
    SCOPED_TRACE(synced);
    faulty_disk disk;
    log_process process(disk);
    process.opened().write_up_to(5);
    if (synced) run(process.io, process.log->sync_watermark());
    process.write_up_to(7);
    faulty_disk left(disk.power_loss({}));
    const std::vector<std::byte> bytes = *left.bytes(segment_path(1));
    left.replace(segment_path(1), bytes_view(bytes).first(log_format::segment_header_bytes + 50));  // in record 2
    log_process next(left);
    const recovery_report found = next.open();
    EXPECT_EQ(found.verdict, synced ? log_verdict::corrupt : log_verdict::torn_tail);
    EXPECT_EQ(found.last_bad, synced ? 5u : 0u);
    if (next.log) next.close();
    process.close();
  }
}

TEST(append_log_f1, a_log_whose_watermark_cannot_be_synced_has_failed) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(5);
  disk.inject({.kinds = {op_kind::datasync}, .path_contains = "watermark"});
  EXPECT_EQ(error_of([&] { run(process.io, process.log->sync_watermark()); }), std::errc::io_error);
  EXPECT_TRUE(process.log->failure());
  (void)error_of([&] { run(process.io, process.log->close()); });
}

// --- F2: records that open() reads from the page cache need not be on the disk

TEST_P(append_log_failures, f2_what_open_found_in_the_cache_after_a_failed_sync_is_durable_when_it_returns) {
  {
    log_process process(disk, options());
    process.opened().write_up_to(3);
    process.sync();
    process.append_up_to(5);
    // The kernel marks the pages clean: they are in the cache and not on the disk, and no later sync writes them.
    disk.inject({.kinds = {op_kind::datasync}});
    EXPECT_TRUE(error_of([&] { process.sync(); }));
  }
  ASSERT_EQ(recovered(*std::make_unique<faulty_disk>(disk.power_loss(power_cut{})), options()), numbered(1, 3));
  faulty_disk restarted = disk.process_crash();
  log_process process(restarted, options());
  process.opened();
  EXPECT_EQ(process.contents(), numbered(1, 5)) << "from the cache";
  faulty_disk after = restarted.power_loss(power_cut{});
  EXPECT_EQ(recovered(after, options()), numbered(1, 5)) << "a reader may have acted on records 4 and 5";
  process.write_up_to(7);
  process.close();
  EXPECT_EQ(recovered(restarted, options()), numbered(1, 7));
}

TEST_P(append_log_failures, f2_also_when_the_pages_of_several_segments_were_marked_clean) {
  {
    log_process process(disk, options());
    process.opened().write_up_to(3);
    process.sync();
    disk.inject({.kinds = {op_kind::datasync}, .how_often = times::from_then_on});
    (void)error_of([&] { process.append_up_to(28); });
    (void)error_of([&] { process.sync(); });
  }
  disk.clear_faults();
  faulty_disk restarted = disk.process_crash();
  log_process process(restarted, options());
  process.opened();
  const strings found = process.contents();
  EXPECT_GE(found.size(), 3u);
  faulty_disk after = restarted.power_loss(power_cut{});
  EXPECT_EQ(recovered(after, options()), found);
  process.close();
}

// --- F3: an acknowledgement means a completed sync of the bytes and of the directory entry

/// Whether record `index` is on the disk. Finds its file and offset by walking over the cached files.
bool record_is_durable(const faulty_disk& disk, index_t index, const std::string& payload) {
  for (const std::string& name : names(disk, view::durable)) {
    const index_t first = log_files::parse_segment_name(name);
    if (first == 0 || first > index) continue;
    const auto bytes = disk.bytes("/log/" + name, view::durable);
    const auto header = segment_header::decode(*bytes);
    if (!header || header->first_index() != first) continue;
    bool found = false;
    (void)scan_segment(*bytes, *header,
                       [&](const record& each) { found |= each.index == index && as_text(each.payload) == payload; });
    if (found) return true;
  }
  return false;
}

awaitable<void> write_watched(log_process::log_type& log, const faulty_disk& disk, std::string name, int times) {
  for (int i = 0; i < times; ++i) {
    const std::string payload = name + std::to_string(i);
    const position at = log.append(1, as_bytes(payload));
    co_await log.durable(at.index);
    EXPECT_TRUE(record_is_durable(disk, at.index, payload)) << payload << "\n" << disk.story();
  }
}

TEST(append_log_f3, at_each_acknowledgement_the_record_is_on_the_disk_under_its_name) {
  for (const sync_on where : {sync_on::disk_thread, sync_on::caller}) {
    faulty_disk disk;
    log_process process(disk, small_options(sync_policy::always, where));
    process.opened();
    std::vector<started<void>> writers;
    for (const char* name : {"a", "b", "c"}) {
      writers.push_back(start(process.io, write_watched(*process.log, disk, name, 15)));
    }
    for (auto& each : writers) {
      ASSERT_TRUE(run_until(process.io, [&] { return each.done(); }));
      each.result();
    }
    process.compact(30);
    run(process.io, write_watched(*process.log, disk, "recycled", 30));
    process.truncate(52);
    run(process.io, write_watched(*process.log, disk, "cut", 12));
    process.reset({1, 3, 7});
    run(process.io, write_watched(*process.log, disk, "reset", 12));
    process.close();
  }
}

TEST_P(append_log_failures, f3_what_sync_covers_is_on_the_disk_under_its_name) {
  log_process process(disk, options());
  process.opened();
  for (index_t upto = 4; upto <= 40; upto += 4) {
    process.append_up_to(upto);
    process.sync();
    for (index_t i = 1; i <= upto; ++i) ASSERT_TRUE(record_is_durable(disk, i, "r" + std::to_string(i))) << i;
  }
  process.close();
}

TEST_P(append_log_failures, f3_the_watermark_never_names_a_record_that_is_not_on_the_disk) {
  log_process process(disk, options());
  disk.on_operation([&](const op& each) {
    if (each.kind != op_kind::pwrite || each.path != "/log/watermark") return;
    // The previous watermark must be true at this point, even if it was never synced.
    const auto bytes = disk.bytes("/log/watermark");
    const auto named = bytes ? log_codec::decode_watermark(*bytes) : std::nullopt;
    if (named && named->index != 0) {
      EXPECT_TRUE(record_is_durable(disk, named->index, "r" + std::to_string(named->index))) << disk.story();
    }
  });
  process.opened();
  process.write_up_to(15);
  process.append_up_to(37);
  process.truncate(33);
  process.write_up_to(45);
  process.truncate(21);
  process.write_up_to(40);
  process.close();
  process.opened();
  process.write_up_to(55);
  process.close();
}

}  // namespace
}  // namespace lockstep::test
