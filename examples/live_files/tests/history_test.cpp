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

/// Adds a version whose size is also its hash.
void save(history& to, const std::string& path, std::uint64_t size, std::uint64_t second = 0) {
  const std::vector<event> last = to.newest(path, 1);
  item made;
  made.size = made.hash.low = size;
  made.version = to.all().empty() ? 1 : to.all().back().index + 1;
  to.add({made.version, second * 1'000'000'000, 1, path, last.empty() ? std::nullopt : last[0].after, made});
}

TEST(live_history, a_busy_file_does_not_push_the_changes_of_others_out) {
  history all({}, 200);
  save(all, "thesis", 1);
  save(all, "thesis", 2);
  for (std::uint64_t size = 10; size < 2000; ++size) save(all, "log", size);
  EXPECT_LE(all.all().size(), 200U);
  EXPECT_EQ(all.begin().index, 0U);
  EXPECT_EQ(all.changed_since(1, "").at("thesis")->size, 1U);
  EXPECT_EQ(all.changed_since(1990, "").at("log")->size, 1997U) << "the newest changes are all there";
  EXPECT_LE(all.changed_since(1000, "").at("log")->version, 1000U) << "a merged change gives an earlier version";
}

TEST(live_history, the_surplus_is_what_lasted_briefly_or_exceeds_a_share) {
  history all;
  for (const std::uint64_t size : {1U, 2U, 3U}) save(all, "daily", size, size * 86'400);
  for (const std::uint64_t size : {11U, 12U, 13U}) save(all, "busy", size, 300'000);
  const auto room = [](const content_hash& of) { return of.low; };
  using surplus = std::map<content_hash, std::uint64_t>;
  EXPECT_EQ(all.surplus(100, room), (surplus{{{11, 0}, 12}}));
  EXPECT_EQ(all.surplus(1, room), (surplus{{{1, 0}, 2}, {{11, 0}, 12}}));
}

TEST(live_history, a_longer_version_is_found_also_under_another_name) {
  history all;
  for (const std::uint64_t size : {2U, 3U, 4U}) save(all, "copy", size);
  for (const std::uint64_t size : {9U, 1U, 2U}) save(all, "log", size);
  const auto is_stored = [](const content_hash& each) { return each.low >= 3; };
  EXPECT_EQ(all.longer_versions({1, 0}, is_stored), (std::vector<content_hash>{{3, 0}}));
  EXPECT_TRUE(all.longer_versions({9, 0}, is_stored).empty());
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
