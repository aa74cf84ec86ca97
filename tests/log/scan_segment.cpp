// scan_segment() finds the end of the good records, and the suspect bytes after them.
#include "lockstep/log/recovery.hpp"

#include "images.hpp"
#include "print.hpp"
#include "recycled_segment.hpp"

#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

namespace lockstep {

namespace {

using log_codec::record_verdict;
using test::byte_vector;
using test::encoded;
using test::first_header;
using test::recycled_segment;
using test::segment_file;

TEST(scan_segment, visits_every_record_and_ends_with_the_file) {
  const segment_file file = segment_file(first_header()).add("a").add("b", 2).add("c", 2);
  std::string visited;
  const segment_scan scan =
      scan_segment(file.bytes, file.header, [&](const record& each) { visited += as_text(each.payload); });
  EXPECT_EQ(visited, "abc");
  EXPECT_EQ(scan.last, file.last);
  EXPECT_EQ(scan.good_bytes, file.bytes.size());
  EXPECT_EQ(scan.suspect_bytes, 0u);
}

TEST(scan_segment, zeros_after_the_last_record_are_its_end) {
  const segment_file file = segment_file(first_header()).add_many(3).zeros(5000);
  const segment_scan scan = file.scan();
  EXPECT_EQ(scan.last, file.last);
  EXPECT_EQ(scan.good_bytes, file.bytes.size() - 5000);
  EXPECT_EQ(scan.suspect_bytes, 0u);
}

TEST(scan_segment, stops_before_the_first_bad_record_and_suspects_the_rest) {
  const segment_file file = segment_file(first_header()).add_many(5).damage(2).zeros(100);
  const segment_scan scan = file.scan();
  EXPECT_EQ(scan.last.index, 2u);
  EXPECT_EQ(scan.good_bytes, file.begins[2]);
  EXPECT_EQ(scan.stopped_by, record_verdict::bad_chain);
  // The last record's padding is zero, so that only its 7 bytes of payload count.
  EXPECT_EQ(scan.suspect_bytes, file.begins[4] + 32 + 7 - file.begins[2]);
}

TEST(scan_segment, of_an_empty_segment_ends_at_its_base) {
  segment_header header = first_header();
  header.base = {4, 99, 1234};
  for (const std::size_t size : std::initializer_list<std::size_t>{
           std::size_t{0}, std::size_t{80}, log_format::segment_header_bytes, log_format::segment_header_bytes + 100}) {
    const segment_scan scan = segment_file(header).cut(size).scan();
    EXPECT_EQ(scan.last, header.base) << size;
    EXPECT_EQ(scan.good_bytes, log_format::segment_header_bytes) << size;
    EXPECT_EQ(scan.suspect_bytes, 0u) << size;
  }
}

TEST(scan_segment, takes_a_record_that_the_file_cuts_off_for_incomplete) {
  segment_file file = segment_file(first_header()).add_many(2);
  file.cut(file.bytes.size() - 1);
  const segment_scan scan = file.scan();
  EXPECT_EQ(scan.last.index, 1u);
  EXPECT_EQ(scan.stopped_by, record_verdict::incomplete);
  EXPECT_GT(scan.suspect_bytes, 0u);
}

TEST(scan_segment, does_not_continue_from_another_history) {
  segment_header header = first_header();
  header.base = {1, 3, 42};
  segment_file file(header);
  const byte_vector stray = encoded({1, 3, 43}, 1, "of another log");
  file.bytes.insert(file.bytes.end(), stray.begin(), stray.end());
  EXPECT_EQ(file.scan().last, header.base);
  EXPECT_EQ(file.scan().stopped_by, record_verdict::bad_chain);
}

TEST(scan_segment, does_not_go_back_to_an_older_epoch) {
  segment_file file = segment_file(first_header()).add("new", 5);
  const byte_vector stale = encoded(file.last, 4, "stale");
  file.bytes.insert(file.bytes.end(), stale.begin(), stale.end());
  EXPECT_EQ(file.scan().last, file.last);
  EXPECT_EQ(file.scan().stopped_by, record_verdict::stale_epoch);
}

TEST_F(recycled_segment, does_not_read_on_into_stale_records) {
  const segment_file file = recycled(2);
  const segment_scan scan = file.scan();
  EXPECT_EQ(scan.last, file.last);
  EXPECT_EQ(scan.stopped_by, record_verdict::wrong_index);
}

TEST_F(recycled_segment, does_not_suspect_stale_records) {
  EXPECT_EQ(recycled(2).scan().suspect_bytes, 0u);
  EXPECT_EQ(recycled(0).scan().suspect_bytes, 0u);
}

TEST_F(recycled_segment, suspects_its_own_later_records) {
  const segment_file file = recycled(5).damage(2);
  const segment_scan scan = file.scan();
  EXPECT_EQ(scan.last.index, 101u);
  EXPECT_EQ(scan.suspect_bytes, file.begins[4] + 40 - file.begins[2]) << "up to the end of record 104";
}

TEST_F(recycled_segment, suspects_a_record_whose_payload_did_not_arrive) {
  segment_file file = recycled(3);
  file.cut(file.begins[2] + 32);
  const segment_scan scan = file.scan();
  EXPECT_EQ(scan.last.index, 101u);
  EXPECT_EQ(scan.suspect_bytes, 32u) << "never beyond the file";
}

TEST_F(recycled_segment, never_takes_an_older_record_for_one_of_its_own_wherever_they_meet) {
  const segment_file full = recycled(10);
  const std::size_t end = full.begins[9] + 40;
  for (std::size_t torn = log_format::segment_header_bytes; torn < end; ++torn) {
    byte_vector mixed = old.bytes;
    std::copy_n(full.bytes.begin(), torn, mixed.begin());
    const segment_scan scan = scan_segment(mixed, full.header, [&](const record& each) {
      ASSERT_GE(each.index, 100u);
      ASSERT_EQ(as_text(each.payload), "payload");
    });
    // A record is complete without its last byte: the old and the new padding are both zero.
    ASSERT_EQ(scan.last.index, 99 + (torn - log_format::segment_header_bytes + 1) / 40) << torn;
  }
}

TEST(end_of_nonzero, finds_the_last_byte_wherever_it_is) {
  for (std::size_t size = 0; size < 40; ++size) {
    EXPECT_EQ(log_codec::end_of_nonzero(byte_vector(size)), 0u);
    for (std::size_t at = 0; at < size; ++at) {
      byte_vector bytes(size);
      bytes[at] = std::byte{1};
      EXPECT_EQ(log_codec::end_of_nonzero(bytes), at + 1) << size << " " << at;
    }
  }
}

}  // namespace
}  // namespace lockstep
