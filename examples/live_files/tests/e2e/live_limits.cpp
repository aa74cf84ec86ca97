// live_node without permission, without room and without watches, each in a user namespace of the test's own.
#include "support/live_group.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

class live_limits : public testing::Test, protected live_group {
 protected:
  /// Starts all nodes, the first by `unshare FLAGS` after `setup`. @return false: this system does not allow that.
  bool start_confined(const std::string& flags, const std::string& setup) {
    if (run({"unshare", flags, "sh", "-ec", setup}).code != 0) return false;
    start(1, {}, {"unshare", flags, "sh", "-ec", setup + "; exec \"$@\"", "sh"});
    start(2);
    start(3);
    return true;
  }
};

TEST_F(live_limits, what_cannot_be_read_is_named_stops_nothing_else_and_is_not_deleted) {
  if (!start_confined("-U", "true")) GTEST_SKIP() << "no user namespaces";
  settle("mkdir node1/closed; echo 1 >node1/closed/f");
  shell("echo s >secret; chmod 0 secret node1/closed; mv secret node1; echo ok >node1/next");
  expect_status("secret: skipped, cannot be read: Permission denied");
  EXPECT_TRUE(comes_true([&] { return read(2, "next") == "ok\n"; }));
  const run_result verified = ctl({"verify"});
  EXPECT_EQ(verified.code, 1);
  EXPECT_THAT(verified.out, testing::HasSubstr("and 2 that it may not read, such as closed"));
  EXPECT_EQ(ctl({"wait", "--timeout", "200ms"}).code, 1);
  ASSERT_TRUE(start_confined("-U", "true"));
  expect_status("closed/f: skipped, cannot be read");
  settle("chmod 700 node1/secret node1/closed");
  EXPECT_EQ(shell("cat node2/secret node2/closed/f"), "s\n1\n");
  for (const auto& each : history()) EXPECT_NE(each["action"], "deleted");
}

TEST_F(live_limits, a_read_only_folder_is_filled_and_removed) {
  if (!start_confined("-U", "true")) GTEST_SKIP() << "no user namespaces";
  settle("mkdir -p top/d/e; echo 1 >top/d/e/f; chmod -R a-w top/d; mv top node2");
  EXPECT_EQ(read(1, "top/d/e/f"), "1\n");
  settle("mv node2/top .; chmod -R u+w top");
  EXPECT_EQ(shell("ls node1"), "");
}

TEST_F(live_limits, a_node_without_room_reports_how_much_it_lacks_and_gets_the_other_files) {
  if (!start_confined("-Urm", "mount -t tmpfs -o size=160M small " + directory()))
    GTEST_SKIP() << "no mount namespaces";
  const std::string inside = "/proc/" + std::to_string(node(1).pid()) + "/root" + directory();
  shell("yes | head -c 170M >big; mv big node2");
  expect_status("big: skipped, needs [0-9.]+ MiB more: No space left");
  write(2, "small", "ok");
  EXPECT_TRUE(comes_true(
      [&] { return shell("ls -A " + inside + "/node1") == "small\n" && shell("ls node3") == "big\nsmall\n"; }));
  shell("cmp node2/big node3/big; rm node2/big");
  EXPECT_EQ(ctl({"wait", "--timeout", "240s"}).code, 0);
  EXPECT_EQ(shell("find " + inside + "/.replication/node1/stage -size +1"), "");

  // Another program takes the last byte, for a while.
  shell("! cat /dev/zero >" + inside + "/filler; echo new >node2/small");
  expect_status("No space left|no room");
  shell("rm " + inside + "/filler");
  EXPECT_EQ(ctl({"wait", "--timeout", "240s"}).code, 0);
  EXPECT_EQ(shell("diff -r node3 " + inside + "/node1; cat node3/small"), "new\n");
}

TEST_F(live_limits, a_node_waits_while_its_journal_has_no_room_and_then_sends_nothing_of_its_own) {
  if (!start_confined("-Urm", "mount -t tmpfs -o size=160M small " + directory()))
    GTEST_SKIP() << "no mount namespaces";
  const std::string inside = "/proc/" + std::to_string(node(1).pid()) + "/root" + directory();
  // With such paths, one record for each file is more than the journal has reserved.
  const std::string deep = "deep=$(printf '%0250d/' $(seq 12)); ";
  shell(deep + "mkdir -p $deep; (cd $deep; touch $(seq 800)); mv 0* node2");
  EXPECT_EQ(ctl({"wait", "--timeout", "240s"}).code, 0);
  shell(deep + "cd " + inside + "; ! cat /dev/zero >filler; cd node1/$deep; chmod u+r *");
  (void)node(1).err().wait_for("seen has no room for the last changes");
  shell("echo new >node2/later");
  expect_status("the journal has no room");
  EXPECT_EQ(shell("ls " + inside + "/.replication/node1 | grep -c reserve || true"), "0\n");
  shell("rm " + inside + "/filler");
  EXPECT_EQ(ctl({"wait", "--timeout", "240s"}).code, 0);
  EXPECT_EQ(shell("cat " + inside + "/node1/later"), "new\n");
  EXPECT_TRUE(comes_true([&] { return std::filesystem::exists(inside + "/.replication/node1/seen.reserve"); }));
  for (const auto& each : history()) EXPECT_EQ(each["by"], "node2");
}

