#include "cityhall/lineage.hpp"

#include <gtest/gtest.h>

namespace lockstep::cityhall {
namespace {

constexpr history_id ours = 7;
constexpr history_id theirs = 8;

TEST(cityhall_lineage, a_handshake_carries_it) {
  const lineage told{history_of({1, 1, 0x123456789abcdef0}), 12};
  EXPECT_EQ(from_features(to_features(told)), told);
  EXPECT_EQ(from_features(0), lineage());  // from a version that announces nothing
  EXPECT_NE(history_of({1, 1, 0}), 0U);
  EXPECT_EQ(from_features(to_features({ours, UINT64_MAX})).history, ours);
}

TEST(cityhall_lineage, tells_another_history_and_an_older_leader_from_ones_own) {
  EXPECT_EQ(compare({ours, 3}, {ours, 3}), kinship::same);
  EXPECT_EQ(compare({ours, 3}, {ours, 4}), kinship::same);
  EXPECT_EQ(compare({ours, 3}, {ours, 2}), kinship::older);
  EXPECT_EQ(compare({ours, 1}, {theirs, 9}), kinship::foreign);
}

TEST(cityhall_lineage, leaves_it_to_the_records_where_a_side_does_not_know) {
  EXPECT_EQ(compare({0, 3}, {theirs, 3}), kinship::same);
  EXPECT_EQ(compare({ours, 3}, {}), kinship::same);
}

TEST(cityhall_lineage, an_epoch_beyond_what_can_be_announced_is_not_older) {
  const lineage leader = from_features(to_features({ours, epoch_t{1} << 30}));
  EXPECT_EQ(compare({ours, epoch_t{1} << 30}, leader), kinship::same);
}

// A leader that was restored from a copy of epoch 1 continues with epoch 2, however often it restarts later.
TEST(cityhall_lineage, judges_by_the_place_where_histories_part_however_often_a_leader_was_started) {
  const position common{1, 5, 0xabc};
  EXPECT_EQ(compare_after(common, {1, 9, 1}), kinship::same);   // the tail of the leader that was there
  EXPECT_EQ(compare_after(common, {2, 9, 1}), kinship::same);   // of one that was started on the same copy
  EXPECT_EQ(compare_after(common, {3, 9, 1}), kinship::older);  // of two leaders that the other side never had
}

}  // namespace
}  // namespace lockstep::cityhall
