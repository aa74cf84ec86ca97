#include "live_files/history.hpp"

#include "live_files/moment.hpp"

#include <gtest/gtest.h>

namespace lockstep::live_files {
namespace {

/// Events 10, 20, 30 and 40 at the times 1, 2, 3 and 4; an item's size tells its version.
history four_events(std::size_t kept) {
  const auto version = [](index_t at) {
    item made;
    made.size = made.version = at;
    return made;
  };
  history all({}, kept);
  all.add({10, 1, 1, "a/f", std::nullopt, version(10)});
  all.add({20, 2, 1, "a/f", version(10), version(20)});
  all.add({30, 3, 2, "ab", std::nullopt, version(30)});
  all.add({40, 4, 2, "a/f", version(20), std::nullopt});
  return all;
}

TEST(live_history, computes_what_a_folder_had_at_an_index) {
  const history all = four_events(10);
  EXPECT_EQ(all.changed_since(10, "a").at("a/f")->size, 10U);
  EXPECT_EQ(all.changed_since(25, "a").at("a/f")->size, 20U);
  EXPECT_FALSE(all.changed_since(10, "a").contains("ab"));
  EXPECT_FALSE(all.changed_since(10, "").at("ab"));
  EXPECT_TRUE(all.changed_since(40, "").empty());
}

TEST(live_history, has_no_index_for_a_time_before_its_oldest_event) {
  EXPECT_EQ(four_events(10).index_at(0), std::nullopt);
  EXPECT_EQ(four_events(10).index_at(1), 10U);
  EXPECT_EQ(four_events(2).index_at(1), std::nullopt);
  EXPECT_EQ(four_events(2).index_at(2), 20U);
  EXPECT_EQ(four_events(2).index_at(9), 40U);
}

TEST(live_moment, is_an_index_a_time_or_an_age) {
  constexpr std::uint64_t second = 1'000'000'000;
  constexpr std::uint64_t now = 1'772'366'400 * second;  // 2026-03-01 12:00 UTC
  EXPECT_EQ(parse_moment("1234", now).index, 1234U);
  EXPECT_EQ(parse_moment("10m", now).time_ns, now - 600 * second);
  EXPECT_EQ(parse_moment("2s ago", now).time_ns, now - 2 * second);
  for (const std::string& same : {format_moment(now), format_moment(now).substr(11), std::string("2026-03-01T12:00Z"),
                                  std::string("2026-03-01 14:00:00+02:00")}) {
    EXPECT_EQ(parse_moment(same, now).time_ns, now + second - 1) << same;
  }
  for (const char* const bad : {"", "soon", "-5", "25:00", "2025-02-30", "2027-01-01", "2026-01-01 x"}) {
    EXPECT_THROW(parse_moment(bad, now), std::invalid_argument) << bad;
  }
}

}  // namespace
}  // namespace lockstep::live_files
