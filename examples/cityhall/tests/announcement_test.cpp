#include "cityhall/announcement.hpp"

#include <gtest/gtest.h>

namespace lockstep::cityhall {
namespace {

constexpr history_id ours = 7;

TEST(cityhall_announcement, a_handshake_carries_it) {
  const announcement told{history_of({1, 1, 0x123456789abcdef0}), 12};
  EXPECT_EQ(from_features(to_features(told)), told);
  EXPECT_EQ(from_features(0), announcement());  // from a version that announces nothing
  EXPECT_NE(history_of({1, 1, 0}), 0U);
  EXPECT_EQ(from_features(to_features({ours, UINT64_MAX})).history, ours);
}

}  // namespace
}  // namespace lockstep::cityhall
