// live_ctl history and restore, ignore patterns, and the page.
#include "support/live_group.hpp"
#include "support/web.hpp"

#include <gmock/gmock.h>

namespace lockstep::e2e {
namespace {

using testing::AllOf;
using testing::HasSubstr;

class live_features : public testing::Test, protected live_group {
 protected:
  std::string last_index() { return history().back()["index"].dump(); }
  void restore(const std::string& at, const std::string& path = ".") {
    const run_result done = ctl({"restore", "--at", at, path});
    EXPECT_EQ(done.code, 0) << done.out << done.err;
    expect_equal();
  }
};

TEST_F(live_features, a_restore_brings_back_a_path_or_the_whole_folder_and_can_be_undone) {
  start_all();
  settle("cd node1; mkdir -p d/e; echo 1 >d/e/f; echo 1 >g; ln -s g l; head -c 1M /dev/urandom >big; cp -a . ../first");
  const std::string first = last_index();
  settle("cd node2; rm -r d l; echo file >d; echo 2 >g; echo short >big; mkdir l; echo 3 >l/new; cp -a . ../second");
  const std::string second = last_index();
  EXPECT_THAT(ctl({"history", "d/e/"}).out, testing::ContainsRegex("node2 +deleted +2 B +d/e/f"));
  start_all();  // after kill -9
  expect_equal();
  restore(first, "./g");
  EXPECT_EQ(shell("cat node3/g node3/d"), "1\nfile\n");
  restore(first);
  shell("diff -r --no-dereference first node3");
  restore(second);
  shell("diff -r --no-dereference second node3");
}

TEST_F(live_features, a_restore_takes_the_time_that_the_history_shows) {
  start_all();
  settle("echo 1 >node1/f");
  const std::time_t saved = history().back()["time_ms"].get<std::time_t>() / 1000;
  ASSERT_TRUE(comes_true([&] { return std::time(nullptr) > saved + 1; }));
  settle("echo 2 >node1/f");
  restore(shell("printf '%(%F %T)T' " + std::to_string(saved)), "f");
  EXPECT_EQ(read(2, "f"), "1\n");
}

TEST_F(live_features, a_restore_that_cannot_be_done_changes_nothing) {
  start_all({"--history", "0"});
  settle("echo 1 >node1/f");
  const std::string first = last_index();
  settle("echo 2 >node1/f; echo 3 >node1/g");
  for (const id each : all) EXPECT_TRUE(comes_true([&] { return status(each)["stored_bytes"] == 0; }));
  const auto refusal = [this](const std::string& at, const std::string& path) {
    const run_result done = ctl({"restore", "--at", at, path});
    return std::to_string(done.code) + " " + done.out + done.err;
  };
  EXPECT_THAT(refusal(first, "."), HasSubstr("1 f: not restored, no reachable node has its content"));
  EXPECT_EQ(ctl({"restore", "--at", first, "--dry-run"}).code, 1);
  EXPECT_THAT(ctl({"restore", "--at", first, "--to", directory() + "/copy"}).out, HasSubstr("f: not restored"));
  EXPECT_EQ(shell("ls copy"), "");
  EXPECT_THAT(refusal("99999", "."), HasSubstr("in the future"));
  EXPECT_THAT(refusal("2001-01-01", "."), HasSubstr("does not reach back"));
  EXPECT_THAT(refusal(first, "typo"), HasSubstr("neither the folder nor the history has 'typo'"));
  EXPECT_THAT(refusal(first, "../f"), HasSubstr("expected a path relative to the folder"));
  expect_equal();
  EXPECT_EQ(shell("cat node2/*"), "2\n3\n");
}

TEST_F(live_features, ignored_files_stay_local_and_do_not_keep_a_deleted_folder_alive) {
  shell(R"(printf '\xef\xbb\xbf*.o\r\n' >patterns)");
  start_all({"--ignore-from", directory() + "/patterns"});
  settle("mkdir node1/p; touch node1/p/a.c");
  write(2, "p/a.o", "object");
  expect_status("p/a.o: skipped, ignored");
  EXPECT_EQ(ctl({"verify"}).code, 0);
  settle("rm -r node1/p");
  EXPECT_EQ(shell("ls node2; cat .replication/node2/history/*/p/a.o"), "object");
  EXPECT_THAT(node(2).err().text(), HasSubstr("p/a.o was in a folder that another node deleted"));
}

TEST_F(live_features, a_renamed_folder_takes_its_ignored_files_along) {
  const std::vector<std::string> flags{"--ignore", ".env", "--ignore", "/last/d/key"};
  start_all(flags);
  settle("mkdir -p node1/proj/d; cd node1/proj/d; seq 600 | xargs touch; ln -s 1 link");  // more than one record
  const std::string inodes = shell("echo K | tee node{1,2,3}/proj/d/.env >/dev/null; stat -c %i node?/proj");
  node(3).kill();
  shell("mv node1/proj node1/work");
  ASSERT_TRUE(comes_true([&] { return read(2, "work/d/.env") == "K\n"; }));
  shell("mv node1/work node1/last");
  ASSERT_TRUE(comes_true([&] { return read(2, "last/d/.env") == "K\n"; }));
  start(3, flags);
  expect_equal();
  EXPECT_EQ(shell("stat -c %i node?/last"), inodes);
  settle("rm node?/last/d/.env; echo secret >node2/last/d/key; mv node1/last node1/public");
  EXPECT_EQ(shell("find node? -name key; cat .replication/node2/history/*/last/d/key"), "secret\n");
}

TEST_F(live_features, dropping_an_ignore_pattern_deletes_nothing) {
  start_all();
  settle("echo 1 >node1/a.o; echo 2 >node1/other");
  start(2, {"--ignore", "*.o"});
  shell("rm node2/a.o; echo 3 >node1/b.o");
  expect_status("b.o: skipped, ignored");
  start(2);
  expect_equal();
  EXPECT_EQ(shell("cat node2/*.o"), "1\n3\n");
}

TEST_F(live_features, the_metrics_and_the_page_show_the_group_and_names_stay_text) {
  start_all({"--http", "0"});
  settle("mkdir 'node1/<'; echo 1 >'node1/</script><b>x'; touch 'node1/<i> (conflict node1 2)'");
  const std::uint16_t port = node(2).wait_ready().port("http");
  EXPECT_THAT(
      http_get(host(), port, "/metrics").body,
      AllOf(HasSubstr("\nlive_items 3"), HasSubstr("\nlive_conflicts 1"), HasSubstr("\nlive_paths_to_place 0")));
  EXPECT_EQ(http_get(host(), port, "/readyz").status, 200);
  if (chromium().empty()) GTEST_SKIP() << "there is no chromium here to look at the page with";
  std::string page;  // a busy browser may print the page before its scripts have filled it
  (void)eventually([&] {
    page = rendered_page(host(), port).out;
    return page.find("<td>&lt;/script") != std::string::npos;
  });
  EXPECT_THAT(
      page, AllOf(HasSubstr("of 3 folders are up to date"), HasSubstr("node 3"),
                  HasSubstr("<li>&lt;i&gt; (conflict node1 2)</li>"), HasSubstr("<td>&lt;/script&gt;&lt;b&gt;x</td>")));
}

TEST_F(live_features, a_busy_file_does_not_evict_the_versions_of_others) {
  start_all({"--history", "2MiB"});
  settle("echo v1 >node1/thesis");
  const std::string first = last_index();
  settle("echo v2 >node1/thesis");
  for (int i = 0; i < 6; ++i) settle("head -c 900K /dev/urandom >busy; mv busy node" + std::to_string(i % 3 + 1));
  for (const id each : all) EXPECT_TRUE(comes_true([&] { return status(each)["stored_bytes"] <= 2 << 20; }));
  restore(first, "thesis");
  EXPECT_EQ(read(3, "thesis"), "v1\n");
}

TEST_F(live_features, an_append_costs_about_its_own_size_and_can_be_undone) {
  start_all();
  settle("mkdir new; head -c 600K /dev/urandom >new/large; head -c 60K /dev/urandom >new/small; cp new/* node1");
  const std::string first = last_index();
  const int received = status(2)["received_bytes"];
  for (int i = 0; i < 4; ++i) settle("echo line | tee -a node1/large node1/small");
  EXPECT_EQ(status(2)["received_bytes"], received + 4 * 2 * 5);
  for (const id each : all) {  // one old version of each file, and the author's copy of the current one
    EXPECT_TRUE(comes_true([&] { return status(each)["stored_bytes"] < (each == 1 ? 2 : 1) * 661 * 1024; }));
  }
  restore(first);
  shell("diff -r new node3");
}

TEST_F(live_features, a_dry_run_and_a_copy_show_an_earlier_state_and_change_nothing) {
  start_all();
  settle("cd node1; mkdir -m 750 d; echo 1 >d/f; ln -s d l; head -c 300K /dev/urandom >big; touch d/" +
         std::string(200, 'x') + "{1..700}; cp -a . ../first");  // more than one page
  const std::string first = last_index();
  settle("cd node2; rm l; echo 2 >d/f; echo 3 >new; echo more >>big");
  const std::string last = last_index();
  EXPECT_EQ(ctl({"restore", "--at", first, "--dry-run"}).out,
            "delete  new\nchange  big\nchange  d/f\ncreate  l\nwould restore 4 paths to index " + first +
                "; nothing was changed\n");
  const run_result copied = ctl({"restore", "--at", first, "--to", directory() + "/copy"});
  EXPECT_EQ(copied.code, 0) << copied.out << copied.err;
  shell("diff -r --no-dereference first copy");
  EXPECT_EQ(shell("stat -c '%a %y' copy/d/f; stat -c %a copy/d"), shell("stat -c '%a %y' first/d/f; echo 750"));
  EXPECT_EQ(ctl({"restore", "--at", first, "--to", directory() + "/one", "d/f"}).code, 0);
  EXPECT_EQ(shell("find one -type f"), "one/d/f\n");
  EXPECT_THAT(ctl({"restore", "--at", last, "--to", directory() + "/one"}).err, HasSubstr("must be empty"));
  EXPECT_EQ(last_index(), last);
}

}  // namespace
}  // namespace lockstep::e2e