TEST_F(live_limits, another_node_keeps_the_version_for_which_its_author_has_no_room) {
  if (!start_confined("-Urm", "mount -t tmpfs -o size=160M small " + directory()))
    GTEST_SKIP() << "no mount namespaces";
  EXPECT_EQ(ctl({"wait"}).code, 0);
  shell("cd /proc/" + std::to_string(node(1).pid()) + "/root" + directory() +
        "; fallocate -l $(($(stat -f -c '%a * %S' .) - 16777216)) filler"
        "; yes | head -c 1M >big; mv big node1");
  EXPECT_EQ(ctl({"wait", "--timeout", "240s"}).code, 0);
  EXPECT_EQ(shell("cmp node2/big node3/big; stat -c %s node2/big"), "1048576\n");
  EXPECT_EQ(status(1)["stored_bytes"], 0);
  EXPECT_EQ(std::max(status(2)["stored_bytes"], status(3)["stored_bytes"]), 1 << 20);
}

TEST_F(live_limits, a_mount_is_skipped_and_deletes_nothing_when_it_comes_or_goes) {
  start_all();
  settle("mkdir node1/photos disk; echo 1 >node1/photos/shared; echo 2 >disk/local; echo 3 >node1/other");
  if (!start_confined("-Urm", "mount --bind " + directory() + "/disk " + at(1, "photos")))
    GTEST_SKIP() << "no mount namespaces";
  expect_status("photos: skipped, another file system is mounted here");
  write(1, "other", "4");
  EXPECT_TRUE(comes_true([&] { return read(2, "other") == "4"; }));
  start(1);
  expect_equal();
  EXPECT_EQ(shell("ls node2/photos disk"), "disk:\nlocal\n\nnode2/photos:\nshared\n");
}

TEST_F(live_limits, a_folder_that_becomes_a_bind_mount_and_back_keeps_its_files_and_old_versions) {
  start_all();
  settle("echo 1 >node1/f");
  const std::string first = history().back()["index"].dump();
  settle("echo 2 >node1/f");
  for (const id each : all) node(each).kill();
  shell("rm -r .replication/node[23]/stage");
  if (!start_confined("-Urm", "mount --bind " + folder(1) + " " + folder(1))) GTEST_SKIP() << "no mount namespaces";
  shell("echo up >node1/up; echo down >node2/down");
  EXPECT_EQ(ctl({"wait"}).code, 0);
  EXPECT_EQ(ctl({"verify"}).code, 0);
  EXPECT_EQ(shell("ls -A node3; cat node1/down; stat -c %a node1/.live_node"), "down\nf\nup\ndown\n700\n");
  const std::string find_old = "grep -rlx 1 node1/.live_node .replication/node1/stage 2>/dev/null | cut -d / -f 1";
  EXPECT_EQ(shell(find_old), "node1\n");
  start(1);
  EXPECT_EQ(shell(find_old), ".replication\n");
  EXPECT_EQ(ctl({"restore", "--at", first, "f"}).code, 0);
  EXPECT_TRUE(comes_true([&] { return read(2, "f") == "1\n"; }));
}

TEST_F(live_limits, a_new_disk_as_the_folder_is_filled) {
  start_all();
  settle("mkdir node2/d; echo 1 >node2/d/f");
  if (!start_confined("-Urm", "mount -t tmpfs disk " + folder(1) + "; mkdir " + at(1, "lost+found")))
    GTEST_SKIP() << "no mount namespaces";
  EXPECT_EQ(ctl({"wait"}).code, 0);
  EXPECT_EQ(ctl({"verify"}).code, 0);
  EXPECT_EQ(shell("ls -A node2; cat /proc/" + std::to_string(node(1).pid()) + "/root" + at(1, "d/f")), "d\n1\n");
}

TEST_F(live_limits, with_too_few_watches_a_node_names_the_sysctl_and_polls) {
  if (!start_confined("-Ur", "echo 1 >/proc/sys/user/max_inotify_watches")) GTEST_SKIP() << "no user namespaces";
  settle("mkdir node1/d; echo 1 >node2/old");
  expect_status("sysctl fs.inotify.max_user_watches");
  shell("mv node1/old node1/d/new");
  EXPECT_TRUE(comes_true([&] { return read(3, "d/new") == "1\n"; }));
  expect_equal();
}

}  // namespace
}  // namespace lockstep::e2e
