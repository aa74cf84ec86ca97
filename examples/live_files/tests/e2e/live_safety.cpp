// Replication loses no user's file, and changes no user's access.
#include "support/live_group.hpp"

#include <gmock/gmock.h>

#include <sys/xattr.h>
#include <unistd.h>

namespace lockstep::e2e {
namespace {

constexpr const char* of_item = "system.posix_acl_access";
constexpr const char* for_children = "system.posix_acl_default";

class live_safety : public testing::Test, protected live_group {
 protected:
  /// Opens an item to its owner and one more user, but not to its group. @return false: the disk has no ACLs.
  [[nodiscard]] bool share(const std::string& path, std::uint32_t rights, const char* which = of_item) const {
    const std::uint32_t may = rights << 16U;
    const std::uint32_t entries[] = {2, may | 1U, ~0U, may | 2U, 4242, 4, ~0U, may | 0x10U, ~0U, 0x20, ~0U};
    return ::setxattr(at(1, path).c_str(), which, entries, sizeof entries, 0) == 0;
  }
  [[nodiscard]] std::string acl_of(const std::string& path, const char* which) const {
    std::string acl(256, '\0');
    const ssize_t size = ::getxattr(at(1, path).c_str(), which, acl.data(), acl.size());
    return acl.substr(0, size < 0 ? 0 : static_cast<std::size_t>(size));
  }
};

class live_backup : public live_safety, public testing::WithParamInterface<const char*> {};

TEST_P(live_backup, keeps_both_versions_in_a_replaced_folder) {
  start_all();
  settle("echo old >node1/doc; mkdir node1/dropped; echo 1 >node1/dropped/f; yes | head -c 1M >node1/large");
  shell("tar cf backup.tar node2; cp -a node2 copy");
  settle("echo new >node1/doc; echo new >node1/later; rm -r node1/dropped; echo more >>node1/large");
  stop(2);
  shell(GetParam() + std::string("; echo mine >node2/own"));
  (void)start(2).err().wait_for("no file counts as deleted");
  expect_equal();
  EXPECT_EQ(shell("cd node1; cat doc later own; tail -n 1 large"), "new\nnew\nmine\nmore\n");
  EXPECT_EQ(shell("cd node1; cat doc?* dropped/f; cmp large?* ../copy/large"), "old\n1\n");
  settle("rm node2/*conflict*; echo old >node2/doc");
  EXPECT_EQ(shell("cat node1/dropped/f node1/doc"), "1\nold\n") << "from now on these are edits";
  stop(2);
  shell("rm node2/later; echo new >node2/doc");
  start(2);
  expect_equal();
  EXPECT_EQ(shell("ls node1; cat node1/doc"), "doc\ndropped\nlarge\nown\nnew\n") << "also while the node is off";
}

INSTANTIATE_TEST_SUITE_P(unpacked, live_backup,
                         testing::Values("rm -r node2 && tar xf backup.tar",  // ext4 tends to reuse the inode number
                                         "mv node2 away && cp -r copy node2"));

TEST_F(live_safety, a_node_whose_journal_fails_stops_and_names_it) {
  start_all();
  settle("echo 1 >node1/doc");
  shell("mv .replication/node2/seen away");
  EXPECT_EQ(node(2).wait_exit(), 70);
  EXPECT_THAT(node(2).describe(), testing::HasSubstr("node2/seen"));
  shell("mv away .replication/node2/seen; echo 2 >node2/doc");
  start(2);
  expect_equal();
  EXPECT_EQ(shell("ls node1; cat node1/doc"), "doc\n2\n");
}

TEST_F(live_safety, a_node_without_its_damaged_journal_keeps_both_versions) {
  start_all();
  settle("echo old >node1/doc; echo 1 >node1/dropped");
  stop(2);
  shell("truncate -s 100 .replication/node2/seen/0*; echo new >node2/doc; rm node2/dropped");
  EXPECT_THAT([this] { start(2); }, testing::ThrowsMessage<std::runtime_error>(testing::HasSubstr("move it away")));
  EXPECT_EQ(node(2).wait_exit(), 7);
  shell("mv .replication/node2/seen away");
  (void)start(2).err().wait_for("seen is missing: no file counts as deleted");
  expect_equal();
  EXPECT_EQ(shell("cd node1; cat doc doc?* dropped"), "old\nnew\n1\n");
}

TEST_F(live_safety, a_node_without_its_raft_folder_is_repaired_and_deletes_nothing) {
  start_all();
  settle("echo 1 >node1/doc");
  stop(2);
  shell("rm -r .replication/node2/raft; echo 2 >node2/later");
  (void)start(2).err().wait_for("raft is missing or empty");
  expect_equal();
  EXPECT_EQ(shell("cd node1; cat *"), "1\n2\n");
}

TEST_F(live_safety, a_restart_does_not_forget_that_the_folder_was_replaced) {
  start_all();
  settle("echo old >node1/doc; echo same >node1/kept");
  settle("echo new >node1/doc; echo new >node1/later");
  for (const id each : all) stop(each);
  shell("mv node2 away; mkdir node2; mv away/kept node2; echo old >node2/doc");
  start(2);  // without a majority it compares nothing
  stop(2);
  start_all();
  expect_equal();
  EXPECT_EQ(shell("cd node1; cat doc kept later *conflict*"), "new\nsame\nnew\nold\n");
}

TEST_F(live_safety, a_restored_file_that_the_history_does_not_know_becomes_a_conflict_copy) {
  start_all();
  settle("echo new >node2/doc");
  stop(2);
  shell("mv node2 away; mkdir node2; echo ancient >node2/doc; touch -d 2001-01-01 node2/doc");
  start(2);
  expect_equal();
  EXPECT_EQ(shell("cat node1/doc node1/*conflict*"), "new\nancient\n");
}

TEST_F(live_safety, a_restore_that_could_not_be_undone_is_refused) {
  start_all({"--history", "1MiB"});
  settle("echo a >node1/a");
  const std::string before = history().back()["index"].dump();
  settle("yes | head -c 2M >video; mv video node1");
  const run_result refused = ctl({"restore", "--at", before});
  EXPECT_EQ(refused.code, 1);
  EXPECT_THAT(refused.err, testing::HasSubstr("could not be undone"));
  const std::string with_video = history().back()["index"].dump();
  settle("mv node1/video node1/film");
  EXPECT_EQ(ctl({"restore", "--at", with_video}).code, 0) << "the content stays in the folder";
  expect_equal();
  EXPECT_EQ(shell("ls node2"), "a\nvideo\n");
}

TEST_F(live_safety, a_conflict_copy_is_placed_whatever_the_patterns_say_of_its_name) {
  const std::vector<std::string> only_notes{"--ignore", "*", "--ignore", "!notes.txt"};
  start_all(only_notes);
  settle("echo base >node1/notes.txt");
  stop(2);
  shell("echo one >node1/notes.txt; echo two >node2/notes.txt");
  ASSERT_TRUE(comes_true([&] { return read(3, "notes.txt") == "one\n"; }));
  start(2, only_notes);
  expect_equal();
  EXPECT_EQ(shell("cat node3/* | sort"), "one\ntwo\n");
  EXPECT_THAT(ctl_of(1, {"verify"}).out, testing::HasSubstr("on 1 of 3 members; not asked: node 2, 3"));
}

TEST_F(live_safety, the_state_is_private_and_outside_of_the_folder) {
  shell("mkdir -p -m 755 .replication/node1/raft node2");
  start(1);
  EXPECT_EQ(shell("stat -c %a .replication/node1 .replication/node1/raft"), "700\n700\n");
  shell("ln -s node2 link");
  const run_result refused = run({test::bin_directory() + "/live_node", "--id", "2", "--join", "--listen",
                                  host() + ":1", "--folder", directory() + "/link", "--state", at(2, "state")});
  EXPECT_THAT(refused.err, testing::HasSubstr("must be outside of --folder"));
}

TEST_F(live_safety, files_keep_their_local_owner_and_get_their_folders_group) {
  if (::geteuid() != 0) GTEST_SKIP() << "only root can give files away";
  shell("mkdir node3; chgrp 1000 node3; chmod 2775 node3");
  start_all();
  settle("echo a >f; chown 1001:1002 f; chmod 4755 f; mv f node1");
  EXPECT_EQ(shell("stat -c '%u %g %a' node?/f"), "1001 1002 4755\n0 0 755\n0 1000 755\n");
  settle("echo b >>node2/f");
  settle("mv node2/f node2/g");
  EXPECT_EQ(shell("stat -c '%u %g %a' node?/g"), "1001 1002 755\n0 0 755\n0 1000 755\n");
}

TEST_F(live_safety, files_keep_their_local_acl_and_get_their_folders) {
  // Version 2. Each entry is a tag, the rights and an id: owner rwx, this user rw, group r, mask rwx, others nothing.
  const std::uint32_t entries[] = {2, 0x70001, ~0U, 0x60002, ::geteuid(), 0x40004, ~0U, 0x70010, ~0U, 0x20, ~0U};
  shell("mkdir node1");
  if (::setxattr(folder(1).c_str(), for_children, entries, sizeof entries, 0) != 0) GTEST_SKIP() << "no ACLs";
  start_all();
  settle("mkdir node2/d; echo a >node2/d/f");
  EXPECT_EQ(acl_of("d", for_children), acl_of("", for_children));
  const std::string inherited = acl_of("d/f", of_item);
  EXPECT_EQ(inherited.size(), sizeof entries);
  ASSERT_EQ(::removexattr(at(1, "d").c_str(), for_children), 0);
  settle("echo b >>node2/d/f; echo c >node2/d/g");
  EXPECT_EQ(acl_of("d/f", of_item), inherited);
  EXPECT_EQ(acl_of("d/g", of_item), "");
}

TEST_F(live_safety, one_conflict_of_an_open_file_makes_one_copy_that_later_writes_update) {
  start_all();
  settle("echo first >node1/log");
  std::ofstream open(at(1, "log"), std::ios::app);
  shell("echo theirs >log; mv log node2");
  expect_status("log: skipped, a program has it open for writing");
  std::string lines = "first\n";
  for (const char* const line : {"1\n", "2\n", "3\n"}) {
    open << line << std::flush;
    lines += line;
    ASSERT_TRUE(comes_true([&] { return shell("cat node3/*conflict* || true").ends_with(lines); }));
  }
  expect_equal();
  EXPECT_EQ(shell("cat node1/log node1/*conflict*"), "theirs\n" + lines);
  expect_status(R"(\nconflict: log \(conflict node1 [0-9]+\)\n)");
  (void)node(3).err().wait_for("conflict: another edit has kept the name");
  open.close();
  settle("rm node2/*conflict*");
  EXPECT_EQ(status(3)["conflict_count"], 0);
}

TEST_F(live_safety, a_folder_that_comes_back_keeps_its_mode) {
  start_all();
  settle("mkdir -m 700 node1/private; mkdir -m 750 node1/private/d; echo a >node1/private/d/f");
  stop(2);
  shell("mv node1/private node1/personal; echo b >>node2/private/d/f");
  ASSERT_TRUE(comes_true([&] { return shell("ls node3") == "personal\n"; }));
  start(2);
  expect_equal();
  EXPECT_EQ(shell("stat -c %a node3/private node3/private/d"), "700\n750\n");
  const std::string before = history().back()["index"].dump();
  settle("rm -r node1/private");
  EXPECT_EQ(ctl({"restore", "--at", before, "private/d/f"}).code, 0);
  expect_equal();
  EXPECT_EQ(shell("stat -c %a node3/private node3/private/d"), "700\n750\n");
}

TEST_F(live_safety, files_that_an_editor_has_replaced_while_the_node_was_off_are_edits) {
  start_all();
  settle("echo old | tee node1/a node1/b");
  stop(2);
  shell("sed -i s/old/new/ node2/*");
  start(2);
  expect_equal();
  EXPECT_EQ(shell("cat node1/*"), "new\nnew\n");
}

TEST_F(live_safety, a_file_that_is_put_back_while_the_node_is_off_stays) {
  start_all({"--history", "1MiB"});
  settle("echo a >node1/a; yes | head -c 2M >video; mv video node1");
  for (const std::string before : {"", "mv node1 away; cp -a away node1; "}) {
    settle("mv node1/video .");
    stop(1);
    shell(before + "mv video node1");
    start(1, {"--history", "1MiB"});
    expect_equal();
    ASSERT_EQ(shell("ls node2"), "a\nvideo\n") << before;
  }
}

TEST_F(live_safety, a_copy_with_a_known_size_and_time_undoes_no_offline_work) {
  start_all();
  settle("cd node1; echo one | tee branch data old untouched");
  stop(1);
  shell("cd node1; sed -i s/one/two/ branch; rm old; cp -p data copy; mv copy data");
  start(1);
  expect_equal();
  EXPECT_EQ(shell("ls node2; cat node2/branch"), "branch\ndata\nuntouched\ntwo\n");
}

TEST_F(live_safety, replacing_every_file_undoes_no_offline_work) {
  start_all();
  settle("cd node1; echo one | tee a b c");
  settle("echo two >node1/a");
  stop(1);
  shell("cd node1; sed -i s/two/one/ a; sed -i s/one/two/ b; rm c");
  start(1);
  expect_equal();
  EXPECT_EQ(shell("ls node2; cat node2/*"), "a\nb\none\ntwo\n");
}

TEST_F(live_safety, files_that_are_put_back_stay_although_the_journal_has_lost_its_end) {
  start_all();
  settle("echo old | tee node1/deleted node1/replaced");
  stop(1);
  shell("cp -a .replication/node1/seen .");
  start(1);
  settle("mv node1/* .; echo new >node1/replaced");
  stop(1);
  shell("rm -r .replication/node1/seen; mv seen .replication/node1; mv deleted replaced node1");
  start(1);
  expect_equal();
  EXPECT_EQ(shell("cd node2; cat deleted replaced *conflict*"), "old\nnew\nold\n");
}

TEST_F(live_safety, a_file_that_is_moved_to_the_folder_of_a_stopped_node_stays) {
  start_all();
  settle("echo old >node1/doc");
  stop(1);
  shell("echo new >doc; mv doc node2");
  ASSERT_TRUE(comes_true([&] { return read(3, "doc") == "new\n"; }));
  shell("mv node2/doc node1");
  ASSERT_TRUE(comes_true([&] { return shell("ls node3").empty(); }));
  start(1);
  expect_equal();
  EXPECT_EQ(read(3, "doc"), "new\n");
}

TEST_F(live_safety, an_edit_that_keeps_size_and_time_arrives_after_a_rename) {
  start_all();
  settle("mkdir node1/d; for f in a b d/c; do head -c 1M /dev/urandom >node1/$f; done");
  const std::string tag = "cd node1; tag() { touch -r $1 ../t; printf TAG 1<>$1; touch -r ../t $1; }; ";
  stop(1);
  shell(tag + "tag a; mv a title; tag d/c; mv d album");
  start(1);
  expect_equal();
  node(1).signal(SIGSTOP);
  shell(tag + "tag b; mv b other");
  node(1).signal(SIGCONT);
  expect_equal();
  EXPECT_EQ(shell("cd node2; head -qc 3 title album/c other"), "TAGTAGTAG");
}

TEST_F(live_safety, a_copy_without_the_acl_is_closed_to_the_group) {
  shell("mkdir -p node1/d; echo a >node1/d/f");
  if (!share("d", 7) || !share("d/f", 6)) GTEST_SKIP() << "no ACLs";
  const std::string shared = acl_of("d/f", of_item);
  start_all();
  expect_equal();
  EXPECT_EQ(shell("stat -c %a node2/d node2/d/f"), "700\n600\n");
  const std::string first = history().back()["index"].dump();
  for (const char* const edit : {"echo b >>f", "touch f", "cp -p f new; echo c >>new", "mv new f"}) {
    settle(std::string("cd node2/d; ") + edit);
    EXPECT_EQ(acl_of("d/f", of_item), shared) << edit;
    EXPECT_EQ(history().back()["by"], "node2") << "node 1 has answered with an edit";
  }
  stop(1);
  shell("echo one >node1/d/f; echo two >node2/d/f");
  ASSERT_TRUE(comes_true([&] { return read(3, "d/f") == "two\n"; }));
  start(1);
  expect_equal();
  EXPECT_EQ(shell("stat -c %a node?/d/*conflict*"), "600\n600\n600\n");
  settle("rm -r node2/d");
  EXPECT_EQ(ctl({"restore", "--at", first}).code, 0);
  EXPECT_EQ(ctl({"restore", "--at", first, "--to", directory() + "/copy"}).code, 0);
  expect_equal();
  EXPECT_EQ(shell("stat -c %a {node1,copy}/d{,/f}"), "700\n600\n700\n600\n");
}

TEST_F(live_safety, an_inherited_acl_opens_no_private_file_and_changes_no_other_node) {
  shell("mkdir node1");
  if (!share("", 7, for_children)) GTEST_SKIP() << "no ACLs";
  start_all();
  settle("umask 077; echo a >node2/private; umask 027; echo b >node2/f");
  settle("chmod 660 node2/f");
  stop(1);
  start(1);
  expect_equal();
  EXPECT_EQ(shell("stat -c %a node1/private node3/f"), "600\n660\n");
  settle("echo secret >>node1/f");
  EXPECT_EQ(shell("stat -c %a node3/f"), "600\n");
}

TEST_F(live_safety, a_file_whose_acl_cannot_be_set_is_closed_to_the_group) {
  shell("mkdir node1; echo a >node1/f");
  if (!share("f", 6)) GTEST_SKIP() << "no ACLs";
  if (run({"unshare", "-Ur", "true"}).code != 0) GTEST_SKIP() << "no user namespaces";
  start(1, {}, {"unshare", "-Ur"});  // the ACL's user has no ID there
  start(2);
  start(3);
  expect_equal();
  settle("chmod 660 node2/f; echo b >>node2/f");
  EXPECT_EQ(shell("stat -c %a node1/f node2/f"), "600\n660\n");
}

TEST_F(live_safety, an_unreadable_file_does_not_keep_a_folder_in_doubt) {
  if (run({"unshare", "-U", "true"}).code != 0) GTEST_SKIP() << "no user namespaces";
  start_all();
  settle("echo a >node1/deleted");
  stop(1);
  shell("mv node1 away; mkdir node1; echo b >node1/locked; chmod 0 node1/locked");
  start(1, {}, {"unshare", "-U"});  // without root's right to read everything
  expect_status("locked: skipped");
  ASSERT_TRUE(comes_true([&] { return read(1, "deleted") == "a\n"; }));
  stop(1);
  shell("rm node1/deleted; chmod 600 node1/locked");
  start(1);
  expect_equal();
  EXPECT_EQ(shell("ls node2"), "locked\n");
}

}  // namespace
}  // namespace lockstep::e2e
