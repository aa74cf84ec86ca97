// chat_client_tui and chat_load, the real programs, against real nodes.
#include "support/chat_clients.hpp"
#include "support/stride.hpp"
#include "support/terminal.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include <algorithm>
#include <csignal>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

using nlohmann::json;
using testing::ElementsAre;
using testing::HasSubstr;

std::string addresses(const chat_group& group) {
  return group.address(1) + "," + group.address(2) + "," + group.address(3);
}

/// The numbers from 1 on, as `seq` prints them.
std::string seq(int count) {
  std::string lines;
  for (int i = 1; i <= count; ++i) lines += std::to_string(i) + "\n";
  return lines;
}

TEST(chat_client, lines_of_a_pipe_are_each_in_the_order_once_when_it_ends) {
  chat_group group(3);
  group.start_all();
  const run_result first = run(client_at(group, 1, 101), "Hello from node 1!\nGrüße\n//me waves\n/frob\n\nlast");
  EXPECT_EQ(first.code, 3) << "one line was not said\n" << first.err;
  EXPECT_THAT(messages(first.out), ElementsAre("[seq=1] node_101: Hello from node 1!", "[seq=2] node_101: Grüße",
                                               "[seq=3] node_101: /me waves", "[seq=4] node_101: last"));
  for (const char* const each : {"✓ seq=1\n", "✓ seq=4\n", "unknown command '/frob'"}) {
    EXPECT_THAT(first.out, HasSubstr(each));
  }
  const run_result second = run(client_at(group, 2, 102), "/history 2\nTest message 2\n");
  EXPECT_THAT(messages(second.out),
              ElementsAre("[seq=3] node_101: /me waves", "[seq=4] node_101: last", "[seq=5] node_102: Test message 2"));
}

TEST(chat_client, is_stopped_by_ctrl_c_and_comes_back_at_another_node) {  // demo 8
  chat_group group(3);
  group.start_all();
  start_options options;
  options.write_stdin = true;
  for (const chat_group::id each : {1u, 2u, 3u}) {
    const std::string text = "Test message " + std::to_string(each);
    process client(client_at(group, each, 101), options);
    client.write(text + "\n");
    client.out().wait_for("✓ seq=" + std::to_string(each) + "$");
    client.signal(SIGINT);
    EXPECT_EQ(client.wait_exit(), 0) << client.describe();
    for (const chat_group::id node : {1u, 2u, 3u}) {
      group.shows(node, "[seq=" + std::to_string(each) + "] node_101: " + text);
    }
  }
}

TEST(chat_client, quits_at_once_without_a_node) {
  const chat_group group(3);
  std::vector<std::string> command = client_at(group, 1, 101);
  command.insert(command.end(), {"--patience", "1h"});
  EXPECT_EQ(run(command, "/help\n/quit\n").code, 0);
}

TEST(chat_client, fails_over_when_its_node_dies_and_sends_each_message_once) {
  chat_group group(3);
  group.start_all();
  start_options options;
  options.write_stdin = true;
  process listener(client_at(group, 3, 103), options);
  const auto seen = listener.err().wait_for("at node_3 .*, leader node_([123])");
  const chat_group::id dying = seen.groups[1] == "1" ? 2 : 1;  // killing the leader could lose messages
  process talker(client_at(group, dying, 101), options);
  constexpr int count = 60;
  for (int i = 1; i <= count; ++i) {
    if (i == count / 3) {
      talker.out().wait_for("✓ seq=1$");
      group.node(dying).kill();
    }
    talker.write("message " + std::to_string(i) + "\n");
  }
  talker.close_stdin();
  EXPECT_EQ(talker.wait_exit(), 0) << talker.describe();
  EXPECT_THAT(talker.err().text(), HasSubstr("no connection"));
  std::vector<std::string> expected;
  for (int i = 1; i <= count; ++i) {
    expected.push_back("[seq=" + std::to_string(i) + "] node_101: message " + std::to_string(i));
  }
  listener.out().wait_for("message " + std::to_string(count) + "$");
  EXPECT_EQ(messages(listener.out().text()), expected);
  EXPECT_EQ(messages(talker.out().text()), expected);
}

