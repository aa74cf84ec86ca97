// raft_node and raft_ctl, the real programs: the document's three terminals, then what the programs promise beyond it.
#include "support/raft_group.hpp"

#include "kit/converse.hpp"
#include "paths.hpp"
#include "raft_replication/command.hpp"
#include "raft_replication/protocol.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/base/fields.hpp>

#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

using arguments = std::vector<std::string>;

// --- the document

TEST(raft_demo, three_terminals_elect_a_leader_and_any_of_them_writes_and_reads) {
  raft_group group(3);
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  group.wait_until_connected(all_three);
  for (const raft_group::id at : all_three) {
    const std::string key = "key" + std::to_string(at);
    EXPECT_THAT(group.type(at, "PUT " + key + " 'value " + std::to_string(at) + "'", "^(OK|ERROR)"), StartsWith("OK "));
    for (const raft_group::id reader : all_three) {
      EXPECT_EQ(group.type(reader, "GET " + key, " -> "), key + " -> \"value " + std::to_string(at) + "\"");
    }
  }
  EXPECT_EQ(group.type(1, "get nothing", " -> "), "nothing -> not found");
  for (const char* const line :
       {"^Role: +(leader|follower)", "^Leader: +node [123]$", "^Term: +[1-9]", "^Commit: +[1-9]", "^Applied: +[1-9]",
        "^Quorum: +2 of 3$", "^Last election: +node [123] for term [1-9]", "^ID +ADDRESS"}) {
    (void)group.type(2, "STATUS", line);
  }
  (void)group.type(leader, "STATUS", "^Last election: +node [123] for term .*did not hear from a leader$");
  for (const raft_group::id at : all_three) {
    const std::string other = at == 1 ? "^2 .*" : "^1 .*";
    EXPECT_THAT(group.type(at, "STATUS", other), testing::MatchesRegex(".* voter +yes .* [0-9]+")) << "with its lag";
  }
  for (const char* const name : {"PUT", "GET", "STATUS", "HELP", "EXIT", "CAS", "WATCH", "TRANSFER"}) {
    (void)group.type(3, "help", std::string("^") + name + " ");
  }
  // Each leaves in its own way, and all of them cleanly.
  group.node(1).write("EXIT\n");
  EXPECT_EQ(group.node(1).wait_exit(), 0) << group.node(1).describe();
  group.node(2).close_stdin();
  EXPECT_EQ(group.node(2).wait_exit(), 0) << group.node(2).describe();
  group.node(3).signal(SIGINT);
  EXPECT_EQ(group.node(3).wait_exit(), 0) << group.node(3).describe();
}

TEST(raft_demo, a_piped_script_is_carried_out_line_by_line) {
  raft_group group(1);
  const run_result done = run(group.command(1),
                              "put a 1\nGET a\ncas a 1 2\nCAS a 1 3\nDEL a\nget a\nCAS --absent a 4\nGET --stale a\n"
                              "\nFROB\nput a\nput 'a\nget \"\\x61\"");
  EXPECT_EQ(done.code, 0) << done.err;
  const std::string answers = done.out.substr(done.out.find('\n') + 1);
  EXPECT_THAT(answers, testing::MatchesRegex("(no leader \\(term 0, no contact yet\\); retrying\n)?"
                                             "OK index=[0-9]+ term=1\n"
                                             "a -> 1\n"
                                             "OK index=[0-9]+ term=1\n"
                                             "a -> 2 \\(differs, unchanged\\)\n"
                                             "OK index=[0-9]+ term=1\n"
                                             "a -> not found\n"
                                             "OK index=[0-9]+ term=1\n"
                                             "a -> 4\n"
                                             "ERROR unknown command 'FROB'; HELP lists them\n"
                                             "ERROR usage: PUT <key> <value>\n"
                                             "ERROR missing closing '\n"
                                             "a -> 4\n"));
}

// --- leaders and followers

TEST(raft_node_program, ok_at_a_follower_means_that_it_has_applied_the_write_itself) {
  raft_group group(3);
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  const raft_group::id follower = leader == 1 ? 2 : 1;
  for (int i = 0; i < 50; ++i) {
    const std::string value = std::to_string(i);
    EXPECT_THAT(group.type(follower, "PUT k " + value, "^(OK|ERROR)"), StartsWith("OK "));
    EXPECT_EQ(group.type(follower, "GET --stale k", " -> "), "k -> " + value);
  }
}

