#include "live_files/tree.hpp"

#include "live_files/tests/shared_tree.hpp"

#include <gmock/gmock.h>

namespace lockstep::live_files::rules_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

/// What holds under the old rules and the new ones.
class live_tree : public testing::TestWithParam<bool> {
 protected:
  shared_tree of{GetParam()};
};
INSTANTIATE_TEST_SUITE_P(with_old_rules, live_tree, testing::Bool());

TEST_P(live_tree, the_first_edit_keeps_the_name_and_the_second_is_kept_beside_it) {
  const index_t base = of.put(1, "a.txt", 0, file("old")).version;
  EXPECT_EQ(of.put(1, "a.txt", base, file("first")).is, what::taken);
  const verdict second = of.put(2, "a.txt", base, file("second"));
  EXPECT_EQ(second.is, what::kept_elsewhere);
  EXPECT_EQ(second.path, "a (conflict node2 3).txt");
  EXPECT_THAT(paths_in(of.changed), ElementsAre(second.path));
  EXPECT_EQ(of.all.find("a.txt")->hash, file("first").hash);
  EXPECT_EQ(of.all.find(second.path)->hash, file("second").hash);
  // The author missed the answer and retries.
  EXPECT_EQ(of.put(2, "a.txt", base, file("second")).path, second.path);
  EXPECT_EQ(of.paths().size(), 2U);
}

TEST_P(live_tree, an_edit_beats_a_removal_whichever_is_first) {
  const index_t base = of.put(1, "a", 0, file("old")).version;
  (void)of.put(1, "a", base, file("new"));
  EXPECT_EQ(of.remove(2, "a", base).is, what::dropped);
  const index_t now = of.all.find("a")->version;
  EXPECT_EQ(of.remove(2, "a", now).is, what::taken);
  EXPECT_THAT(paths_in(of.changed), ElementsAre("a"));
  EXPECT_EQ(of.put(1, "a", now, file("newer")).is, what::taken);
  EXPECT_EQ(of.all.find("a")->hash, file("newer").hash);
}

TEST_P(live_tree, a_folder_with_something_in_it_stays) {
  const index_t folder_at = of.put(1, "d", 0, directory()).version;
  (void)of.put(2, "d/f", 0, file("x"));
  EXPECT_EQ(of.remove(1, "d", folder_at).is, what::dropped);
  EXPECT_EQ(of.put(1, "d", folder_at, file("y")).is, what::kept_elsewhere);
  EXPECT_EQ(of.remove(1, "d/f", 2).is, what::taken);
  EXPECT_EQ(of.remove(1, "d", folder_at).is, what::taken);
}

TEST_P(live_tree, a_file_brings_the_folders_above_it_back) {
  (void)of.put(1, "a/b/f", 0, file("x"));
  EXPECT_THAT(of.paths(), ElementsAre("a", "a/b", "a/b/f"));
  EXPECT_THAT(paths_in(of.changed), ElementsAre("a", "a/b", "a/b/f"));
}

TEST_P(live_tree, a_file_in_the_place_of_a_folder_sends_the_folders_files_to_another_one) {
  (void)of.put(1, "a", 0, file("x"));
  const verdict first = of.put(2, "a/f", 0, file("1"));
  const verdict second = of.put(2, "a/g", 0, file("2"));
  EXPECT_EQ(first.path, "a (conflict node2 2)/f");
  EXPECT_EQ(second.path, "a (conflict node2 2)/g");
}

TEST_P(live_tree, content_that_is_known_need_not_come_again) {
  edit renamed;
  renamed.path = "b";
  renamed.is = file("x");
  EXPECT_EQ(of.apply(1, renamed).is, what::needs_content);
  (void)of.put(1, "a", 0, file("x"));
  edit gone;
  gone.path = "a";
  gone.base = 2;
  const std::vector<verdict> both = of.apply(change{1, {renamed, gone}});
  EXPECT_EQ(both[0].is, what::taken);
  EXPECT_EQ(both[1].is, what::taken);
  EXPECT_THAT(of.paths(), ElementsAre("b"));
  EXPECT_TRUE(of.all.has_content(file("x").hash));
  EXPECT_EQ(of.remove(1, "b", 3).is, what::taken);
  EXPECT_FALSE(of.all.has_content(file("x").hash));
}

TEST_P(live_tree, no_path_leads_out_of_the_folder) {
  for (const std::string& path : {std::string(), std::string("/etc"), std::string(".."), std::string("a/../../b"),
                                  std::string("a//b"), std::string("a/"), std::string("./a"), std::string("a\0b", 3)}) {
    EXPECT_EQ(of.put(1, path, 0, file("x")).is, what::dropped) << path;
  }
  EXPECT_THAT(of.paths(), IsEmpty());
  EXPECT_EQ(of.put(1, "..a/b..", 0, file("x")).is, what::taken);
}

TEST(live_names, conflict_names_fit_and_keep_the_extension) {
  EXPECT_EQ(conflict_name("notes.txt", 2, 1234), "notes (conflict node2 1234).txt");
  EXPECT_EQ(conflict_name(".profile", 2, 1), ".profile (conflict node2 1)");
  EXPECT_EQ(conflict_name("plain", 2, 1), "plain (conflict node2 1)");
  const std::string longest = conflict_name(std::string(251, 'x') + ".txt", 2, 1);
  EXPECT_EQ(longest.size(), 255U);
  EXPECT_TRUE(longest.ends_with("x (conflict node2 1).txt"));
  std::string cities;
  while (cities.size() + 2 <= 255) cities += "\xc3\xbc";
  const std::string cut = conflict_name(cities, 2, 1);
  EXPECT_LE(cut.size(), 255U);
  EXPECT_EQ(cut.find(" (conflict") % 2, 0U) << "no character is cut in two";
}

}  // namespace
}  // namespace lockstep::live_files::rules_test
