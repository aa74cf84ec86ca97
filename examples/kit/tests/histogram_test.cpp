#include "kit/load/histogram.hpp"

#include <gtest/gtest.h>

namespace lockstep::load {
namespace {

using namespace std::chrono_literals;
using std::chrono::nanoseconds;

TEST(load_histogram, an_empty_one_reports_zeros) {
  const histogram none;
  EXPECT_EQ(none.count(), 0U);
  EXPECT_EQ(none.mean(), 0ns);
  EXPECT_EQ(none.quantile(500), 0ns);
  EXPECT_EQ(none.count_up_to(1s), 0U);
}

TEST(load_histogram, quantiles_use_the_nearest_rank) {
  histogram small;
  for (int i = 10; i >= 1; --i) small.record(nanoseconds(10 * i));
  EXPECT_EQ(small.quantile(0), 10ns);
  EXPECT_EQ(small.quantile(500), 50ns);
  EXPECT_EQ(small.quantile(501), 60ns);
  EXPECT_EQ(small.quantile(999), 100ns);
  EXPECT_EQ(small.min(), 10ns);
  EXPECT_EQ(small.mean(), 55ns);
  EXPECT_EQ(small.max(), 100ns);
  EXPECT_EQ(small.count_up_to(30ns), 3U);
}

TEST(load_histogram, a_quantile_is_less_than_one_percent_too_high_at_every_magnitude) {
  for (int bit = 0; bit < 62; ++bit) {
    const std::int64_t power = std::int64_t{1} << bit;
    for (const std::int64_t value : {power - 1, power, power + 1, power + power / 3}) {
      histogram two;
      two.record(nanoseconds(value));
      two.record(nanoseconds::max());
      EXPECT_GE(two.quantile(500).count(), value);
      EXPECT_LE(two.quantile(500).count(), value + value / 100);
      EXPECT_EQ(two.quantile(1000), nanoseconds::max());
    }
  }
}

TEST(load_histogram, no_quantile_exceeds_the_maximum) {
  histogram one;
  one.record(1'000'001ns);
  EXPECT_EQ(one.quantile(500), 1'000'001ns);
}

TEST(load_histogram, a_negative_latency_counts_as_zero) {
  histogram one;
  one.record(-5ns);
  EXPECT_EQ(one.count_up_to(0ns), 1U);
}

}  // namespace
}  // namespace lockstep::load
