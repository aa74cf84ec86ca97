#include "live_files/seen.hpp"

#include "live_files/posix_folder.hpp"
#include "live_files/protocol.hpp"

#include "temporary_directory.hpp"

#include <gtest/gtest.h>

namespace lockstep::live_files {
namespace {

TEST(live_seen, a_rewritten_journal_has_the_notes_and_doubts_unsynced_paths_after_a_power_loss) {
  const test::temporary_directory directory;
  asio::thread_pool syncing{1};
  const std::unique_ptr<folder> users = open_posix_folder(directory.file(""), syncing);
  seen before;
  before.applied = [] { return index_t{1}; };
  before.append = [](bytes_view) { return true; };
  before.begin(*users);
  before.set("kept", {});
  before.note("new", {work_note::of::send, known_item(), 7});

  seen after;
  before.append = [&](bytes_view record) {
    after.load(record);
    return true;
  };
  for (const std::string& path : before.paths_to_rewrite()) before.rewrite(path);
  EXPECT_TRUE(after.describes(*users));
  EXPECT_FALSE(after.doubts().contains("kept"));
  EXPECT_EQ(after.notes().at("new").after, 7U);
  EXPECT_FALSE(after.lacks_notes());

  // The folder's record, as a release without notes writes it in the next boot.
  after.load(value_bytes(std::tuple(std::string(), std::optional<known_item>(), index_t{1}, std::uint64_t{0},
                                    std::string("another boot"), false))
                 .view());
  EXPECT_TRUE(after.find("kept") && after.doubts().contains("kept"));
  EXPECT_TRUE(!after.find("new") && after.doubts().contains("new"));
  EXPECT_TRUE(after.lacks_notes());
}

TEST(live_seen, the_journal_gets_what_it_has_refused_when_it_has_room_again) {
  seen running;
  seen restarted;
  int room = 1;
  running.applied = [] { return index_t{1}; };
  running.append = [&](bytes_view record) {
    if (room == 0) return false;
    --room;
    restarted.load(record);
    return true;
  };
  running.set("erased", {});
  running.erase("erased");
  running.set("placed", {});

  room = 1;
  running.retry_refused();
  EXPECT_FALSE(running.is_written());
  room = 1;
  running.retry_refused();
  EXPECT_TRUE(running.is_written());
  EXPECT_FALSE(restarted.find("erased"));
  EXPECT_TRUE(restarted.find("placed"));
}

}  // namespace
}  // namespace lockstep::live_files
