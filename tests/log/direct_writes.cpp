// append_log on a disk that takes direct writes. The log's other tests run on such a disk too: see
// tests_direct_writes().
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/cursor.hpp"
#include "lockstep/log/scrubber.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

namespace lockstep::test {
namespace {

class direct_writes : public testing::Test {
 protected:
  direct_writes() {
    disk.allow_direct_writes(true);
    options.segment_bytes = 16 << 20;
    options.prewrite_bytes = 16 << 10;
  }

  static std::string text(std::size_t bytes, index_t index) {
    return std::string(bytes, static_cast<char>('a' + index % 26));
  }

  /// Appends a record, and holds its write.
  void begin_write(log_process& process, const std::string& payload) {
    disk.hold_syncs();
    process.append(payload);
    ASSERT_TRUE(run_until(process.io, [&] { return disk.held_syncs() != 0; }));
  }
  [[nodiscard]] op last_write_to(index_t segment) const {
    const auto& all = disk.history();
    return *std::find_if(all.rbegin(), all.rend(), [&](const op& each) {
      return each.kind == op_kind::pwrite && each.path.find(log_files::numbered(segment, "")) != std::string::npos;
    });
  }
  [[nodiscard]] bool was_direct(index_t segment = 1) const {
    const op write = last_write_to(segment);
    return write.offset % sim::page_size == 0 && write.length % sim::page_size == 0;
  }