TEST(raft_node_program, a_killed_leader_is_replaced_and_comes_back_with_everything) {
  raft_group group(3);
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  EXPECT_THAT(group.type(leader, "PUT before 1", "^(OK|ERROR)"), StartsWith("OK "));
  group.node(leader).kill();
  for (const raft_group::id survivor : without(leader)) {
    EXPECT_EQ(group.type(survivor, "GET before", " -> "), "before -> 1");
    EXPECT_THAT(group.type(survivor, "PUT after" + std::to_string(survivor) + " 2", "^(OK|ERROR)"), StartsWith("OK "));
  }
  group.start(leader);
  for (const raft_group::id survivor : without(leader)) {
    EXPECT_EQ(group.type(leader, "GET after" + std::to_string(survivor), " -> "),
              "after" + std::to_string(survivor) + " -> 2");
  }
  EXPECT_EQ(group.type(leader, "GET --stale before", " -> "), "before -> 1");
}

TEST(raft_node_program, a_frozen_leader_is_replaced_and_steps_down_when_it_wakes) {
  raft_group group(3);
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  group.node(leader).signal(SIGSTOP);
  const raft_group::id survivor = *without(leader).begin();
  EXPECT_THAT(group.type(survivor, "PUT k 1", "^(OK|ERROR)"), StartsWith("OK "));
  group.node(leader).signal(SIGCONT);
  EXPECT_EQ(group.type(leader, "GET k", " -> "), "k -> 1");
}

TEST(raft_node_program, reports_a_missing_quorum_and_gives_up_in_time) {
  raft_group group(3);
  group.start(1, {"--timeout", "1s"});
  const std::size_t from = group.node(1).out().line_count();
  EXPECT_THAT(group.type(1, "PUT k v", "^(OK|ERROR)"), StartsWith("ERROR no leader (term 0, no contact yet)"));
  EXPECT_EQ(group.node(1).out().wait_for("retrying", from).text, "no leader (term 0, no contact yet); retrying");
  EXPECT_THAT(group.type(1, "GET k", "^ERROR| -> "), StartsWith("ERROR no leader"));
  EXPECT_EQ(group.type(1, "GET --stale k", "^ERROR| -> "), "k -> not found");

  group.start(2, {"--timeout", "1s"});
  (void)group.leader({1, 2});
  // On a busy machine, one attempt may take longer than the node's short timeout.
  EXPECT_TRUE(eventually([&] { return group.type(1, "PUT k v", "^(OK|ERROR)").starts_with("OK "); }));
  group.node(2).kill();
  (void)group.wait_until({1}, [](auto& told) { return told.at(1)["leader"].is_null(); });
  EXPECT_THAT(group.type(1, "GET k", "retrying"),
              testing::MatchesRegex("no leader \\(term [1-9][0-9]*, last contact [0-9]+\\.[0-9] s\\); retrying"));
}

// --- shutdown

/// How long a user is willing to wait after Ctrl+C.
constexpr std::chrono::milliseconds soon = 3s;

