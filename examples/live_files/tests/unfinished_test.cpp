// The moments within one placement, at which the simulator cannot stop a node.
#include "live_files/unfinished.hpp"

#include "live_files/posix_folder.hpp"
#include "live_files/reading.hpp"

#include "temporary_directory.hpp"

#include <gtest/gtest.h>

#include <filesystem>

namespace lockstep::live_files {
namespace {

/// A node that is about to replace version 1 of "d/f" by version 2.
class live_unfinished : public testing::Test {
 protected:
  live_unfinished() {
    known.applied = [] { return index_t{1}; };
    known.append = [](bytes_view) { return true; };
    users->make_folder("d");
    state->make_folder("stage");
    known.set("d", {*users->look("d"), {}, 1});
    known.set("d/f", write(*users, "d/f", "old", 1));
    known.note("d/f", {work_note::of::placement, write(*state, side, "newer", 2), 0, side, *state->look("stage")});
  }

  std::unique_ptr<folder> open(const std::string& name) {
    std::filesystem::create_directory(directory.file(name));
    return open_posix_folder(directory.file(name), syncing);
  }
  static known_item write(folder& in, const std::string& path, const std::string& text, index_t version) {
    const file_ptr file = in.create(path);
    file->write(0, as_bytes(text));
    return {file->look(), hash_at_once(*file), version};
  }
  void exchange() { ASSERT_FALSE(state->move(side, *users, "d/f", move_mode::exchange)); }
  /// @return the version on which the node takes the file to be based.
  index_t restart(const std::string& path = "d/f") {
    asio::io_context io;
    const tree now;
    const history past;
    asio::co_spawn(io, settle_unfinished(known, now, past, 1, *users, *state), asio::detached);
    io.run();
    EXPECT_TRUE(known.notes().empty());
    return known.find(path) ? known.find(path)->version : 0;
  }

  const std::string side = "stage/tmp-1";
  test::temporary_directory directory;
  asio::thread_pool syncing{1};
  const std::unique_ptr<folder> users = open("users");
  const std::unique_ptr<folder> state = open("state");
  seen known;
};

TEST_F(live_unfinished, a_user_has_deleted_the_old_file) {
  ASSERT_FALSE(users->erase("d/f"));
  EXPECT_EQ(restart(), 1U);
}

TEST_F(live_unfinished, a_user_has_deleted_the_placed_file) {
  exchange();
  ASSERT_FALSE(users->erase("d/f"));
  EXPECT_EQ(restart(), 2U);
}

TEST_F(live_unfinished, a_file_that_is_saved_after_a_removal_replaces_no_version) {
  known.note("d/f", {work_note::of::placement, std::nullopt, 0, side, *state->look("stage")});
  ASSERT_FALSE(users->move("d/f", *state, "stored", move_mode::no_replace));
  (void)write(*users, "d/f", "another", 0);
  EXPECT_EQ(restart(), 0U);
}

TEST_F(live_unfinished, a_lost_store_is_no_sign_of_a_placement) {
  ASSERT_FALSE(users->erase("d/f"));
  ASSERT_FALSE(state->move("stage", *state, "away", move_mode::no_replace));
  state->make_folder("stage");
  EXPECT_EQ(restart(), 1U);
}

TEST_F(live_unfinished, a_save_that_the_exchange_has_taken_away_is_put_back) {
  const known_item saved = write(*users, "d/f", "just saved", 0);
  exchange();
  EXPECT_EQ(restart(), 1U);
  EXPECT_EQ(hash_at_once(*users->open("d/f")), saved.hash);
}

TEST_F(live_unfinished, a_missing_file_of_a_renamed_folder_is_deleted_only_if_the_folder_has_moved) {
  const work_note arrival{work_note::of::placement, *known.find("d/f"), 0, "", *users->look("d")};
  ASSERT_FALSE(users->erase("d/f"));
  users->make_folder("e");
  known.note("e/f", arrival);
  EXPECT_EQ(restart("e/f"), 0U);
  ASSERT_FALSE(users->move("d", *users, "e", move_mode::replace));
  known.note("e/f", arrival);
  EXPECT_EQ(restart("e/f"), 1U);
}

TEST_F(live_unfinished, a_folder_that_was_opened_for_the_placement_is_no_edit) {
  known_item read_only = *known.find("d");
  read_only.disk.mode = 0500;
  known.set("d", read_only);
  EXPECT_EQ(restart(), 1U);
  EXPECT_EQ(known.find("d")->disk, users->look("d"));
  EXPECT_EQ(known.find("d")->version, 0U) << "so the inbox closes it again";
}

}  // namespace
}  // namespace lockstep::live_files
