#include "lockstep/base/detail/sort_compactly.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <string>

namespace lockstep {
namespace {

TEST(sort_compactly, agrees_with_the_standard_sort_for_each_size) {
  std::minstd_rand random(1);
  for (std::size_t size = 0; size < 200; ++size) {
    std::vector<std::string> values(size);
    for (std::string& each : values) each = std::to_string(random() % 100);
    std::vector<std::string> expected = values;
    std::sort(expected.begin(), expected.end());
    detail::sort_compactly(values);
    ASSERT_EQ(values, expected);
  }
}

TEST(sort_compactly, needs_few_comparisons_for_a_large_directory) {
  std::minstd_rand random(1);
  std::vector<std::uint64_t> values(50'000);
  for (std::uint64_t& each : values) each = random();
  std::size_t comparisons = 0;
  detail::sort_compactly(values, [&](std::uint64_t a, std::uint64_t b) { return ++comparisons, a > b; });
  EXPECT_TRUE(std::is_sorted(values.rbegin(), values.rend()));
  EXPECT_LT(comparisons, 50 * values.size());
}

}  // namespace
}  // namespace lockstep
