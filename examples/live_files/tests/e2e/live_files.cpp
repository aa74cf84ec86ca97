// live_node and live_ctl: folders that stay equal while files are edited on all nodes, and nodes are killed.
#include "paths.hpp"
#include "support/live_group.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <random>
#include <string>
#include <vector>

#include <sys/stat.h>

namespace lockstep::e2e {
namespace {

namespace fs = std::filesystem;
using testing::HasSubstr;

TEST(live_files, edits_on_any_node_arrive_on_all) {
  live_group group;
  group.start_all();
  group.write(1, "hello.txt", "Hello World!\n");
  group.write(2, "second.txt", "second\n");
  group.expect_equal();
  std::ofstream(group.at(3, "hello.txt"), std::ios::app) << "More content\n";
  fs::remove(group.at(1, "second.txt"));
  fs::create_directories(group.at(2, "a/b/c"));
  group.write(2, "a/b/c/f", "deep");
  group.expect_equal();
  EXPECT_EQ(group.read(1, "hello.txt"), "Hello World!\nMore content\n");
  EXPECT_FALSE(fs::exists(group.at(3, "second.txt")));
  fs::rename(group.at(1, "a/b"), group.at(1, "moved"));
  fs::permissions(group.at(1, "moved/c/f"), fs::perms(0750));
  group.expect_equal();
  EXPECT_EQ(group.read(3, "moved/c/f"), "deep");
  EXPECT_EQ(fs::status(group.at(3, "moved/c/f")).permissions(), fs::perms(0750));
  EXPECT_TRUE(fs::is_empty(group.at(3, "a")));
}

TEST(live_files, names_links_and_times_are_kept_and_what_cannot_be_sent_is_named) {
  live_group group;
  group.start_all();
  for (const std::string& name : {std::string("new\nline"), std::string("\xff\xfe"), std::string("-rf"),
                                  std::string("end "), std::string("x [2012] *?"), std::string(255, 'x')}) {
    group.write(1, name, name);
  }
  fs::create_symlink("/nowhere", group.at(1, "dangling"));
  fs::create_directory_symlink("/etc", group.at(1, "absolute"));
  group.write(1, "old", "old");
  const fs::file_time_type when = fs::last_write_time(group.at(1, "old")) - std::chrono::hours(24 * 365);
  fs::last_write_time(group.at(1, "old"), when);
  ASSERT_EQ(::mkfifo(group.at(1, "pipe").c_str(), 0600), 0);
  const run_result waited = group.ctl({"wait"});
  ASSERT_EQ(waited.code, 0) << waited.err;
  EXPECT_THAT(group.ctl({"status"}).out, HasSubstr("pipe: skipped, a pipe, a socket or a device"));
  fs::remove(group.at(1, "pipe"));
  group.expect_equal();
  EXPECT_EQ(fs::read_symlink(group.at(2, "absolute")), "/etc");
  EXPECT_EQ(fs::last_write_time(group.at(3, "old")), when);
}

TEST(live_files, a_large_file_arrives_whole_and_is_renamed_without_being_sent_again) {
  live_group group;
  group.start_all();
  std::string text(std::size_t{5} << 20, '\0');
  std::minstd_rand random(1);
  for (char& each : text) each = static_cast<char>(random());
  group.write(1, "big", text);
  group.expect_equal();
  EXPECT_EQ(group.read(3, "big"), text);
  struct stat before {};
  ASSERT_EQ(::stat(group.at(3, "big").c_str(), &before), 0);
  fs::create_directory(group.at(1, "into"));
  group.expect_equal();
  fs::rename(group.at(1, "big"), group.at(1, "into/BIG"));
  group.expect_equal();
  struct stat after {};
  ASSERT_EQ(::stat(group.at(3, "into/BIG").c_str(), &after), 0);
  EXPECT_EQ(after.st_ino, before.st_ino) << "it is the same file";
  // A sparse file stays sparse.
  std::ofstream(group.at(2, "sparse")).close();
  fs::resize_file(group.at(2, "sparse"), std::uintmax_t{64} << 20);
  group.expect_equal();
  ASSERT_EQ(::stat(group.at(3, "sparse").c_str(), &after), 0);
  EXPECT_LT(after.st_blocks, 100);
}

TEST(live_files, what_changed_while_a_node_was_away_is_found) {
  live_group group;
  group.start_all();
  group.write(1, "deleted", "x");
  group.write(1, "edited", "x");
  group.expect_equal();
  group.node(3).kill();
  fs::remove(group.at(1, "deleted"));
  group.write(3, "edited", "while it was away");
  group.write(3, "new", "while it was away");
  group.start(3);
  group.expect_equal();
  EXPECT_FALSE(fs::exists(group.at(3, "deleted")));
  EXPECT_EQ(group.read(1, "edited"), "while it was away");
  EXPECT_EQ(group.read(1, "new"), "while it was away");
}

TEST(live_files, a_folder_that_is_not_mounted_deletes_nothing) {
  live_group group;
  group.start_all();
  group.write(1, "a", "a");
  group.write(1, "b", "b");
  group.expect_equal();
  group.node(1).signal(SIGTERM);
  EXPECT_EQ(group.node(1).wait_exit(), 0);
  fs::rename(group.folder(1), group.folder(1) + "-away");
  fs::create_directory(group.folder(1));
  process& again = group.start(1);
  (void)again.err().wait_for("no file counts as deleted");
  group.expect_equal();
  EXPECT_EQ(group.read(1, "a"), "a");
  EXPECT_EQ(group.read(2, "b"), "b");
}

TEST(live_files, a_node_keeps_nothing_of_its_own_in_the_folder) {
  const temp_dir dir;
  const std::string where = own_host() + ":" + std::to_string(free_port(own_host()));
  const std::vector<std::string> command = {test::bin_directory() + "/live_node",
                                            "--id",
                                            "1",
                                            "--listen",
                                            where,
                                            "--peer",
                                            "1=" + where,
                                            "--folder",
                                            dir / "files/"};
  {
    const process with_slash(command);
    (void)with_slash.wait_ready();
    EXPECT_TRUE(fs::is_empty(dir / "files"));
    EXPECT_TRUE(fs::exists(dir / ".replication/files"));
  }
  std::vector<std::string> inside = command;
  inside.insert(inside.end(), {"--state", dir / "files/state"});
  const run_result refused = run(inside);
  EXPECT_EQ(refused.code, 2);
  EXPECT_THAT(refused.err, HasSubstr("must be outside of --folder"));
}

TEST(live_files, what_the_first_released_node_stored_opens_whole) {
  const live_group here;
  here.shell("tar xf '" + test::source_path("tests/released") + "/live_files-50aae56.tar.xz'; mv files expected");
  const std::string bin = test::bin_directory();
  const std::string where = here.host() + ":" + std::to_string(free_port(here.host()));
  const process node({bin + "/live_node", "--id", "1", "--listen", where, "--peer", "1=" + where, "--folder",
                      here.directory() + "/files"});
  (void)node.err().wait_for("no file counts as deleted");  // it knows that from its journal
  ASSERT_TRUE(live_group::comes_true([&] { return fs::exists(here.directory() + "/files/d"); }));
  here.shell("ln expected/d/early files/d");  // a snapshot has no contents
  EXPECT_EQ(run({bin + "/live_ctl", "--endpoints", where, "wait", "--timeout", "25s"}).code, 0);
  here.shell("diff -r --no-dereference expected files");
}

TEST(live_files, of_two_edits_apart_both_are_kept) {
  live_group group;
  group.start_all();
  group.write(1, "plan.txt", "first\n");
  group.expect_equal();
  for (const live_group::id each : live_group::all) group.node(each).kill();
  group.write(1, "plan.txt", "mine\n");
  group.write(2, "plan.txt", "theirs\n");
  group.start(2);
  group.start(3);
  (void)group.node(2).err().wait_for("leads");
  EXPECT_TRUE(live_group::comes_true([&] { return group.read(3, "plan.txt") == "theirs\n"; }));
  group.start(1);
  group.expect_equal();
  EXPECT_EQ(group.read(1, "plan.txt"), "theirs\n");
  std::string copy;
  for (const auto& each : fs::directory_iterator(group.folder(3))) {
    const std::string name = each.path().filename().string();
    if (name.find("(conflict node1") != std::string::npos) copy = name;
  }
  EXPECT_EQ(group.read(3, copy), "mine\n") << copy;
}

/// Performs one random file operation. Some of them fail, which is fine.
void do_something(std::minstd_rand& random, const fs::path& folder) {
  const auto some_path = [&] {
    constexpr const char* names[] = {"a", "b", "c.txt", "d e", "f.md"};
    fs::path path = folder;
    for (auto depth = random() % 3 + 1; depth != 0; --depth) path /= names[random() % std::size(names)];
    return path;
  };
  const fs::path path = some_path();
  const fs::path other = some_path();
  std::error_code ignored;
  switch (random() % 10) {
    case 0: fs::create_directories(path, ignored); break;
    case 1: fs::rename(path, other, ignored); break;
    case 2: fs::remove(path, ignored); break;
    case 3: fs::remove_all(path, ignored); break;
    case 4: fs::create_symlink("somewhere", path, ignored); break;
    case 5: fs::copy_file(path, other, fs::copy_options::overwrite_existing, ignored); break;
    case 6: std::ofstream(path, std::ios::app) << "more\n"; break;
    default:
      fs::create_directories(path.parent_path(), ignored);
      std::ofstream(path) << std::string(random() % 2000, 'x') << random() << "\n";
  }
}

TEST(live_files, whatever_is_done_on_all_nodes_ends_with_equal_folders) {
  live_group group;
  group.start_all();
  std::minstd_rand random(3);
  for (int round = 0; round < 4; ++round) {
    for (int i = 0; i < 200; ++i) {
      do_something(random, group.folder(static_cast<live_group::id>(random() % 3 + 1)));
      if (random() % 4 == 0) ::usleep(static_cast<useconds_t>(random() % 10'000));
    }
    group.expect_equal();
  }
}

// LOCKSTEP_BIG_TESTS=1 makes it 50 rounds.
TEST(live_files, killed_nodes_lose_no_edit) {
  const int rounds = std::getenv("LOCKSTEP_BIG_TESTS") != nullptr ? 50 : 5;
  live_group group;
  group.start_all();
  std::minstd_rand random(7);
  const auto name = [](int round, live_group::id node) { return std::to_string(round) + "-" + std::to_string(node); };
  for (int round = 0; round < rounds; ++round) {
    for (const live_group::id each : live_group::all) {
      group.write(each, name(round, each), "round " + name(round, each));
      std::ofstream(group.at(each, "log" + std::to_string(each)), std::ios::app) << round << "\n";
      if (round > 0) fs::rename(group.at(each, name(round - 1, each)), group.at(each, "old-" + name(round - 1, each)));
    }
    const auto victim = static_cast<live_group::id>(random() % 3 + 1);
    ::usleep(static_cast<useconds_t>(random() % 50'000));
    group.node(victim).kill();
    group.write(victim, "away-" + std::to_string(round), "x");
    ::usleep(static_cast<useconds_t>(random() % 200'000));
    group.start(victim);
  }
  group.expect_equal();
  for (const live_group::id each : live_group::all) {
    std::string lines;
    for (int round = 0; round < rounds; ++round) {
      lines += std::to_string(round) + "\n";
      const std::string found = (round + 1 < rounds ? "old-" : "") + name(round, each);
      EXPECT_EQ(group.read(2, found), "round " + name(round, each)) << found;
      EXPECT_TRUE(fs::exists(group.at(2, "away-" + std::to_string(round))));
    }
    EXPECT_EQ(group.read(2, "log" + std::to_string(each)), lines);
  }
}

}  // namespace
}  // namespace lockstep::e2e
