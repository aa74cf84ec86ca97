#include "lockstep/log/file_cursor.hpp"

#include "lockstep/log/append_log.hpp"

#include "run.hpp"
#include "temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

namespace lockstep {
namespace {

using namespace std::chrono_literals;

// The writer and the reader share only the directory.
class file_cursor_test : public testing::Test {
 protected:
  static log_options small_segments() {
    log_options options;
    options.segment_bytes = log_format::segment_header_bytes + 1000;
    options.sync_where = sync_on::caller;
    options.reserve_bytes = 0;
    options.prewrite_bytes = 0;
    return options;
  }
  ~file_cursor_test() override { close(); }

  void open() { log = std::move(test::run(io, append_log::open(env, where, small_segments())).log); }
  void close() {
    if (log) test::run(io, log->close());
    log.reset();
  }
  void write(int count, epoch_t epoch = 1) {
    for (; count != 0; --count) {
      const std::string text = "record " + std::to_string(log->last().index + 1) + " of " + std::to_string(epoch);
      log->append(epoch, as_bytes(text));
    }
    test::run(io, log->durable(log->last().index));
  }

  // Reads all available records, in small batches.
  static std::vector<std::string> read(file_cursor& from, std::size_t max_bytes = 200) {
    std::vector<std::string> texts;
    for (record_batch batch = from.try_next(max_bytes); !batch.empty(); batch = from.try_next(max_bytes)) {
      for (const record each : batch) texts.emplace_back(as_text(each.payload));
    }
    return texts;
  }
  static std::vector<std::string> expected(index_t first, index_t last, epoch_t epoch = 1) {
    std::vector<std::string> texts;
    for (; first <= last; ++first) texts.push_back("record " + std::to_string(first) + " of " + std::to_string(epoch));
    return texts;
  }

