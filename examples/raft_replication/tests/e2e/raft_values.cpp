// raft_ctl's values, files and watches, and running a node in the background.
#include "paths.hpp"
#include "support/raft_group.hpp"
#include "support/terminal.hpp"

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

std::string contents_of(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

void write_file(const std::string& path, const std::string& bytes) { std::ofstream(path, std::ios::binary) << bytes; }

/// Every byte, line ends at the end, and more than a command line can carry.
std::string any_bytes() {
  std::string bytes;
  for (int i = 0; i < 200'000; ++i) bytes += static_cast<char>(i % 257);
  return bytes + "\n\n";
}

std::vector<std::string> ctl_argv(const std::string& endpoints, const std::vector<std::string>& words) {
  std::vector<std::string> argv{test::bin_directory() + "/raft_ctl", "--endpoints", endpoints};
  argv.insert(argv.end(), words.begin(), words.end());
  return argv;
}

// --- values are bytes

TEST(raft_values, brackets_and_commas_split_nothing) {
  raft_group group(1);
  group.start(1);
  for (const std::string value : {"[7]", "[a,b]", "[]", "a,b", "{\"a\":[1]}"}) {
    EXPECT_EQ(group.ctl({"cas", "--absent", value, value}).code, 0) << value;
    EXPECT_EQ(group.ctl({"get", value}).out, value + "\n");
    EXPECT_EQ(group.ctl({"cas", value, value.substr(0, 1), "new"}).code, 1) << value;
    EXPECT_EQ(group.ctl({"cas", value, value, "[1,2,3]"}).code, 0) << value;
    EXPECT_EQ(group.ctl({"get", value}).out, "[1,2,3]\n");
  }
  EXPECT_EQ(group.ctl({"cas", "--absent", "k", "old", "new"}).code, 2);
  EXPECT_EQ(group.ctl({"cas", "k", "old"}).code, 2);
}

TEST(raft_values, go_through_files_and_pipes_byte_by_byte) {
  raft_group group(1);
  group.start(1);
  const temp_dir dir;
  const std::string bytes = any_bytes();
  write_file(dir / "in", bytes);
  EXPECT_EQ(group.ctl({"put", "k", "--file", dir / "in"}).code, 0);
  write_file(dir / "out", "what was there before");
  EXPECT_EQ(group.ctl({"get", "k", "--file", dir / "out"}).code, 0);
  EXPECT_TRUE(contents_of(dir / "out") == bytes);
  EXPECT_TRUE(group.ctl({"get", "k", "--file", "-"}).out == bytes);
  EXPECT_TRUE(group.ctl({"get", "k"}).out == bytes + "\n");

  EXPECT_EQ(run(ctl_argv(group.address(1), {"put", "piped", "--file", "-"}), bytes).code, 0);
  EXPECT_TRUE(group.ctl({"get", "piped", "--file", "-"}).out == bytes);

  const run_result missing = group.ctl({"get", "nothing", "--file", dir / "out"});
  EXPECT_EQ(missing.code, 1);
  EXPECT_EQ(missing.out, "");
  EXPECT_TRUE(contents_of(dir / "out") == bytes) << "what was there stays";
  EXPECT_EQ(group.ctl({"put", "k", "v", "--file", dir / "in"}).code, 2);
  EXPECT_EQ(group.ctl({"put", "k"}).code, 2);
  const run_result unreadable = group.ctl({"put", "k", "--file", dir / "none"});
  EXPECT_EQ(unreadable.code, 2);
  EXPECT_THAT(unreadable.err, AllOf(HasSubstr(dir / "none"), HasSubstr("No such file")));
  write_file(dir / "in", std::string((std::size_t{3} << 20) + 1, 'a'));
  EXPECT_THAT(group.ctl({"put", "k", "--file", dir / "in"}).err, HasSubstr("more than 3.0 MiB"));
  std::size_t files = 0;
  for ([[maybe_unused]] const auto& each : std::filesystem::directory_iterator(dir.path())) ++files;
  EXPECT_EQ(files, 2U) << "nothing unfinished is left";
}

TEST(raft_values, what_get_prints_in_a_script_is_what_put_was_given) {
  raft_group group(1);
  group.start(1);
  for (const std::string value : {R"(C:\data)", R"({"digits":"\\d+"})", "first line\nsecond line"}) {
    EXPECT_EQ(group.ctl({"put", "k", value}).code, 0);
    const std::string got = group.ctl({"get", "k"}).out;
    EXPECT_EQ(got, value + "\n");
    EXPECT_EQ(group.ctl({"cas", "k", got.substr(0, got.size() - 1), "new"}).code, 0);
  }
}

// --- all keys

TEST(raft_values, keys_are_listed_exported_and_imported) {
  raft_group from(1);
  from.start(1);
  std::string script;
  for (int i = 0; i < 500; ++i) script += "PUT user/" + std::to_string(i) + " " + std::string(300, 'v') + "\n";
  from.node(1).write(script + "PUT other \"\\x00\\xff\"\nPUT \"\\x00\\xff key\\x0a\" ''\nPUT last 1\n");
  ASSERT_TRUE(eventually([&] { return from.ctl({"get", "last"}).code == 0; }));
  const std::string users = from.ctl({"keys", "user/4"}).out;
  EXPECT_EQ(std::ranges::count(users, '\n'), 111);
  EXPECT_THAT(users, StartsWith("user/4\nuser/40\nuser/400\n"));
  EXPECT_THAT(from.type(1, "KEYS oth", "^other$"), StartsWith("other"));

  const temp_dir dir;
  const std::string file = dir / "backup.jsonl";
  EXPECT_EQ(from.ctl({"export", "--file", file}).code, 0);
  EXPECT_EQ(from.ctl({"export"}).out, contents_of(file));
  raft_group to(3);
  to.start_all();
  (void)to.leader(all_three);
  const run_result imported = to.ctl({"import", "--file", file});
  EXPECT_EQ(imported.code, 0) << imported.err;
  EXPECT_EQ(imported.out, "OK 503 keys\n");
  EXPECT_EQ(to.ctl({"export"}).out, contents_of(file));
  EXPECT_EQ(raft_group::ctl_at(to.address(2), {"get", "last"}).code, 0);  // waits until node 2 has applied the import
  EXPECT_EQ(raft_group::ctl_at(to.address(2), {"export", "--stale", "user/7"}).out, from.ctl({"export", "user/7"}).out);

  const run_result bad = run(ctl_argv(to.endpoints(), {"import"}), "{\"key\":\"a\",\"value\":\"1\"}\nnonsense\n");
  EXPECT_EQ(bad.code, 2);
  EXPECT_THAT(bad.err, HasSubstr("standard input, line 2"));
  EXPECT_EQ(to.ctl({"get", "a"}).out, "1\n") << "the error says that the lines before it were imported";

  const std::string whole = contents_of(file);
  const std::string half = whole.substr(0, whole.find('\n', whole.size() / 2) + 1);
  const std::string last = whole.substr(whole.rfind('\n', whole.size() - 2) + 1);
  const auto import = [&to](const std::string& lines) { return run(ctl_argv(to.endpoints(), {"import"}), lines); };
  for (const std::string& cut : {half, half + whole, half + last}) {
    const run_result refused = import(cut);
    EXPECT_EQ(refused.code, 2);
    EXPECT_THAT(refused.err, HasSubstr("the export is incomplete"));
  }
  EXPECT_THAT(import("").err, HasSubstr("has no keys"));
  EXPECT_EQ(import(whole + whole).out, "OK 1006 keys\n");
  EXPECT_EQ(import(half.substr(half.find('\n') + 1)).code, 0) << "lines without marks, as earlier releases wrote them";
}

// --- watching

void wait_until_it_watches(raft_group& group, process& watching) {
  for (int i = 0; watching.out().line_count() == 0 && i < 300; ++i) {
    EXPECT_EQ(group.ctl({"put", "city", "begun"}).code, 0);
    (void)watching.out().try_wait_for("", 0, 100ms);
  }
}

TEST(raft_watching, goes_round_the_endpoints_while_all_nodes_are_restarted) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  process watching(ctl_argv(group.endpoints(), {"watch", "city"}));
  wait_until_it_watches(group, watching);
  for (int round = 0; round < 2; ++round) {
    for (const raft_group::id each : all_three) {
      group.node(each).signal(SIGTERM);
      EXPECT_EQ(group.node(each).wait_exit(), 0);
      const std::string meanwhile = "without " + std::to_string(each) + " in round " + std::to_string(round);
      EXPECT_EQ(group.ctl({"put", "city", meanwhile}).code, 0);
      (void)watching.out().wait_for("city -> \"" + meanwhile + "\"");
      group.start(each);
    }
  }
  EXPECT_THAT(watching.err().text(), HasSubstr("going on with the next endpoint"));
  EXPECT_THAT(watching.err().text(), testing::Not(HasSubstr("changes may be missing"))) << "the others have them";
  watching.signal(SIGINT);
  EXPECT_EQ(watching.wait_exit(), 0) << watching.describe();
}

TEST(raft_watching, reports_an_outage_and_its_end) {
  raft_group group(1);
  group.start_all();
  EXPECT_EQ(group.ctl({"put", "city", "begun"}).code, 0);
  process watching(ctl_argv(group.endpoints(), {"watch", "city"}));
  wait_until_it_watches(group, watching);
  group.node(1).signal(SIGTERM);
  EXPECT_EQ(group.node(1).wait_exit(), 0);
  (void)watching.err().wait_for("no member serves the watch: ");
  group.start(1);
  (void)watching.err().wait_for("the watch has resumed");
}

TEST(raft_watching, leaves_a_frozen_endpoint_and_prints_the_missed_changes) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  process watching(ctl_argv(group.endpoints(), {"watch", "city"}));
  wait_until_it_watches(group, watching);
  group.node(1).signal(SIGSTOP);
  EXPECT_EQ(raft_group::ctl_at(group.address(2) + "," + group.address(3), {"put", "city", "meanwhile"}).code, 0);
  (void)watching.out().wait_for("^city -> meanwhile$");
  EXPECT_EQ(raft_group::ctl_at(group.address(2) + "," + group.address(3), {"put", "city", "after"}).code, 0);
  (void)watching.out().wait_for("^city -> after$");
  group.node(1).signal(SIGCONT);
  watching.signal(SIGINT);
  EXPECT_EQ(watching.wait_exit(), 0) << watching.describe();
}

