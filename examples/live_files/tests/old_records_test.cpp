#include "live_files/old_records.hpp"

#include "live_files/tests/shared_tree.hpp"

#include <gmock/gmock.h>

namespace lockstep::live_files::rules_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

TEST(live_old_records, no_node_is_in_conflict_with_itself) {
  shared_tree of{true};
  const index_t base = of.put(1, "a", 0, file("old")).version;
  (void)of.put(2, "a", base, file("second's first"));
  EXPECT_EQ(of.put(2, "a", base, file("second's next")).is, what::taken) << "it did not hear of its first one";
  EXPECT_EQ(of.put(1, "a", base, file("first's")).is, what::kept_elsewhere);
  (void)of.put(1, "a", 3, file("first's, which has seen it"));
  EXPECT_EQ(of.put(2, "a", base, file("second's last")).is, what::kept_elsewhere);
}

TEST(live_old_records, what_both_have_saved_alike_is_no_conflict) {
  shared_tree of{true};
  (void)of.put(1, "a", 0, file("same", 1));
  EXPECT_EQ(of.put(2, "a", 0, file("same", 2)).version, 1U);
  EXPECT_THAT(paths_in(of.changed), IsEmpty());
  EXPECT_EQ(of.put(2, "a", 1, file("same", 2)).version, 3U) << "a new time of what is known is an edit";
  EXPECT_EQ(of.all.find("a")->modified_ns, 2);
}

verdict propose(shared_tree& of, node_id author, const edit& one) {
  const old_proposal old(change{author, {one}}, of.all, of.last);
  return old.verdicts(of.apply(from_old(old.record()))).at(0);
}

TEST(live_old_records, a_proposal_replaces_no_item_of_its_own_node_unseen) {
  shared_tree of{true};
  (void)of.create(1, "a", file("new"));
  const verdict backup = propose(of, 1, {"a", 0, file("from a backup"), content_way::inside, ""});
  EXPECT_EQ(backup.is, what::kept_elsewhere);
  EXPECT_EQ(of.all.find(backup.path)->hash, file("from a backup").hash);
  EXPECT_EQ(propose(of, 1, {"a", 0, std::nullopt, content_way::known, "", file("other")}).is, what::dropped);
  EXPECT_EQ(of.all.find("a")->hash, file("new").hash);
}

TEST(live_old_records, a_proposal_is_merged_with_what_its_node_has_applied) {
  shared_tree of{true};
  const item was = of.create(1, "a", file("old"));
  (void)of.replace(1, "a", was, file("new", 2));
  EXPECT_EQ(propose(of, 2, {"a", was.version, file("old", 1, 0600), content_way::inside, "old", was}).is, what::taken);
  EXPECT_TRUE(of.all.find("a")->looks_like(file("new", 2, 0600)));
  EXPECT_THAT(of.paths(), ElementsAre("a"));
}

TEST(live_old_records, a_proposal_keeps_the_folders_modes_and_the_clock_error) {
  shared_tree of{true};
  const change made{1, {{"d/f", 0, file("x"), content_way::inside, ""}}, {{"d", 0700}}, -5};
  const old_proposal old(made, of.all, of.last);
  const change read = from_old(old.record());
  EXPECT_EQ(read.clock_error_ns, -5);
  EXPECT_EQ(old.verdicts(of.apply(read)).size(), 1U);
  EXPECT_EQ(of.all.find("d")->mode, 0700U);
}

}  // namespace
}  // namespace lockstep::live_files::rules_test
