// File operations that are known to trip file synchronizers. Shell commands run beside node1, node2 and node3.
#include "support/live_group.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

using testing::HasSubstr;

class live_scenario : public testing::Test, protected live_group {
 protected:
  live_scenario() {
    start_all();
    expect_equal();
  }
};

TEST_F(live_scenario, folders_that_are_filled_before_they_are_watched_arrive) {
  settle("for i in $(seq 200); do mkdir -p node1/m$i/b/c; echo $i >node1/m$i/b/c/f; done");
  EXPECT_EQ(shell("find node3 -name f | wc -l"), "200\n");
  settle("mkdir -p outside/deep; echo 1 >outside/deep/f; mv outside node1/");
  EXPECT_EQ(read(2, "outside/deep/f"), "1\n");
}

TEST_F(live_scenario, each_save_by_rename_arrives) {
  for (const std::string text : {"v1", "v2", "v3"}) {
    settle("printf " + text + " >node1/.a.swp; mv node1/.a.swp node1/a.txt");
    EXPECT_EQ(read(2, "a.txt"), text);
  }
  EXPECT_EQ(shell("ls -A node3"), "a.txt\n");
}

TEST_F(live_scenario, a_renamed_folder_is_watched_under_its_new_name_and_its_neighbour_stays) {
  settle("mkdir -p node1/a/q node1/ab");
  settle("cd node1; mv a x; mv x/q q2; echo 1 >q2/new");
  settle("cd node1; echo 2 >ab/f; echo 3 >q2/later");
  EXPECT_EQ(shell("cd node2; echo * */*"), "ab q2 x ab/f q2/later q2/new\n");
}

// The node reads no events from a folder that has left its name, as from one that it has just placed.
TEST_F(live_scenario, items_that_are_removed_while_their_folder_is_not_watched_are_removed_everywhere) {
  settle("cd node1; mkdir -p d/e/empty d/gone; touch d/e/deep d/e/stays d/e.txt d/e0 d/gone/f");
  node(1).signal(SIGSTOP);
  shell("cd node1; mv d x; rm -r x/e/empty x/e/deep x/e.txt x/e0 x/gone; mv x d");
  node(1).signal(SIGCONT);
  expect_equal();
  EXPECT_EQ(shell("cd node2; find d"), "d\nd/e\nd/e/stays\n");
}

