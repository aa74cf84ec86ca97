#include "live_files/merge.hpp"

#include "live_files/tests/shared_tree.hpp"

#include <gmock/gmock.h>

namespace lockstep::live_files::rules_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

/// Two nodes change the item "a" without seeing each other's change.
shared_tree after(const item& common, const std::optional<item>& first, const std::optional<item>& second) {
  shared_tree of;
  const item was = of.create(3, "a", common);
  (void)of.replace(1, "a", was, first);
  (void)of.replace(2, "a", was, second);
  return of;
}

TEST(live_merge, content_permissions_and_time_merge_separately_in_either_order) {
  const struct {
    item one, other, result;
    bool widens;
  } cases[] = {
      {file("old", 1, 0600), file("old", 5), file("old", 5, 0600), false},
      {file("new", 2), file("old", 1, 0600), file("new", 2, 0600), false},
      {file("new", 2), file("old", 1, 0664), file("new", 2, 0664), true},
      {file("old", 5), file("old", 1, 0664), file("old", 5, 0664), false},
      {file("new", 2), file("old", 5), file("new", 5), false},
      {file("new", 0), file("old", 1, 0640), file("new", 0, 0640), false},
      {file("old", 1, 0640), file("old", 1, 0705), file("old", 1, 0600), false},
      {file("new", 2, 0600), file("new", 3), file("new", 3, 0600), false},
  };
  for (const auto& each : cases) {
    for (const shared_tree& of : {after(file("old"), each.one, each.other), after(file("old"), each.other, each.one)}) {
      SCOPED_TRACE(&each - cases);
      ASSERT_THAT(of.paths(), ElementsAre("a"));
      EXPECT_TRUE(of.all.find("a")->looks_like(each.result));
      EXPECT_EQ(of.widened.size(), each.widens ? 1U : 0U);
    }
  }
}

TEST(live_merge, a_folder_keeps_only_the_rights_that_both_give) {
  EXPECT_EQ(after(directory(), directory(0700), directory(01777)).all.find("a")->mode, 01700U);
}

TEST(live_merge, a_save_into_a_folder_that_another_node_has_opened_is_named) {
  shared_tree of;
  (void)of.create(1, "d", directory(0750));
  for (const std::uint32_t mode : {0750U, 0700U}) {
    (void)of.apply({2, {{"d/" + std::to_string(mode), 0, file("secret"), content_way::inside, ""}}, {{"d", mode}}});
    EXPECT_EQ(of.widened.size(), mode == 0700 ? 1U : 0U);
  }
}

TEST(live_merge, a_conflict_copy_has_no_right_that_either_side_has_taken_away) {
  for (const shared_tree& of : {after(file("old"), file("one", 2, 0600), file("other", 3)),
                                after(file("old"), file("one", 2), file("other", 3, 0600))}) {
    EXPECT_THAT(of.paths(), ElementsAre("a", "a (conflict node2 3)"));
    for (const auto& [path, each] : of.all.all()) EXPECT_EQ(each.mode, 0600U) << path;
  }
}

TEST(live_merge, only_a_new_content_or_a_new_item_beats_a_removal) {
  for (const item& change : {file("old", 5), file("old", 1, 0600), file("new")}) {
    const std::size_t left = change.has_content_of(file("old")) ? 0 : 1;
    EXPECT_EQ(after(file("old"), change, std::nullopt).paths().size(), left);
    EXPECT_EQ(after(file("old"), std::nullopt, change).paths().size(), left);
  }
  shared_tree of = after(file("old"), std::nullopt, std::nullopt);
  EXPECT_EQ(of.apply(2, {"a", 1, file("old"), content_way::inside, "", file("old"), true}).is, what::taken);
  EXPECT_THAT(of.paths(), ElementsAre("a"));
}

TEST(live_merge, a_narrowing_that_misses_a_renamed_file_is_reported) {
  shared_tree of;
  const item was = of.create(1, "key", file("secret"));
  (void)of.create(1, "renamed", was);
  (void)of.replace(1, "key", was, std::nullopt);
  EXPECT_THAT(of.widened, IsEmpty());
  EXPECT_EQ(of.replace(2, "key", was, file("secret", 1, 0600)).is, what::dropped);
  EXPECT_THAT(of.widened, ElementsAre("key"));
}

TEST(live_merge, a_node_replaces_its_own_item_only_if_it_has_had_it) {
  shared_tree of;
  const item first = of.create(1, "a", file("first"));
  (void)of.replace(1, "a", first, file("second"));
  EXPECT_EQ(of.replace(1, "a", first, std::nullopt).is, what::dropped);
  EXPECT_EQ(of.replace(1, "a", first, file("third")).is, what::kept_elsewhere);
  EXPECT_EQ(of.replace(1, "a", file("second"), file("fourth")).is, what::taken) << "it need not know the index";
}

TEST(live_merge, two_copies_whose_names_are_cut_alike_both_stay) {
  shared_tree of;
  change second{2, {}};
  for (const std::string end : {"1", "2"}) {
    (void)of.create(1, std::string(254, 'x') + end, file("first"));
    second.edits.push_back({std::string(254, 'x') + end, 0, file(end), content_way::inside, ""});
  }
  (void)of.apply(second);
  EXPECT_EQ(of.all.conflicts().size(), 2U);
}

}  // namespace
}  // namespace lockstep::live_files::rules_test