// --- many clients

TEST(raft_clients, take_no_connections_that_members_need_and_a_refusal_names_the_limit) {
  raft_group group(3, {"--max-clients", "2"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  const raft_group::id follower = leader == 1 ? 2 : 1;
  std::vector<std::unique_ptr<process>> watching;
  for (const char* const key : {"a", "b"}) {
    watching.push_back(std::make_unique<process>(ctl_argv(group.address(leader), {"watch", key})));
    for (int i = 0; watching.back()->out().line_count() == 0 && i < 300; ++i) {
      EXPECT_EQ(raft_group::ctl_at(group.address(follower), {"put", key, "seen"}).code, 0);
      (void)watching.back()->out().try_wait_for("", 0, 100ms);
    }
  }
  const run_result refused = raft_group::ctl_at(group.address(leader), {"get", "a"});
  EXPECT_EQ(refused.code, 3);
  EXPECT_THAT(refused.err, HasSubstr("has 2 clients connected and takes no more"));
  EXPECT_EQ(raft_group::ctl_at(group.address(follower), {"put", "a", "through a follower"}).code, 0);
  group.node(follower).kill();
  group.start(follower);
  EXPECT_EQ(raft_group::ctl_at(group.address(follower), {"put", "a", "from a member that came back"}).code, 0);
  watching.pop_back();
  const auto until = std::chrono::steady_clock::now() + default_deadline;
  while (raft_group::ctl_at(group.address(leader), {"get", "a"}).code != 0) {
    ASSERT_LT(std::chrono::steady_clock::now(), until) << "a client that has gone makes room";
  }
}

// --- in the background

TEST(raft_background, without_anything_to_read_a_node_goes_on) {
  const raft_group group(1);
  for (const char* const redirected : {"</dev/null", "0>/dev/null", "<&-"}) {  // systemd, nohup, and some daemons
    std::string line = "exec";
    for (const std::string& word : group.command(1)) line += " '" + word + "'";
    process node({"/bin/sh", "-c", line + " " + redirected});
    (void)node.wait_ready();
    EXPECT_EQ(group.ctl({"put", "k", redirected}).code, 0);
    node.err().wait_for_text("no shell, since standard input");
    node.signal(SIGTERM);
    EXPECT_EQ(node.wait_exit(), 0) << node.describe();
  }
}

TEST(raft_background, keeps_running_as_a_background_job_of_a_shell) {
  if (!terminal::is_available()) GTEST_SKIP() << "there is no tmux here";
  const raft_group group(1);
  const temp_dir dir;
  std::string line;
  for (const std::string& word : group.command(1)) line += "'" + word + "' ";
  write_file(dir / "start", line + "&\necho $! >'" + (dir / "pid") + "'\n");
  const terminal screen(200, 20);
  screen.type(". '" + (dir / "start") + "'\n");
  (void)screen.wait_for("leads term");
  EXPECT_EQ(group.ctl({"put", "k", "v"}).code, 0);
  EXPECT_EQ(group.ctl({"get", "k"}).out, "v\n");
  screen.type("kill $(cat '" + (dir / "pid") + "')\n");
  (void)screen.wait_for("stopped; applied up to index");
}

TEST(raft_background, the_end_of_a_script_ends_the_node_and_is_named) {
  const raft_group group(1);
  const run_result done = run(group.command(1), "PUT k v\n");
  EXPECT_EQ(done.code, 0);
  EXPECT_THAT(done.err, HasSubstr("standard input has ended: stopping; --no-shell runs without it"));
}

TEST(raft_background, peers_that_would_begin_another_group_are_refused) {
  raft_group group(3);
  const std::vector<std::string> alone{
      raft_group::program(),  "--id", "1", "--listen", group.address(1), "--data-dir", group.directory(1), "--peer",
      "1=" + group.address(1)};
  EXPECT_EQ(run(alone, "PUT city Nairobi\n").code, 0);
  const run_result refused = run(group.command(1), "GET city\n");
  EXPECT_EQ(refused.code, 2) << refused.out;
  EXPECT_THAT(refused.err, AllOf(HasSubstr("members 1, and 2, 3 would found another one"), HasSubstr("--join")));
  EXPECT_THAT(run(alone, "GET city\n").out, HasSubstr("city -> Nairobi"));
}

}  // namespace
}  // namespace lockstep::e2e