TEST(chat_client, reports_and_retries_undelivered_messages) {
  chat_group group(3);
  start_options options;
  options.write_stdin = true;
  std::vector<std::string> command = client_at(group, 1, 101);
  command.insert(command.end(), {"--patience", "300ms"});
  const run_result alone = run(command, "Anybody?\n");
  EXPECT_EQ(alone.code, 3) << alone.err;
  EXPECT_EQ(alone.out, "✗ not delivered, /retry\n");
  EXPECT_THAT(alone.err, HasSubstr("no connection: cannot connect to " + group.address(1)));

  command.back() = "4s";  // also for the retry, which must succeed
  process patient(command, options);
  patient.write("Anybody?\n");
  patient.out().wait_for("✗ not delivered, /retry");
  group.start_all();
  patient.err().wait_for("leader node_[123]$");
  patient.write("/retry\n");
  patient.out().wait_for("✓ seq=1$");
  patient.write("/quit\n");
  EXPECT_EQ(patient.wait_exit(), 0) << patient.describe();
}

TEST(chat_client, sends_all_piped_input_however_long) {
  chat_group group(3);
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  std::vector<std::string> command = client_at(group, 1, 101);
  const std::string patience = std::to_string(2 * test::stride) + "s";  // longer than one answer, shorter than all
  command.insert(command.end(), {"--patience", patience});
  constexpr int count = 10'000;
  const run_result done = run(command, seq(count), 2 * default_deadline);
  EXPECT_EQ(done.code, 0) << done.err;
  const std::vector<std::string> heard = messages(done.out);
  ASSERT_EQ(heard.size(), std::size_t{count});
  for (int i = 1; i <= count; ++i) {
    ASSERT_EQ(heard[static_cast<std::size_t>(i - 1)], "[seq=" + std::to_string(i) + "] node_101: " + std::to_string(i));
  }
}

