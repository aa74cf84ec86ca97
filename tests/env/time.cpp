#include "lockstep/env/env.hpp"

#include <gtest/gtest.h>

namespace lockstep {
namespace {

using namespace std::chrono_literals;

constexpr time_point day(24h);

TEST(time, a_sum_that_does_not_fit_is_the_last_or_first_time_there_is) {
  EXPECT_EQ(saturating_add(day, 1h), day + 1h);
  EXPECT_EQ(saturating_add(day, -1h), day - 1h);
  EXPECT_EQ(saturating_add(day, duration::max()), time_point::max());
  EXPECT_EQ(saturating_add(day, duration::max() - 24h), time_point::max());
  EXPECT_EQ(saturating_add(wall_time(24h), duration::max()), wall_time::max());
  EXPECT_EQ(saturating_add(time_point::max(), 1ns), time_point::max());
  EXPECT_EQ(saturating_add(time_point::max(), -1h), time_point::max() - 1h);
  EXPECT_EQ(saturating_add(-day.time_since_epoch() + time_point(), duration::min()), time_point::min());
}

// A handler without a deadline adds its remaining time to a later moment.
TEST(time, no_deadline_stays_none_when_it_is_handed_on) {
  const duration left = time_point::max() - day;
  EXPECT_EQ(saturating_add(day + 1s, left), time_point::max());
}

}  // namespace
}  // namespace lockstep
