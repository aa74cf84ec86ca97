#include "cityhall/snapshot.hpp"

#include <gtest/gtest.h>

namespace lockstep::cityhall {
namespace {

byte_buffer some_snapshot() {
  byte_buffer file = flat_bytes(snapshot_summary{snapshot_magic, {3, 17, 0xabcdef}, {{12, 40}, "127.0.0.1:7878", 1}});
  field_writer(file).text("city").text("Nairobi");
  field_writer(file).number(xxh3_64(file.view()));
  return file;
}

TEST(cityhall_snapshot, summary_has_position_and_counts) {
  const auto summary = read_snapshot_summary(some_snapshot().view());
  ASSERT_TRUE(summary);
  EXPECT_EQ(summary->at, (position{3, 17, 0xabcdef}));
  EXPECT_EQ(summary->head.counts, (totals{12, 40}));
}

TEST(cityhall_snapshot, with_a_flipped_bit_or_cut_at_any_byte_has_no_summary) {
  for (std::size_t i = 0; i < some_snapshot().size(); ++i) {
    byte_buffer file = some_snapshot();
    EXPECT_FALSE(read_snapshot_summary(file.view().first(i))) << i;
    file.data()[i] ^= std::byte{4};
    EXPECT_FALSE(read_snapshot_summary(file.view())) << i;
  }
}

}  // namespace
}  // namespace lockstep::cityhall
