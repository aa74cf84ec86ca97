// append_log: read() from memory and from files.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::test {
namespace {

TEST(append_log_read, of_durable_records_does_not_see_staged_ones) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(3);
  process.append_up_to(5);
  EXPECT_EQ(process.contents(visibility::durable), numbered(1, 3));
  EXPECT_EQ(process.contents(visibility::staged), numbered(1, 5));
  process.durable();
  EXPECT_EQ(process.contents(visibility::durable), numbered(1, 5));
  process.close();
}

TEST(append_log_read, takes_as_many_records_as_fit_and_at_least_one) {
  faulty_disk disk;
  log_options options = small_options();
  options.chunk_bytes = options.hot_tail_bytes = 1 << 20;
  log_process process(disk, options);
  process.opened().write_up_to(6);
  for (const bool from_memory : {true, false}) {
    if (!from_memory) {
      process.close();
      process.opened();
    }
    const auto count = [&](std::size_t max_bytes) {
      log_process::log_type::read_place place;
      return process.log->read(place, max_bytes).count();
    };
    EXPECT_EQ(count(0), 1u);
    EXPECT_EQ(count(39), 1u);
    EXPECT_EQ(count(79), 1u);
    EXPECT_EQ(count(80), 2u);
    EXPECT_EQ(count(240), 6u);
    EXPECT_EQ(count(1 << 20), 6u);
  }
  process.close();
}

TEST(append_log_read, keeps_recent_records_in_memory_only_while_it_has_readers) {
  faulty_disk disk;
  log_process process(disk);
  const auto is_in_memory = [&](index_t index) {
    log_process::log_type::read_place place;
    place.next = index;
    EXPECT_EQ(payloads(process.log->read(place, 1)), numbered(index, index));
    return place.reader == nullptr;
  };
  process.opened().write_up_to(10);
  EXPECT_TRUE(is_in_memory(3));
  process.write_up_to(40);
  EXPECT_FALSE(is_in_memory(33));
  process.write_up_to(50);
  EXPECT_TRUE(is_in_memory(43));
  process.close();
}

TEST(append_log_read, starts_anywhere_in_memory_and_on_disk) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(35);
  for (const bool from_memory : {true, false}) {
    if (!from_memory) {
      process.close();
      process.opened();
    }
    for (index_t first = 1; first <= 35; ++first) {
      for (const std::size_t max_bytes : std::initializer_list<std::size_t>{1, 100, 100000}) {
        strings found;
        log_process::log_type::read_place place;
        place.next = first;
        for (;;) {
          const record_batch batch = process.log->read(place, max_bytes);
          if (batch.empty()) break;
          EXPECT_EQ(batch.first(), first + found.size());
          for (const std::string& each : payloads(batch)) found.push_back(each);
        }
        ASSERT_EQ(found, numbered(first, 35)) << first << " " << max_bytes;
      }
    }
  }
  process.close();
}

TEST(append_log_read, remembers_the_chain_of_what_it_returned_last) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(23);
  process.append_up_to(25);
  for (const visibility seen : {visibility::durable, visibility::staged}) {
    for (const std::size_t max_bytes : std::initializer_list<std::size_t>{1, 90, 100000}) {
      log_process::log_type::read_place place;
      while (!process.log->read(place, max_bytes, seen).empty()) {
        ASSERT_EQ(place.chain, process.log->position_at(place.next - 1)->chain) << place.next;
      }
    }
  }
  process.close();
}

TEST(append_log_read, outside_the_log_is_an_error) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(25);
  process.compact(15);
  log_process::log_type::read_place place;
  place.next = 10;
  EXPECT_EQ(error_of([&] { (void)process.log->read(place, 100); }), errc::compacted);
  place.next = 27;
  EXPECT_EQ(error_of([&] { (void)process.log->read(place, 100); }), errc::out_of_range);
  place.next = 26;
  EXPECT_TRUE(process.log->read(place, 100).empty());
  process.close();
}

TEST(append_log_read, notices_a_damaged_header_in_a_sealed_segment) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(25);
  disk.flip_bit(segment_path(1), log_format::segment_header_bytes + 4 * 40 + 8);
  log_process::log_type::read_place place;
  EXPECT_EQ(process.log->read(place, 100000).last(), 4u);
  EXPECT_EQ(error_of([&] { (void)process.log->read(place, 100000); }), errc::corrupt);
  EXPECT_EQ(error_of([&] { (void)process.log->read(place, 100000); }), errc::corrupt) << "also when asked again";
  place.next = 8;
  EXPECT_EQ(error_of([&] { (void)process.log->read(place, 100000); }), errc::corrupt)
      << "later records cannot be located";
  process.close();
}

TEST(append_log_read, of_a_file_that_is_gone_is_an_error_that_names_it) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(25);
  error_code ec;
  process.env.remove(segment_path(1), ec);
  log_process::log_type::read_place place;
  try {
    (void)process.log->read(place, 100);
    ADD_FAILURE() << "read a file that is gone";
  } catch (const system_error& error) {
    EXPECT_EQ(error.code(), std::errc::no_such_file_or_directory);
    EXPECT_NE(std::string(error.what()).find(segment_path(1)), std::string::npos) << error.what();
  }
  process.close();
}

}  // namespace
}  // namespace lockstep::test