TEST_F(live_scenario, an_overflow_of_the_event_queue_loses_no_file) {
  const int files = std::stoi(shell("cat /proc/sys/fs/inotify/max_queued_events")) / 3 + 100;  // three events a file
  if (files > 20'000) GTEST_SKIP() << "this system's event queue is too long to fill";
  settle("mkdir node1/many");
  node(1).signal(SIGSTOP);
  for (int i = 0; i < files; ++i) write(1, "many/" + std::to_string(i), std::to_string(i));
  node(1).signal(SIGCONT);
  (void)node(1).err().wait_for("looking at everything again");
  expect_equal();
  EXPECT_EQ(std::stoi(shell("ls node2/many | wc -l")), files);
}

TEST_F(live_scenario, a_file_that_is_always_written_arrives_as_prefixes_and_is_never_cut) {
  for (const std::size_t start : {std::size_t{0}, std::size_t{600'000}}) {
    const std::string name = "log" + std::to_string(start);
    std::string text(start, 'x');
    std::ofstream log(at(1, name));
    log << text;
    std::set<std::size_t> sizes;
    EXPECT_TRUE(comes_true([&] {
      log << "line" << std::endl;
      text += "line\n";
      const std::string copy = read(2, name);
      EXPECT_TRUE(text.starts_with(copy));
      sizes.insert(copy.size());
      return sizes.size() > 4;
    }));
    log.close();
    expect_equal();
    EXPECT_TRUE(read(1, name) == text);
  }
}

TEST_F(live_scenario, a_change_arrives_with_equal_size_and_time_and_with_an_older_time) {
  settle("echo 1 >node1/f");
  settle("echo 2 >g; touch -r node1/f g; mv g node1/f");
  EXPECT_EQ(read(3, "f"), "2\n");
  settle("echo 3 >node2/f; touch -d 2001-06-01 node2/f");
  EXPECT_EQ(shell("cat node3/f; date -r node3/f +%Y"), "3\n2001\n");
}

TEST_F(live_scenario, a_change_of_the_mode_alone_arrives) {
  settle("echo 'echo hi' >node1/r.sh");
  settle("chmod 751 node1/r.sh");
  EXPECT_EQ(shell("stat -c %a node3/r.sh"), "751\n");
}

TEST_F(live_scenario, an_edit_through_one_hard_link_arrives_under_both_names) {
  settle("echo 1 >node1/a; ln node1/a node1/b");
  settle("echo 2 >>node1/a");
  EXPECT_EQ(read(2, "b"), "1\n2\n");
}

TEST_F(live_scenario, placing_a_file_is_no_edit_and_short_lived_files_leave_nothing) {
  settle("for i in $(seq 500); do echo x >node1/.~lock.$i; rm node1/.~lock.$i; done; mkdir node1/d; echo 1 >node1/d/f");
  settle("echo 2 >node1/d/f");
  EXPECT_EQ(shell("ls -A node2"), "d\n");
  for (const auto& each : history()) EXPECT_EQ(each["by"], "node1") << each;
  for (const id each : all) EXPECT_THAT(node(each).err().text(), testing::Not(testing::ContainsRegex("error|ERROR")));
}

TEST_F(live_scenario, a_tree_is_renamed_without_being_sent_again_also_for_a_node_that_is_off) {
  settle("mkdir -p node1/a/b; cd node1/a/b; head -c 3M /dev/urandom >big; for i in $(seq 1200); do echo $i >$i; done");
  const auto inodes = [this] { return shell("find node2 node3 -type f -printf '%i\\n' | sort"); };
  const std::string before = inodes();
  const auto received = status(2)["received_bytes"];
  node(3).kill();
  shell("mv node1/a node1/z");
  EXPECT_TRUE(comes_true([&] { return !std::filesystem::exists(at(2, "a")); }));
  start(3);
  expect_equal();
  EXPECT_TRUE(inodes() == before);
  EXPECT_EQ(status(2)["received_bytes"], received);
}

TEST_F(live_scenario, a_reader_never_sees_half_a_file) {
  settle("head -c 1000000 /dev/zero >f; mv f node1");
  for (char letter = 'a'; letter < 'f'; ++letter) {
    write(1, "../next", std::string(1'000'000, letter));
    std::filesystem::rename(at(1, "../next"), at(1, "f"));
    const auto until = std::chrono::steady_clock::now() + default_deadline;
    for (std::string text; !text.starts_with(letter);) {
      text = read(2, "f");
      ASSERT_TRUE(text == std::string(1'000'000, text[0]));
      ASSERT_TRUE(std::chrono::steady_clock::now() < until);
    }
  }
}

TEST_F(live_scenario, only_the_changed_block_of_a_large_file_is_sent) {
  settle("head -c 8M /dev/urandom >big; mv big node1");
  const int before = status(2)["received_bytes"];
  settle("head -c 100 /dev/urandom | dd of=node1/big bs=1M seek=3 conv=notrunc");
  EXPECT_EQ(status(2)["received_bytes"], before + 256 * 1024);
}

TEST_F(live_scenario, a_transfer_shows_its_progress_and_is_resumed_after_a_kill) {
  const int size = 96 << 20;
  shell("yes | head -c " + std::to_string(size) + " >big; mv big node1");
  // Node 3 runs in short steps, so that it is caught in the middle.
  const auto has_begun = [stage = directory() + "/.replication/node3/stage"] {
    for (const auto& each : std::filesystem::directory_iterator(stage)) {
      std::error_code gone;
      const std::uintmax_t bytes = each.file_size(gone);
      if (!gone && bytes > (1U << 20) && each.path().filename().string().starts_with("part-")) return true;
    }
    return false;
  };
  ASSERT_TRUE(comes_true([&] {
    node(3).signal(SIGCONT);
    std::this_thread::sleep_for(2ms);
    node(3).signal(SIGSTOP);
    return has_begun();
  }));
  for (const id each : {1U, 2U}) node(each).signal(SIGSTOP);
  node(3).signal(SIGCONT);
  EXPECT_THAT(ctl_of(3, {"status"}).out, testing::ContainsRegex("big: copying, [0-9]+% of 96.0 MiB"));
  EXPECT_EQ(shell("ls -A node3"), "");
  node(3).kill();
  for (const id each : {1U, 2U}) node(each).signal(SIGCONT);
  start(3);
  expect_equal();
  EXPECT_LT(status(3)["received_bytes"], size);
}

TEST_F(live_scenario, a_file_is_not_replaced_under_a_program_that_has_it_open_for_writing) {
  settle("echo first >node1/f");
  std::ofstream open(at(2, "f"), std::ios::app);
  shell("echo theirs >f; mv f node1/f");
  expect_status("f: skipped, a program has it open for writing");
  open << "mine\n";
  open.close();
  expect_equal();
  EXPECT_EQ(shell("cat node3/f node3/*conflict*"), "theirs\nfirst\nmine\n");
}

TEST_F(live_scenario, edits_continue_when_the_leader_dies_and_wait_without_a_majority) {
  const id leader = status(1)["leader"];
  const id second = leader % 3 + 1;
  const id third = second % 3 + 1;
  node(leader).kill();
  write(second, "after", "after");
  EXPECT_TRUE(comes_true([&] { return read(third, "after") == "after"; }));
  node(second).kill();
  write(third, "alone", "mine\n");
  expect_status("has no leader, 1 item, 1 to send");
  node(third).kill();
  write(second, "alone", "theirs\n");
  start(leader);
  start(second);
  EXPECT_TRUE(comes_true([&] { return read(leader, "alone") == "theirs\n"; }));
  start(third);
  expect_equal();
  EXPECT_EQ(shell("cat node1/alone node1/*conflict*"), "theirs\nmine\n");
}

TEST_F(live_scenario, a_folder_that_is_moved_away_under_a_running_node_deletes_nothing) {
  settle("echo 1 >node1/f");
  shell("mv node1 away; rm away/f");
  (void)node(1).err().wait_for("is gone");
  EXPECT_THAT(ctl({"status"}).out, HasSubstr("is gone"));
  start(1);
  expect_equal();
  EXPECT_EQ(read(1, "f"), "1\n");
}

TEST_F(live_scenario, an_edit_overtakes_a_scan) {
  node(1).signal(SIGSTOP);
  shell("mkdir many; (cd many; seq 1100 | xargs touch); mv many node1; echo 1 >node1/zebra");
  node(1).signal(SIGCONT);
  expect_equal();
  const nlohmann::json events = history();
  const auto edit = std::ranges::find_if(events, [](const auto& each) { return each["path"] == "zebra"; });
  EXPECT_LT(edit - events.begin(), 600);
}

TEST_F(live_scenario, the_state_grows_neither_with_the_changes_nor_with_a_restart) {
  settle("cd node1; for i in $(seq 500); do echo $i >$i; done");
  const auto first_segment = [this] { return shell("ls .replication/node2/seen | grep -m 1 seg"); };
  const std::string first = first_segment();
  EXPECT_TRUE(comes_true([&] {
    shell("touch node1/*");
    return ctl({"wait"}).code == 0 && first_segment() != first;
  }));
  const std::uint64_t stored = status(2)["stored_bytes"];
  node(2).kill();
  shell("rm node2/1");
  start(2);
  expect_equal();
  EXPECT_EQ(shell("ls node1 | wc -l"), "499\n") << "the compacted journal knows the file";
  EXPECT_LE(status(2)["stored_bytes"], stored + 4096);
}

TEST_F(live_scenario, a_path_beyond_4096_bytes_is_watched) {
  const std::string down = "for i in $(seq 45); do mkdir -p " + std::string(200, 'x') + "; cd x*; done; ";
  for (const std::string& step : {down, down + "echo 1 >deep"}) {
    shell("cd node1; " + step);
    EXPECT_EQ(ctl({"wait"}).code, 0);
  }
  EXPECT_EQ(shell("find node2 -name deep -printf %s"), "2");
  EXPECT_EQ(ctl({"verify"}).code, 0);
  for (const id each : all) node(each).kill();
  shell("rm -r node?");
}

}  // namespace
}  // namespace lockstep::e2e