TEST(chat_client, stops_reading_when_no_node_orders_messages) {
  const chat_group group(3);
  std::vector<std::string> command = client_at(group, 1, 101);
  command.insert(command.end(), {"--patience", "2s"});
  const run_result alone = run(command, seq(10'000));
  EXPECT_EQ(alone.code, 3) << alone.err;
  EXPECT_THAT(alone.err, HasSubstr("the rest of the input is not read"));
  EXPECT_EQ(std::count(alone.out.begin(), alone.out.end(), '\n'), 1000);
}

TEST(chat_client, reports_the_truncation_of_a_message_that_only_a_dead_leader_had) {
  chat_group group(3, 1000ms);  // the others wait ten timeouts for a missing node
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  start_options options;
  options.write_stdin = true;
  process client(client_at(group, 3, 101), options);
  client.write("Everybody has this\n");
  for (const chat_group::id each : {1u, 2u}) group.shows(each, "[seq=1] node_101: Everybody has this");
  for (const chat_group::id each : {1u, 2u}) group.node(each).kill();
  client.write("Only the leader has this\n");
  client.out().wait_for("^✓ seq=2$");  // or the client would retry it
  group.node(3).kill();
  for (const chat_group::id each : {1u, 2u}) group.start(each);
  client.err().wait_for("at node_[12] .*, leader node_[12]$");
  client.write("Instead of it\n");
  client.out().wait_for("^what came after seq=1 is not in the order any more$");
  client.out().wait_for("^\\[seq=2\\] node_101: Instead of it$");
  client.close_stdin();
  EXPECT_EQ(client.wait_exit(), 3) << "something was not delivered\n" << client.describe();
}

TEST(chat_client, at_a_terminal_shows_the_chat_goes_on_without_its_node_and_leaves_all_as_it_was) {
  if (!terminal::is_available()) GTEST_SKIP() << "there is no tmux here to look at the client with";
  chat_group group(3);
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  const terminal screen(80, 24);
  std::string command;
  for (const std::string& word : client_at(group, 3, 101)) command += word + " ";
  screen.type(command + "; echo left with $?\n");
  screen.wait_for("at node_3 \\(.*\\), leader node_3 · here: 101");
  EXPECT_TRUE(screen.is_lent());
  screen.type("Hello from node 1!\n");
  screen.wait_for("✓ seq=1 Hello from node 1!");
  screen.type("/history\n");
  screen.wait_for("\\[seq=1\\] node_101: Hello from node 1!");
  screen.resize(40, 10);
  screen.wait_for("^ at node_3, leader node_3 · here: 101\n");
  screen.resize(80, 24);

  group.shows(2, "[seq=1] node_101: Hello from node 1!");  // or killing the leader could lose it
  group.node(3).kill();
  screen.wait_for("at node_[12] \\(.*\\), leader node_2");
  screen.type("Message after leader change\n");
  screen.wait_for("✓ seq=2 Message after leader change");

  screen.type("/quit\n");
  screen.wait_for("left with 0");
  EXPECT_FALSE(screen.is_lent());
  screen.type("echo $((40 + 2))\n");
  const std::string after = screen.wait_for("\n42\n");
  EXPECT_THAT(after, HasSubstr(" echo $((40 + 2))\n")) << "what is typed can be seen again";
  EXPECT_THAT(after, testing::Not(HasSubstr("seq="))) << "nothing of the client is left";
}

TEST(chat_load, reports_how_many_messages_have_no_answer_when_the_nodes_stop) {
  chat_group group(3);
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  const process load(
      {chat_group::program("chat_load"), "--nodes", addresses(group), "--count", "10000000", "--patience", "4s"});
  group.node(3).out().wait_for("Load test message 100$");
  for (const chat_group::id each : {1u, 2u, 3u}) group.node(each).signal(SIGSTOP);
  EXPECT_EQ(load.wait_exit(), 4) << load.describe();
  EXPECT_THAT(load.err().text(), testing::ContainsRegex("64 of [0-9]+ messages have no answer"));
}

TEST(chat_load, reports_an_unreachable_node_and_checks_the_others) {
  chat_group group(3);
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  group.node(1).kill();
  const run_result done = run({chat_group::program("chat_load"), "--nodes", addresses(group), "--count", "10"});
  EXPECT_EQ(done.code, 1) << done.out << done.err;
  EXPECT_THAT(done.out, HasSubstr("Latency ms"));
  EXPECT_THAT(done.out, HasSubstr("NO; " + group.address(1) + ": cannot connect"));
  EXPECT_THAT(done.out, testing::Not(HasSubstr(group.address(2) + ":")));
}

TEST(chat_load, of_the_document_is_delivered_by_every_node_in_one_order) {
  chat_group group(3);
  group.start_all();
  const run_result done = run(
      {chat_group::program("chat_load"), "--nodes", addresses(group), "--rate", "100", "--count", "100", "-o", "json"});
  ASSERT_EQ(done.code, 0) << done.out << done.err;
  const json told = json::parse(done.out);
  EXPECT_EQ(told["messages"], 100);
  EXPECT_EQ(told["one_order"], true);
  EXPECT_GE(told["seconds"].get<double>(), 0.99);
  for (const json& node : told["nodes"]) {
    EXPECT_EQ(node["delivered"], 100);
    EXPECT_EQ(node["chain"], told["nodes"][0]["chain"]);
  }
  EXPECT_EQ(told["nodes"].size(), 3u);
  const run_result many =
      run({chat_group::program("chat_load"), "--nodes", addresses(group), "--clients", "6", "--count", "5000"});
  EXPECT_EQ(many.code, 0) << many.err;
  EXPECT_THAT(many.out, HasSubstr("yes, on 3 nodes up to seq=5100"));
}

}  // namespace
}  // namespace lockstep::e2e
