// No stop, merge or move of the folder undoes a user's work.
#include "support/live_group.hpp"

#include <gmock/gmock.h>

#include <random>

namespace lockstep::e2e {
namespace {

class live_work : public testing::Test, protected live_group {
 protected:
  live_work() {
    start_all();
    settle("echo x >node1/x");
  }

  static std::string make_files(const std::string& folder, int count) {
    return "mkdir -p " + folder + "; (cd " + folder + "; for i in $(seq " + std::to_string(count) +
           "); do echo $i >f$i; done); ";
  }
  [[nodiscard]] bool exists(const std::string& path) const { return std::filesystem::exists(directory() + "/" + path); }
};

TEST_F(live_work, git_works_through_50_stops_and_kills_of_any_node) {
  const std::string git =
      "export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_SYSTEM=/dev/null; git() { command git "
      "-c user.name=a -c user.email=a@example.org -c maintenance.auto=false \"$@\"; }; ";
  process author({"bash", "-ec", git + R"(cd "$0"; git init -qb main --template= node1/repo; cd node1/repo
    echo 0 >file; git add .; git commit -qm first
    for ((i = 1; ; ++i)); do
      git checkout -qb work; echo $i >new$((i % 7)); git add .; git commit -qm "work $i"
      git checkout -q main; echo $i >file; git commit -qam "main $i"
      git rebase -q main work; git checkout -q main; git merge -q work; git branch -qD work
      git branch kept$i; ((i < 4)) || git branch -qD kept$((i - 3))
      ((i % 10)) || git gc -q
      echo $i >../../round; [ ! -e ../../enough ] || break
    done
    git for-each-ref >../../branches)",
                  directory()});
  std::minstd_rand random(8);
  for (int i = 0; i < 50; ++i) {
    const auto victim = static_cast<id>(random() % 3 + 1);
    // It is stopped while it sends or places.
    const auto applied = status(victim)["applied"];
    ASSERT_TRUE(comes_true([&] { return status(victim)["applied"] > applied; })) << author.describe();
    random() % 2 == 0 ? stop(victim) : node(victim).kill();
    start(victim);
  }
  shell("touch enough");
  ASSERT_EQ(author.wait_exit(), 0) << author.describe();
  expect_equal();
  for (const auto& each : history()) ASSERT_EQ(each["by"], "node1") << each;
  EXPECT_EQ(shell("find node? -name '*conflict*' -o -name '*.lock' -o -name 'rebase-*'"), "");
  for (const id each : all) node(each).kill();  // git status writes the index
  for (const id each : all) {
    EXPECT_EQ(shell(git + "cd " + at(each, "repo") + "; git fsck --no-dangling 2>&1; git status --porcelain"), "");
    EXPECT_EQ(shell(git + "cd " + at(each, "repo") + "; git for-each-ref"), shell("cat branches"));
  }
}

TEST_F(live_work, files_that_are_deleted_after_a_stop_in_the_middle_of_sending_stay_deleted) {
  for (const int signal : {SIGTERM, SIGKILL}) {
    shell(make_files("source", 600) + "mv source node1/build; until [ -e node3/build/f1 ]; do :; done; kill -" +
          std::to_string(signal) + " " + std::to_string(node(1).pid()));
    (void)node(1).wait_exit();
    shell("rm -r node1/build");
    start(1);
    expect_equal();
    EXPECT_EQ(shell("ls node1"), "x\n") << signal;
  }
}

TEST_F(live_work, content_permissions_and_time_merge_and_wider_rights_are_logged) {
  settle("cd node1; umask 022; mkdir d; echo 1 | tee key f gone");
  stop(2);
  shell("chmod 600 node2/key; chmod 700 node2/d; echo 2 >node2/f; touch node2/gone");
  shell("touch -d 2031-06-01 node1/key; chmod g+w node1/d node1/f; rm node1/gone");
  ASSERT_TRUE(comes_true([&] { return !exists("node3/gone"); }));
  start(2);
  expect_equal();
  EXPECT_EQ(shell("cd node3; stat -c '%n %a' d f key; date -r key +%Y; cat f; ls | wc -l"),
            "d 700\nf 664\nkey 600\n2031\n2\n4\n");
  for (const id each : all) (void)node(each).err().wait_for("f has wider permissions after a merge");
  EXPECT_THAT(node(1).err().text(), testing::Not(testing::HasSubstr("key has wider")));
}

TEST_F(live_work, a_folder_that_is_moved_to_another_disk_deletes_nothing) {
  settle(make_files("docs", 2000) + "mv docs node1");
  // The node reads the first events together, also if this machine is too busy to let rm run without a pause.
  node(1).signal(SIGSTOP);
  shell("cp -a node1 moved; rm node1/docs/f1??; kill -CONT " + std::to_string(node(1).pid()) + "; rm -r node1");
  (void)node(1).err().wait_for("is gone");
  ASSERT_TRUE(comes_true([&] { return status(1)["to_send"] == 0; }));
  EXPECT_EQ(history().front()["action"], "created");
  stop(1);
  shell("mv moved node1");
  start(1);
  expect_equal();
  EXPECT_EQ(shell("find node2 -type f | wc -l"), "2001\n");
}

TEST_F(live_work, a_mass_deletion_goes_on_and_the_command_that_is_shown_undoes_it) {
  const std::string folder = "node1/-it\\'s\\ \\$\\(here\\)";
  settle(make_files("./" + folder, 300));
  settle("cp -r " + folder + " node1/z");
  settle("mv node1/z node1/y; chmod -R g+w node1/y");
  EXPECT_THAT(ctl({"status"}).out, testing::Not(testing::HasSubstr("has deleted"))) << "a rename";
  settle("mv " + folder + " away");
  EXPECT_EQ(shell("ls node2"), "x\ny\n");
  for (const id each : all)
    (void)node(each).err().wait_for("node 1 has deleted 300 files; to undo that: live_ctl restore");
  start(2);
  expect_equal();
  const std::string told = ctl_of(2, {"status"}).out;
  const std::size_t command = told.find("live_ctl restore");
  ASSERT_NE(command, std::string::npos) << told;
  settle("echo later >node3/x; mkdir " + folder + "; echo later | tee " + folder + "/{f1,new} away/{f1,new}");
  settle(test::bin_directory() + "/" + told.substr(command));
  EXPECT_EQ(read(2, "x"), "later\n");
  shell("diff -r away " + folder);
  EXPECT_THAT(ctl({"status"}).out, testing::Not(testing::HasSubstr("has deleted")));
}

TEST_F(live_work, the_command_that_undoes_a_deletion_leaves_later_deletions_and_renames) {
  settle(make_files("node1/a", 25) + make_files("node1/b", 25) + "echo y >node1/y");
  settle("mkdir away; mv node1/a node1/b away");
  settle("rm node2/x; mv node2/y node2/z");
  const std::string told = ctl_of(2, {"status"}).out;
  const std::size_t command = told.find("live_ctl restore");
  ASSERT_NE(command, std::string::npos) << told;
  settle(test::bin_directory() + "/" + told.substr(command));
  EXPECT_EQ(shell("ls node3; diff -r away/a node3/a; diff -r away/b node3/b"), "a\nb\nz\n");
}

TEST_F(live_work, a_node_whose_folder_is_gone_says_what_it_has_deleted_before) {
  shell("rm node1/x");
  ASSERT_TRUE(comes_true([&] { return !exists("node2/x"); }));
  shell("rmdir node1");
  expect_status("is gone.*node 1 has deleted 1 file; to undo that: live_ctl restore --at [0-9]+ --only-deleted x ");
}

}  // namespace
}  // namespace lockstep::e2e
