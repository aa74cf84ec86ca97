// The segments that the tests of scan_segment() and judge() share.
#pragma once

#include "lockstep/log/recovery.hpp"

#include "images.hpp"

#include <gtest/gtest.h>

namespace lockstep::test {

inline segment_header first_header(std::uint64_t in_flight_limit = 1 << 20) {
  segment_header header;
  header.in_flight_limit = in_flight_limit;
  return header;
}

// P2: the file held an older segment before.
struct recycled_segment : testing::Test {
  segment_file old = segment_file(first_header()).add_many(20, "OLDLIFE");

  // Records 100 and 101 overwrite the stale records 1 to 20.
  segment_file recycled(std::size_t records) {
    segment_header header = first_header();
    header.flags = log_format::recycled;
    header.base = {1, 99, 555};
    segment_file file = segment_file(header).add_many(records);
    file.bytes.insert(file.bytes.end(), old.bytes.begin() + static_cast<std::ptrdiff_t>(file.bytes.size()),
                      old.bytes.end());
    return file;
  }
};

}  // namespace lockstep::test
