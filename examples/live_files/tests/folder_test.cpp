#include "live_files/placing.hpp"
#include "live_files/posix_folder.hpp"
#include "live_files/reading.hpp"

#include "temporary_directory.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>

#include <fcntl.h>

namespace lockstep::live_files {
namespace {

using testing::UnorderedElementsAre;

class live_folder : public testing::Test {
 protected:
  std::unique_ptr<folder> make_folder(const std::string& path) {
    std::filesystem::create_directories(path);
    return open_posix_folder(path, syncing);
  }
  static void write(const std::string& path, const std::string& text) { std::ofstream(path) << text; }
  static std::string read(const std::string& path) {
    std::stringstream text;
    text << std::ifstream(path).rdbuf();
    return text.str();
  }
  [[nodiscard]] std::string at(const std::string& path) const { return root + "/" + path; }
  /// Places a file with `text`. The replaced item is at `staged` afterwards.
  placement place(const std::string& path, const std::string& text, const std::optional<known_item>& expected) {
    item as;
    as.mode = 0640;
    as.modified_ns = 978'307'200'000'000'001;
    write(staged, text);
    side->set_attributes("staged", as);
    placed = *side->look("staged");
    return move_into(users, path, {*side, "staged"}, expected ? &*expected : nullptr);
  }
  [[nodiscard]] known_item seen_at(const std::string& path) const {
    const file_ptr file = users.open(path);
    return {*users.look(path), file ? hash_at_once(*file) : content_hash(), 0};
  }
  placement remove(const std::string& path, const known_item& expected) {
    return move_out_of(users, path, {*side, "removed"}, expected);
  }

  stamp placed;
  test::temporary_directory directory;
  const std::string outside = directory.file("outside");
  const std::string staged = outside + "/staged";
  const std::string root = directory.file("users");
  asio::thread_pool syncing{1};
  const std::unique_ptr<folder> side = make_folder(outside);
  const std::unique_ptr<folder> opened = make_folder(root);
  folder& users = *opened;
};

TEST_F(live_folder, a_placed_file_has_its_attributes_and_replaces_what_was_expected) {
  EXPECT_EQ(place("a", "one", std::nullopt), placement::done);
  const std::optional<stamp> first = users.look("a");
  ASSERT_TRUE(first);
  EXPECT_EQ(first->mode, 0640U);
  EXPECT_EQ(first->modified_ns, 978'307'200'000'000'001);
  EXPECT_TRUE(first->is_same_file(placed));
  EXPECT_EQ(place("a", "two and more", seen_at("a")), placement::done);
  EXPECT_EQ(read(at("a")), "two and more");
  EXPECT_EQ(read(staged), "one");
}

TEST_F(live_folder, what_a_user_has_saved_meanwhile_stays) {
  (void)place("a", "one", std::nullopt);
  const std::optional<known_item> known = seen_at("a");
  write(at("a"), "a user's");
  EXPECT_EQ(place("a", "two", known), placement::edited);
  EXPECT_EQ(read(at("a")), "a user's");
  EXPECT_EQ(place("a", "two", std::nullopt), placement::edited);
  EXPECT_EQ(remove("a", *known), placement::edited);
  EXPECT_EQ(read(at("a")), "a user's");
  std::filesystem::remove(at("a"));
  EXPECT_EQ(place("a", "two", known), placement::edited);
  EXPECT_FALSE(users.look("a"));
}

TEST_F(live_folder, a_folder_goes_when_it_is_empty) {
  EXPECT_EQ(place("d/f", "x", std::nullopt), placement::no_parent);
  std::filesystem::remove(staged);
  std::filesystem::create_directory(staged);
  item made;
  made.kind = item_kind::folder;
  made.mode = 0750;
  side->set_attributes("staged", made);
  EXPECT_EQ(move_into(users, "d", {*side, "staged"}, nullptr), placement::done);
  EXPECT_EQ(users.look("d")->mode, 0750U);
  EXPECT_EQ(place("d/f", "x", std::nullopt), placement::done);
  EXPECT_THAT(users.list(""), UnorderedElementsAre("d"));
  EXPECT_THAT(users.list("d"), UnorderedElementsAre("f"));
  const known_item known = seen_at("d");
  EXPECT_EQ(remove("d", known), placement::not_empty);
  EXPECT_EQ(place("d", "a file", known), placement::not_empty);
  EXPECT_EQ(read(at("d/f")), "x");
  EXPECT_EQ(remove("d/f", seen_at("d/f")), placement::done);
  EXPECT_EQ(place("d", "a file", known), placement::done);
  EXPECT_EQ(read(at("d")), "a file");
}

TEST_F(live_folder, no_link_is_followed) {
  write(outside + "/secret", "secret");
  std::filesystem::create_directory_symlink(outside, at("l"));
  EXPECT_EQ(users.look("l")->kind, item_kind::link);
  EXPECT_EQ(users.target_of("l"), outside);
  EXPECT_FALSE(users.look("l/secret"));
  EXPECT_FALSE(users.open("l/secret"));
  EXPECT_EQ(place("l/new", "x", std::nullopt), placement::no_parent);
  EXPECT_TRUE(users.list("l").empty());
}

TEST_F(live_folder, knows_when_its_path_leads_elsewhere) {
  EXPECT_TRUE(users.is_there());
  std::filesystem::rename(root, directory.file("away"));
  EXPECT_FALSE(users.is_there());
  std::filesystem::create_directory(root);
  EXPECT_FALSE(users.is_there());
}

}  // namespace
}  // namespace lockstep::live_files