  asio::io_context io{1};
  real::env env{io.get_executor()};
  test::temporary_directory directory;
  const std::string where = directory.file("log");
  std::unique_ptr<append_log> log;
};

TEST_F(file_cursor_test, keeps_a_small_limit) {
  open();
  write(10);
  file_cursor reader(env, where, 1);
  EXPECT_EQ(reader.try_next(1).count(), 1U);
  EXPECT_EQ(reader.try_next(100).count(), 2U);
}

TEST_F(file_cursor_test, reads_existing_records_and_then_new_ones) {
  open();
  write(100);
  file_cursor reader(env, where, 1);
  EXPECT_EQ(read(reader), expected(1, 100));
  EXPECT_TRUE(read(reader).empty());
  write(1);
  write(50);
  EXPECT_EQ(read(reader), expected(101, 151));
  file_cursor from_the_middle(env, where, 77);
  EXPECT_EQ(read(from_the_middle, 1 << 20), expected(77, 151));
}

TEST_F(file_cursor_test, waits_for_the_next_record) {
  open();
  file_cursor reader(env, where, 3);
  auto next = test::start(io, reader.next(1000));
  write(2);
  test::run_for(io, 30ms);
  EXPECT_FALSE(next.done());
  write(1);
  ASSERT_TRUE(test::run_until(io, [&] { return next.done(); }));
  EXPECT_EQ(next.result().first(), 3U);
  auto cancelled = test::start(io, reader.next(1000));
  test::run_for(io, 5ms);
  cancelled.cancel();
  ASSERT_TRUE(test::run_until(io, [&] { return cancelled.done(); }));
  EXPECT_EQ(cancelled.error(), asio::error::operation_aborted);
}

TEST_F(file_cursor_test, returns_nothing_that_a_power_loss_could_lose) {
  open();
  write(3);
  log->append(1, as_bytes("staged"));
  file_cursor reader(env, where, 1);
  EXPECT_EQ(read(reader), expected(1, 3));
}

TEST_F(file_cursor_test, goes_on_when_the_writer_was_started_again) {
  open();
  write(7);
  file_cursor reader(env, where, 1);
  EXPECT_EQ(read(reader), expected(1, 7));
  close();
  open();
  write(40);
  EXPECT_EQ(read(reader), expected(8, 47));
}

TEST_F(file_cursor_test, keeps_its_place_while_earlier_files_are_compacted_and_recycled) {
  open();
  file_cursor reader(env, where, 1);
  std::vector<std::string> all;
  for (int round = 0; round < 50; ++round) {
    write(17);
    const std::vector<std::string> more = read(reader);
    all.insert(all.end(), more.begin(), more.end());
    test::run(io, log->sync());
    (void)test::run(io, log->compact_prefix(log->last().index));
  }
  EXPECT_EQ(all, expected(1, 50 * 17));
}

TEST_F(file_cursor_test, fails_when_its_next_record_was_compacted) {
  open();
  write(5);
  file_cursor reader(env, where, 1);
  EXPECT_EQ(read(reader), expected(1, 5));
  write(100);
  test::run(io, log->sync());
  (void)test::run(io, log->compact_prefix(90));
  EXPECT_EQ(test::error_of([&] { (void)read(reader); }), errc::compacted);
  file_cursor late(env, where, 1);
  EXPECT_EQ(test::error_of([&] { (void)read(late); }), errc::compacted);
}

TEST_F(file_cursor_test, fails_when_a_returned_record_was_truncated) {
  open();
  write(60);
  for (const int rewritten : {0, 10, 100}) {
    file_cursor reader(env, where, 1);
    const std::size_t before = log->last().index;
    EXPECT_EQ(read(reader).size(), before);
    test::run(io, log->truncate_suffix(before - 10));
    if (rewritten != 0) write(rewritten, static_cast<epoch_t>(rewritten));
    EXPECT_EQ(test::error_of([&] { (void)read(reader); }), errc::diverged) << rewritten;
  }
}

TEST_F(file_cursor_test, reads_records_that_are_larger_than_a_batch) {
  open();
  const std::string large(100'000, 'x');
  for (int i = 0; i < 3; ++i) log->append(1, as_bytes(large));
  test::run(io, log->durable(3));
  file_cursor reader(env, where, 1);
  const std::vector<std::string> all = read(reader, 10);
  ASSERT_EQ(all.size(), 3U);
  EXPECT_EQ(all[2], large);
}

TEST_F(file_cursor_test, damage_is_not_taken_for_the_end) {
  open();
  write(100);
  close();
  const std::string file = log_files::join(where, log_files::segment_name(1));
  error_code ec;
  auto segment = env.open(file, open_mode::read_write, ec);
  const bytes_view zeros = as_bytes(std::string_view("\0\0\0\0\0\0\0\0", 8));
  segment.pwrite(log_format::segment_header_bytes + 100, {&zeros, 1}, ec);
  ASSERT_FALSE(ec);
  file_cursor reader(env, where, 1);
  EXPECT_EQ(test::error_of([&] { (void)read(reader); }), errc::corrupt);
}

TEST_F(file_cursor_test, continues_after_the_repair_of_damage_around_its_place) {
  open();
  write(10);
  file_cursor reader(env, where, 1);
  ASSERT_EQ(reader.try_next(200).last(), 4U);
  error_code ec;
  auto segment = env.open(log_files::join(where, log_files::segment_name(1)), open_mode::read_write, ec);
  constexpr std::size_t at = log_format::segment_header_bytes + 100;
  const auto overwrite = [&](bytes_view bytes) { segment.pwrite(at, {&bytes, 1}, ec); };
  std::vector<std::byte> intact(200);
  ASSERT_EQ(segment.pread(at, intact, ec), intact.size());
  overwrite(std::vector<std::byte>(intact.size()));
  EXPECT_EQ(test::error_of([&] { (void)read(reader); }), errc::corrupt);
  overwrite(intact);
  EXPECT_EQ(read(reader), expected(5, 10));
}

TEST_F(file_cursor_test, the_error_names_a_missing_log) {
  file_cursor reader(env, where, 1);
  EXPECT_EQ(test::error_of([&] { (void)read(reader); }), std::errc::no_such_file_or_directory);
}

}  // namespace
}  // namespace lockstep