awaitable<void> ask(rpc_peer& at, const raft_replication::request& asked, raft_replication::reply& told) {
  byte_buffer sent;
  field_writer(sent).number(std::uint32_t{60'000});
  encode(sent, asked);
  byte_buffer result;
  const rpc_status answered = co_await at.call(raft_replication::ask_method, sent.view(), result, soon);
  answered.throw_if_failed();
  told = raft_replication::decode_reply(result.view()).value();
}

/// Stops `node` while a write waits there.
awaitable<void> write_and_stop(rpc_peer& at, real::env& env, const process& node, raft_replication::reply& told) {
  raft_replication::request put;
  put.what = raft_replication::verb::put;
  put.key = "k";
  task_group writing(env.get_executor());
  writing.spawn(ask(at, put, told));
  // A node handles requests in order. The first call lets the write be sent, the second proves that it arrived.
  const raft_replication::request status;
  raft_replication::reply ignored;
  for (int i = 0; i != 2; ++i) co_await ask(at, status, ignored);
  node.signal(SIGTERM);
  co_await writing.join();
}

TEST(raft_node_program, it_stops_soon_while_a_write_waits_for_a_leader_that_is_gone) {
  raft_group group(3, {"--election-timeout", "3s"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  const raft_group::id follower = *without(leader).begin();
  group.node(*without(leader).rbegin()).kill();  // or the two would elect a leader at once
  group.node(leader).kill();
  const examples::contact with{address::parse(group.address(follower)).value(), "raft_replication",
                               raft_replication::client_purpose, default_deadline};
  raft_replication::reply told;
  real::env* on = nullptr;
  const examples::conversation talk = [&](rpc_peer& at) { return write_and_stop(at, *on, group.node(follower), told); };
  examples::run_client([&](real::env& env) {
    on = &env;
    return examples::converse(env, with, talk);
  });
  EXPECT_EQ(told.code, raft_replication::reply_code::outcome_unknown);
  EXPECT_EQ(told.words, "this node is stopping");
  EXPECT_EQ(group.node(follower).wait_exit(soon), 0) << group.node(follower).describe();
}

TEST(raft_node_program, it_stops_soon_while_a_client_that_watches_is_frozen) {
  raft_group group(1);
  group.start(1);
  const process watching({test::bin_directory() + "/raft_ctl", "--endpoints", group.address(1), "watch", "k"});
  write_until_noticed(group, watching, "k");
  watching.signal(SIGSTOP);
  group.node(1).signal(SIGTERM);
  EXPECT_EQ(group.node(1).wait_exit(soon), 0) << group.node(1).describe();
}

// --- refusals

TEST(raft_node_program, wrong_flags_are_refused_and_both_sides_are_named) {
  struct wrong {
    arguments flags;
    std::vector<std::string> named;
  };
  const std::string program = raft_group::program();
  const std::vector<wrong> all{
      {{"--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1"}, {"--id is required"}},
      {{"--id", "1", "--peer", "1=127.0.0.1:1"}, {"--listen is required"}},
      {{"--id", "1", "--listen", "127.0.0.1:1"}, {"--peer is required", "--join"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--join", "--peer", "1=127.0.0.1:1"}, {"--join", "--peer"}},
      {{"--id", "0", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1"}, {"--id"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:2"}, {"127.0.0.1:1 ", "1=127.0.0.1:2"}},
      {{"--id", "4", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1"}, {"--id 4", ": 1"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1,2=127.0.0.1:2"}, {"2 nodes (1, 2)", "odd"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1", "--peer", "1=127.0.0.1:3"},
       {"node 1", "127.0.0.1:1 and 127.0.0.1:3"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1,2=127.0.0.1:1"},
       {"nodes 1 and 2", "127.0.0.1:1"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "127.0.0.1:1"}, {"'127.0.0.1:1'", "ID=HOST:PORT"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1,"}, {"''", "ID=HOST:PORT"}},
      {{"--id", "1", "--listen", "127.0.0.1", "--peer", "1=127.0.0.1:1"}, {"--listen", "'127.0.0.1'"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1", "--heartbeat", "600ms"},
       {"--heartbeat 600ms", "--election-timeout 1s"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1", "--heartbeat", "0"}, {"--heartbeat 0"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1", "--heartbeat", "1ns"}, {"--heartbeat 1ns"}},
      {{"--id", "1", "--listen", "127.0.0.1:0", "--peer", "1=127.0.0.1:0"}, {"--listen", "'127.0.0.1:0'"}},
      {{"--id", "1", "--listen", "127.0.0.1:0", "--join"}, {"--listen", "'127.0.0.1:0'"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1,2=127.0.0.1:0,3=127.0.0.1:3"},
       {"--peer", "'127.0.0.1:0'"}},
      {{"--id", "1", "--listen", "127.0.0.1:1", "--peer", "1=127.0.0.1:1", "--sync", "sometimes"}, {"--sync"}},
  };
  for (const wrong& each : all) {
    arguments argv{program};
    argv.insert(argv.end(), each.flags.begin(), each.flags.end());
    const run_result refused = run(argv);
    EXPECT_EQ(refused.code, 2) << refused.err;
    for (const std::string& named : each.named) EXPECT_THAT(refused.err, HasSubstr(named));
  }
}

TEST(raft_node_program, an_address_or_a_directory_in_use_is_refused) {
  raft_group group(1);
  group.start(1);
  const run_result same_address = run(group.command(1));
  EXPECT_EQ(same_address.code, 5) << same_address.err;
  EXPECT_THAT(same_address.err, AllOf(HasSubstr(group.address(1)), HasSubstr("in use")));

  group.add_address(2);
  arguments same_directory = group.command(2);
  same_directory[6] = group.directory(1);
  same_directory[2] = "1";
  const run_result locked = run(same_directory);
  EXPECT_EQ(locked.code, 6) << locked.err;
  EXPECT_THAT(locked.err, AllOf(HasSubstr(group.directory(1)), HasSubstr(std::to_string(group.node(1).pid()))));

  group.node(1).kill();
  same_directory[2] = "2";
  const run_result of_another = run(same_directory);
  EXPECT_EQ(of_another.code, 2) << of_another.err;
  EXPECT_THAT(of_another.err, HasSubstr(group.directory(1)));
}

TEST(raft_node_program, the_data_directory_defaults_to_a_subdirectory_and_peer_may_be_repeated) {
  raft_group group(3);
  const temp_dir here;
  start_options in;
  in.cwd = here.path();
  const process node({raft_group::program(), "--no-shell", "--id", "1", "--listen", group.address(1), "--peer",
                      "1=" + group.address(1) + ",2=" + group.address(2), "--peer", "3=" + group.address(3)},
                     in);
  (void)node.wait_ready();
  EXPECT_TRUE(std::filesystem::is_directory(here.path() / "raft_node-1" / "log"));
  node.signal(SIGINT);
  EXPECT_EQ(node.wait_exit(), 0) << node.describe();
}

TEST(raft_node_program, entries_may_count_as_durable_before_they_are_synced) {
  for (const char* const sync : {"interval", "never"}) {
    raft_group group(1, {"--sync", sync});
    group.start(1);
    EXPECT_THAT(group.type(1, "PUT k v", "^(OK|ERROR)"), StartsWith("OK ")) << sync;
    group.node(1).write("EXIT\n");
    EXPECT_EQ(group.node(1).wait_exit(), 0) << group.node(1).describe();
    group.start(1);
    EXPECT_EQ(group.type(1, "GET k", " -> "), "k -> v") << sync;
  }
}

TEST(raft_node_program, the_longest_values_are_taken_and_longer_ones_are_refused) {
  raft_group group(1);
  const std::string old_value(std::size_t{3} << 20, 'a');
  const std::string new_value(std::size_t{3} << 20, 'b');
  const run_result done =
      run(group.command(1, {"--timeout", "60s"}), "PUT k " + old_value + "\nCAS k " + old_value + " " + new_value +
                                                      "\nPUT k " + new_value + "c\nCAS k " + new_value + "c d\n");
  EXPECT_EQ(done.code, 0) << done.err;
  // On a busy machine such a write outlasts one attempt, and the node says that it retries.
  EXPECT_THAT(done.out, testing::ContainsRegex("\n(([^\n]*retrying\n)*OK index=[0-9]+ term=[0-9]+\n){2}"
                                               "ERROR a value has at most 3 MiB\nERROR a value has at most 3 MiB\n$"));
}

TEST(raft_node_program, a_taken_id_and_another_cluster_are_refused_with_a_reason) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  group.wait_until_connected(all_three);
  group.add_address(9);
  const std::string where = group.address(9);
  const temp_dir directories;
  struct intruder {
    std::string cluster;
    std::string why;
    std::string seen_as;  // in the log of the refusing node
  };
  for (const intruder& each : {intruder{"raft_replication", "another process is connected as node 2", "as node 2"},
                               intruder{"other", "belongs to cluster 'raft_replication'", "'other'"}}) {
    start_options options;
    options.write_stdin = true;
    const process node(
        {raft_group::program(), "--id", "2", "--listen", where, "--cluster", each.cluster, "--data-dir",
         directories / each.cluster, "--peer", "1=" + group.address(1) + ",2=" + where + ",3=" + group.address(3)},
        options);
    (void)node.wait_ready();
    const std::string told = "cannot connect to node 1: .*" + each.why;
    (void)node.err().wait_for(told);
    (void)node.err().wait_for("cannot connect to node 3: .*" + each.why);
    node.write("STATUS\n");
    (void)node.out().wait_for("^" + told);
    EXPECT_THAT(raft_group::ctl_at(where, {"--cluster", each.cluster, "status"}).out,
                HasSubstr("\n" + where + ": cannot connect to node 1: "));
    const json status = json::parse(raft_group::ctl_at(where, {"--cluster", each.cluster, "status", "-o", "json"}).out);
    EXPECT_THAT(status[0]["peers"][0]["trouble"].get<std::string>(), HasSubstr(each.why));
    (void)group.node(1).err().wait_for("refused a connection of .*" + each.seen_as);
  }
  // The node logs the refusal once despite the retries, and the group is unharmed.
  const std::string log = group.node(1).err().text();
  const std::string refusal = "another process is connected as node 2";
  EXPECT_EQ(log.find(refusal, log.find(refusal) + 1), std::string::npos) << log;
  group.wait_until_connected(all_three);
  EXPECT_THAT(group.type(2, "PUT k v", "^(OK|ERROR)"), StartsWith("OK "));
}

// --- damage

/// Changes a byte of the first record of `directory`'s log that holds `text`, not in its last segment.
void damage_record(const std::filesystem::path& directory, const std::string& text) {
  std::set<std::filesystem::path> segments;
  for (const auto& each : std::filesystem::directory_iterator(directory / "log")) {
    if (each.path().filename().string().find_first_of("0123456789") == 0) segments.insert(each.path());
  }
  if (segments.size() < 2) throw std::runtime_error("no sealed segment in " + directory.string());
  segments.erase(std::prev(segments.end()));
  for (const std::filesystem::path& each : segments) {
    std::fstream file(each, std::ios::in | std::ios::out | std::ios::binary);
    const std::string bytes{std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
    const std::size_t at = bytes.find(text);
    if (at == std::string::npos) continue;
    file.seekp(static_cast<std::streamoff>(at));
    file.put('!');
    return;
  }
  throw std::runtime_error("no sealed segment of " + directory.string() + " holds " + text);
}

TEST(raft_node_program, reports_damage_and_is_rebuilt_by_the_others) {
  raft_group group(3, {"--log-segment-bytes", "4KiB"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  const raft_group::id damaged = leader == 1 ? 2 : 1;
  const std::string value(500, 'v');
  for (int i = 0; i < 30; ++i) {
    EXPECT_THAT(group.type(damaged, "PUT k" + std::to_string(i) + " " + value, "^(OK|ERROR)"), StartsWith("OK "));
  }
  group.node(damaged).kill();
  const std::string directory = group.directory(damaged);
  damage_record(directory, value);
  group.start(damaged);
  EXPECT_THAT(group.node(damaged).err().wait_for("the group refills this node").text, HasSubstr(directory));
  for (const int i : {29, 0}) {
    EXPECT_EQ(group.type(damaged, "GET k" + std::to_string(i), " -> "), "k" + std::to_string(i) + " -> " + value);
  }
  EXPECT_TRUE(std::filesystem::is_directory(std::filesystem::path(directory) / "log"));
  EXPECT_THAT(group.type(damaged, "PUT k0 w", "^(OK|ERROR)"), StartsWith("OK "));
}

TEST(raft_node_program, reports_removed_data_and_is_rebuilt_by_the_others) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  group.add_address(4);
  group.start(4);
  EXPECT_EQ(group.ctl({"add", "4", group.address(4)}).code, 0);
  EXPECT_THAT(group.type(4, "PUT k v", "^(OK|ERROR)"), StartsWith("OK "));
  const raft_group::id follower = group.leader(all_three) == 1 ? 2 : 1;
  for (const raft_group::id each : {follower, raft_group::id{4}}) {
    group.node(each).kill();
    std::filesystem::remove_all(group.directory(each));
    group.start(each);
    EXPECT_THAT(group.node(each).err().wait_for("the group refills this node").text, HasSubstr("has told its leader"));
    (void)group.wait_until({each}, [each](const auto& told) { return told.at(each)["ready"] == true; });
    EXPECT_EQ(group.type(each, "GET k", " -> "), "k -> v");
  }
}

// --- members

TEST(raft_node_program, members_are_added_promoted_given_the_lead_and_removed) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  EXPECT_EQ(group.ctl({"put", "k", "v"}).code, 0);
  group.add_address(4);
  group.start(4);
  EXPECT_THAT(group.type(1, "ADD 4 " + group.address(4), "^(OK|ERROR)"), StartsWith("OK "));
  EXPECT_THAT(group.type(1, "ADD 4 " + group.address(4), "^(OK|ERROR)"), HasSubstr("a member already"));
  EXPECT_EQ(group.type(4, "GET k", " -> "), "k -> v");
  EXPECT_THAT(group.type(2, "MEMBERS", "^4 "), HasSubstr("learner"));
  EXPECT_THAT(group.type(2, "TRANSFER 4", "^(OK|ERROR)"), StartsWith("ERROR "));
  EXPECT_THAT(group.type(4, "PROMOTE 4", "^(OK|ERROR)"), StartsWith("OK "));
  EXPECT_THAT(group.type(2, "TRANSFER 4", "^(OK|ERROR)"), StartsWith("OK node 4 leads"));
  EXPECT_EQ(group.leader({1, 2, 3, 4}), 4U);
  EXPECT_THAT(group.type(1, "REMOVE 4", "^(OK|ERROR)"), StartsWith("OK "));
  const raft_group::id next = group.leader(all_three);
  EXPECT_NE(next, 4U);
  EXPECT_THAT(group.type(next, "PUT k w", "^(OK|ERROR)"), StartsWith("OK "));
  EXPECT_THAT(group.type(next, "REMOVE 4", "^(OK|ERROR)"), HasSubstr("not a member"));
}

TEST(raft_node_program, a_node_that_was_away_gets_a_snapshot) {
  raft_group group(3, {"--keep-log-bytes", "1", "--log-segment-bytes", "4KiB"});
  group.start_all();
  const raft_group::id leader = group.leader(all_three);
  const raft_group::id away = leader == 1 ? 2 : 1;
  group.node(away).kill();
  const std::string value(1000, 'v');
  for (int i = 0; i < 20; ++i) {
    EXPECT_THAT(group.type(leader, "PUT k" + std::to_string(i) + " " + value, "^(OK|ERROR)"), StartsWith("OK "));
  }
  EXPECT_THAT(group.type(leader, "SNAPSHOT", "^(OK|ERROR)"), StartsWith("OK snapshot at index"));
  (void)group.wait_until({leader}, [leader](const auto& told) { return told.at(leader)["first"] > 5; });
  group.start(away);
  EXPECT_EQ(group.type(away, "GET k0", " -> "), "k0 -> " + value);
  EXPECT_GT(group.status(away)["snapshot"], 5);
}

// --- watching

TEST(raft_node_program, a_watch_prints_every_change_until_it_ends) {
  raft_group group(3);
  group.start_all();
  (void)group.leader(all_three);
  (void)group.type(1, "WATCH k", "^OK");
  const std::size_t from = group.node(1).out().line_count();
  process ctl({test::bin_directory() + "/raft_ctl", "--endpoints", group.address(3), "watch", "other"});
  (void)group.type(2, "PUT k 1", "^OK");
  (void)group.type(2, "PUT k 2", "^OK");
  (void)group.type(2, "DEL k", "^OK");
  (void)group.node(1).out().wait_for("^WATCH k -> not found$", from);
  const std::string seen = group.node(1).out().text();
  EXPECT_THAT(seen, HasSubstr("WATCH k -> 1\nWATCH k -> 2\nWATCH k -> not found\n"));
  (void)group.type(1, "UNWATCH k", "^OK");
  (void)group.type(1, "PUT k 3", "^OK");
  EXPECT_EQ(group.node(1).out().text().find("WATCH k -> 3"), std::string::npos);
  // Nothing announces that the watch has started, so write until it reports a change.
  for (int i = 0; !ctl.out().try_wait_for("^other -> ", 0, 100ms) && i < 300; ++i) {
    (void)group.type(2, "PUT other " + std::to_string(i), "^OK");
  }
  ctl.signal(SIGINT);
  EXPECT_EQ(ctl.wait_exit(), 0) << ctl.describe();
}

}  // namespace
}  // namespace lockstep::e2e