  faulty_disk disk;
  log_options options;
};

TEST_F(direct_writes, torn_at_any_sectors_they_keep_the_synced_records_of_their_first_page) {
  sim::random_stream random(1);
  strings written;
  for (int incarnation = 0; incarnation < 3; ++incarnation) {  // a later one reads that page from the file
    log_process process(disk, options);
    process.opened();
    for (int i = 0; i < 8; ++i) {
      const strings synced = written;
      begin_write(process, written.emplace_back(text(random.below(3000), written.size())));
      ASSERT_TRUE(was_direct());
      for_each_crash_image(disk, 30, [&](faulty_disk& image, const std::string& which) {
        const strings found = recovered(image, options);
        EXPECT_TRUE(found == synced || found == written) << which;
      });
      disk.release_syncs();
      process.durable();
    }
    process.close();
  }
}

TEST_F(direct_writes, take_turns_with_large_writes_through_the_cache) {
  log_process process(disk, options);
  process.opened();
  strings written;
  for (const std::size_t bytes : {100U, 1'500'001U, 100U, 1'000'000U, 4064U, 0U}) {
    process.append(written.emplace_back(text(bytes, written.size())));
    process.durable();
    EXPECT_EQ(was_direct(), bytes < 1 << 20) << bytes;
  }
  faulty_disk image = disk.power_loss(sim::power_cut());
  EXPECT_TRUE(recovered(image, options) == written);
  process.close();
}

TEST_F(direct_writes, an_unreadable_first_page_makes_that_write_go_through_the_cache) {
  log_process(disk, options).opened().write_up_to(3);
  log_process process(disk, options);
  process.opened();
  disk.inject({.kinds = {op_kind::pread}});
  process.write_up_to(4);
  EXPECT_FALSE(was_direct());
  process.write_up_to(5);
  EXPECT_TRUE(was_direct());
  process.close();
  EXPECT_EQ(recovered(disk, options), numbered(1, 5));
}

TEST_F(direct_writes, appends_beyond_the_reserved_space_begin_a_segment_instead_of_waiting_for_the_file) {
  log_process process(disk, options);
  process.opened();
  strings written;
  begin_write(process, written.emplace_back("first"));
  const std::size_t before = disk.history().size();
  while (written.size() < 10) process.append(written.emplace_back(text(1 << 20, written.size())));
  for (const op& each : std::span(disk.history()).subspan(before))
    EXPECT_EQ(each.path.find(log_files::numbered(1, "")), std::string::npos) << each.description();
  disk.release_syncs();
  process.durable();
  EXPECT_EQ(process.log->segment_count(), 2U);
  process.close();
  EXPECT_TRUE(recovered(disk, options) == written);
}

TEST_F(direct_writes, a_steady_load_fills_its_segments) {
  log_process process(disk, options);
  process.opened();
  for (index_t i = 0; i < 12; ++i) {
    begin_write(process, text(500'000, i));
    process.append(text(500'000, i));
    disk.release_syncs();
    process.durable();
  }
  EXPECT_EQ(process.log->segment_count(), 1U);
  process.close();
}

TEST_F(direct_writes, are_not_used_where_space_cannot_be_reserved_ahead) {
  const auto writes_directly = [](const log_options& with, const auto& prepare) {
    faulty_disk own;
    own.allow_direct_writes(true);
    log_process process(own, with);
    prepare(own, *process.opened().log);
    process.write_up_to(1);
    const bool does = process.log->writes_directly();
    process.close();
    return does;
  };
  const auto as_it_is = [](auto&, auto&) {};
  EXPECT_TRUE(writes_directly(options, as_it_is));
  EXPECT_FALSE(writes_directly(options, [](auto&, auto& log) { log.save_space(true); }));
  EXPECT_FALSE(writes_directly(options, [](faulty_disk& own, auto&) {
    own.inject({.kinds = {op_kind::allocate}, .error = generic_error(std::errc::not_supported)});
  }));
  options.reserve_bytes = 1 << 20;
  EXPECT_FALSE(writes_directly(options, as_it_is));
}

struct kept_copy : log_copy {
  explicit kept_copy(bytes_view all) : log_copy("a copy") { records.append(all); }
  awaitable<byte_buffer> records_after(position /*previous*/) override {
    on_call();
    co_return std::move(records);
  }

  byte_buffer records;
  std::function<void()> on_call;
};

TEST_F(direct_writes, a_repair_waits_for_the_write_in_progress_and_the_next_write_keeps_it) {
  log_process(disk, options).opened().write_up_to(3);
  log_process process(disk, options);
  process.opened();
  log_process::log_type::read_place place;
  const auto copy = std::make_shared<kept_copy>(process.log->read(place, 1000).bytes());
  copy->on_call = [&] {  // that write has the damaged bytes
    disk.hold_syncs();
    process.append_up_to(4);
    while (disk.held_syncs() == 0) process.io.poll_one();
  };
  disk.flip_bit(segment_path(1), log_format::segment_header_bytes + log_format::record_header_bytes);
  basic_scrubber<faulty_env> scrubber(process.env, *process.log);
  scrubber.add(copy);
  auto scrubbing = start(process.io, scrubber.run());
  scrubber.suspect(1);
  poll(process.io);
  ASSERT_EQ(process.log->last().index, 4U);
  disk.release_syncs();
  ASSERT_TRUE(run_until(process.io, [&] { return scrubber.repairs() == 1; }));
  process.write_up_to(5);
  scrubbing.cancel();
  ASSERT_TRUE(run_until(process.io, [&] { return scrubbing.done(); }));
  process.close();
  EXPECT_EQ(recovered(disk, options), numbered(1, 5));
}

TEST_F(direct_writes, each_piece_is_loaded_once_and_only_near_the_reader) {
  options.hot_tail_bytes = 0;
  log_process process(disk, options);
  process.opened();
  for (index_t i = 1; i <= 55; ++i) process.durable(process.append(text(100'000, i)).index);
  auto& log = *process.log;
  ASSERT_TRUE(log.must_load(25, 1));
  run(process.io, log.load(25, 1));
  EXPECT_FALSE(log.must_load(25, 1));
  EXPECT_TRUE(log.must_load(25, 1 << 20));
  EXPECT_TRUE(log.must_load(5, 1));
  run(process.io, log.load(55, SIZE_MAX));
  EXPECT_FALSE(log.must_load(55, SIZE_MAX));  // the rest is still being written
  EXPECT_FALSE(log.must_load(56, 1));
  run(process.io, log.close());
  EXPECT_FALSE(log.must_load(5, 1));
}

// Otherwise a follower would get one piece for each write of a slow disk, and fall further behind.
TEST_F(direct_writes, a_lagging_cursor_does_not_wait_for_a_write) {
  options.hot_tail_bytes = 0;
  log_process process(disk, options);
  process.opened();
  for (index_t i = 1; i <= 50; ++i) process.durable(process.append(text(100'000, i)).index);
  begin_write(process, "held");
  ASSERT_TRUE(process.log->must_load(2, 1));
  basic_cursor<faulty_env> lagging(*process.log, 2);
  EXPECT_TRUE(payloads(run(process.io, lagging.next(1))) == strings{text(100'000, 2)});
  EXPECT_FALSE(process.log->must_load(2, 1));
  disk.release_syncs();
  process.close();
}

// That would take long without the page cache.
TEST_F(direct_writes, a_reader_does_not_walk_a_segment_from_its_beginning) {
  options.hot_tail_bytes = 0;
  log_process process(disk, options);
  process.opened();
  for (index_t i = 1; i <= 40; ++i) {
    process.append(text(50'000, i));
    process.durable();
  }
  disk.flip_bit(segment_path(1), log_format::segment_header_bytes);
  for (index_t i = 10; i <= 40; ++i) {
    log_process::log_type::read_place place;
    place.next = i;
    EXPECT_TRUE(payloads(process.log->read(place, 1)) == strings{text(50'000, i)}) << i;
  }
  process.close();
}

TEST_F(direct_writes, a_reader_walks_the_records_of_an_earlier_process_only_once) {
  options.hot_tail_bytes = 0;
  for (const index_t last : {40U, 50U}) {
    log_process process(disk, options);
    process.opened();
    while (process.log->last().index < last) process.durable(process.append(text(50'000, 0)).index);
    if (last == 50) {
      log_process::log_type::read_place first, second;
      first.next = 39;
      second.next = 30;
      ASSERT_FALSE(process.log->read(first, 1).empty());
      disk.flip_bit(segment_path(1), log_format::segment_header_bytes);
      EXPECT_EQ(process.log->read(second, 1).first(), 30U);
    }
    process.close();
  }
}

}  // namespace
}  // namespace lockstep::test
