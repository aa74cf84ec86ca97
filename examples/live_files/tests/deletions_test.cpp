#include "live_files/deletions.hpp"

#include "live_files/deletion_brake.hpp"
#include "live_files/tests/shared_tree.hpp"

#include <gtest/gtest.h>

namespace lockstep::live_files::rules_test {
namespace {

using namespace std::chrono_literals;

class live_deletions : public testing::Test {
 protected:
  /// One record that removes files of that version, or renames them.
  void remove(const std::string& folder, int files, bool is_rename = false, index_t version = 1) {
    ++at;
    item was = file("x");
    was.version = version;
    was.author = 1;
    for (int i = 0; i < files && is_rename; ++i)
      all.add({at, time_ns, 1, "new/" + std::to_string(i), {}, was}, now.all);
    for (int i = 0; i < files; ++i) all.add({at, time_ns, 1, folder + "/" + std::to_string(i), was, {}}, now.all);
  }
  [[nodiscard]] std::string told() const {
    std::string text;
    for (const deletion_run& each : all.runs())
      text += std::to_string(each.files) + " in " + each.within + " after " + std::to_string(each.before) + "; ";
    return text;
  }

  deletions all;
  shared_tree now;
  index_t at = 10;
  std::uint64_t time_ns = 100'000'000'000;
};

TEST_F(live_deletions, a_run_spans_records_and_ends_with_a_pause_or_a_restore) {
  remove("d/a", 19);
  remove("d/b", 1);
  for (const char* const folder : {"e", "f"}) {
    time_ns -= 3'000'000'000;
    remove(folder, 5);
  }
  EXPECT_EQ(told(), "20 in d after 10; 5 in f after 13; ");
  all.add({++at, time_ns, 0, "d/a/0", {}, file("x")}, now.all);
  EXPECT_EQ(told(), "5 in f after 13; ");
}

TEST_F(live_deletions, renamed_and_temporary_files_do_not_count) {
  remove("d", 100, true);
  all.add_rename("old", "new");
  for (int i = 0; i < 100; ++i) (void)now.create(1, "new/" + std::to_string(i), file("edited"));
  remove("old", 100);
  EXPECT_EQ(told(), "");
  for (int i = 0; i < 100; ++i) remove("locks", 1, false, at);
  EXPECT_EQ(told(), "1 in locks/0 after 12; ");
}

TEST_F(live_deletions, what_others_write_meanwhile_counts_and_comes_back_as_it_was_last) {
  history past;
  const auto record = [&](node_id author, const std::string& path, const std::optional<item>& is) {
    const item* const was = now.all.find(path);
    (void)now.apply(author, {path, was ? was->version : 0, is, content_way::inside, ""});
    for (const difference& each : now.changed) {
      const event made{now.last, time_ns, author, each.path, each.before, each.after};
      all.add(made, now.all);
      past.add(made);
    }
  };
  for (const char* const path : {"first", "edited", "other"}) record(1, path, file("old"));
  record(1, "first", std::nullopt);
  record(2, "edited", file("newer"));
  record(2, "private", directory(0700));
  record(2, "private/fresh", file("fresh"));
  record(1, "lock", file(""));
  for (const char* const path : {"edited", "private/fresh", "lock"}) record(1, path, std::nullopt);
  for (const char* const path : {"other", "private"}) record(2, path, std::nullopt);
  EXPECT_EQ(all.runs().front().files, 3U);
  const auto found = deleted_in(all.runs().front(), past);
  ASSERT_EQ(found.size(), 4U);
  EXPECT_TRUE(found.at("first")->looks_like(file("old")));
  EXPECT_TRUE(found.at("edited")->looks_like(file("newer")));
  EXPECT_TRUE(found.at("private")->looks_like(directory(0700)));
  EXPECT_TRUE(found.at("private/fresh")->looks_like(file("fresh")));
}

TEST(live_deletion_brake, the_pause_grows_with_the_files_and_their_size_and_has_two_limits) {
  seen known;
  known.applied = [] { return index_t{1}; };
  known.append = [](bytes_view) { return true; };
  deletion_brake brake;
  const time_point start(1h);
  brake.begin(start, 5);
  std::set<std::string> missing;
  const auto lose = [&](std::uint64_t size, index_t version, duration after) {
    const known_item one{{item_kind::file, 0, 0, size}, {}, version};
    known.set(*missing.insert(std::to_string(missing.size())).first, one);
    brake.note(one, start + after, 100);
    return brake.released_at(missing, known) - start;
  };
  EXPECT_EQ(lose(1, 5, 0s), 20ms);
  EXPECT_EQ(lose(1, 5, 10ms), 50ms);
  EXPECT_EQ(lose(1, 6, 30ms), 50ms) << "a temporary file";
  EXPECT_FALSE(brake.holds_for_others(start + 35ms, 101));
  EXPECT_TRUE(brake.holds_for_others(start + 35ms, 102));
  EXPECT_EQ(brake.released_at(missing, known) - start, 115ms);
  EXPECT_FALSE(brake.holds_for_others(start + 35ms, 102));
  EXPECT_EQ(lose(std::uint64_t{1} << 40, 5, 40ms), 1040ms);
  EXPECT_EQ(lose(1, 5, 1h), 10min);
}

}  // namespace
}  // namespace lockstep::live_files::rules_test
