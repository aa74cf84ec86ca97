// Common mistakes of the chat's users. Each is detected and reported, and loses no message.
#include "support/chat_clients.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <thread>
#include <vector>

namespace lockstep::e2e {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using numbers = std::vector<index_t>;

run_result health(const std::string& address) {
  return run({chat_group::program("chat_node"), "health", "--addr", address});
}

/// Asks until the answer has `text`.
run_result health_with(const std::string& address, const std::string& text) {
  const auto until = std::chrono::steady_clock::now() + default_deadline;
  for (;;) {
    const run_result told = health(address);
    if (told.out.find(text) != std::string::npos || std::chrono::steady_clock::now() > until) return told;
    std::this_thread::sleep_for(50ms);
  }
}

std::vector<std::string> lines_of(const std::string& path) {
  std::vector<std::string> found;
  std::ifstream from(path);
  for (std::string line; std::getline(from, line);) found.push_back(line);
  return found;
}

/// Waits until the file has so many lines.
std::vector<std::string> lines_of(const std::string& path, std::size_t count) {
  const auto until = std::chrono::steady_clock::now() + default_deadline;
  while (lines_of(path).size() != count && std::chrono::steady_clock::now() < until) std::this_thread::sleep_for(20ms);
  return lines_of(path);
}

TEST(chat_slips, a_node_that_listens_elsewhere_than_the_others_look_for_it_does_not_lead_alone) {
  constexpr std::chrono::milliseconds leader_timeout = 1000ms;  // node 1 waits ten of these, the others need two
  chat_group group(3, leader_timeout);
  const std::uint16_t slip = group.free_port();
  const std::string where = group.host() + ":" + std::to_string(slip);
  group.write_config(1, 1, slip, group.log_dir());
  group.start_all();
  (void)group.log(1, "node", "WARNING",
                  "This node listens on " + where + ", but seed_nodes has node 1 at " + group.address(1));
  (void)group.log(1, "membership", "WARNING", "node_[23] cannot reach this node, which listens on " + where);
  EXPECT_FALSE(group.node(1).err().try_wait_for("Became LEADER", 0, 12 * leader_timeout)) << group.node(1).describe();
  const run_result told = health(where);
  EXPECT_EQ(told.code, 1);
  EXPECT_THAT(told.out, HasSubstr("cannot reach this node at " + group.address(1) + ", where seed_nodes has it"));
  EXPECT_EQ(chat_client(101).say(group.address(2), {"The others go on"}), numbers{1});
}

TEST(chat_slips, when_sides_that_were_apart_meet_again_the_messages_that_leave_the_order_are_saved) {
  chat_group group(3, 800ms);
  group.start(1);
  (void)group.log(1, "node", "INFO", "Became LEADER");  // alone, after a while
  EXPECT_EQ(chat_client(101).say(group.address(1), {"alone 1", "alone 2"}), (numbers{1, 2}));
  EXPECT_EQ(group.stop(1), 0);
  for (const chat_group::id each : {2u, 3u}) group.start(each);
  (void)group.node(2).err().wait_for("Became LEADER|New coordinator: node_3");
  EXPECT_EQ(chat_client(102).say(group.address(2), {"together 1", "together 2", "together 3"}), (numbers{1, 2, 3}));
  group.start(1);
  const std::string saved = group.log_dir() + "/node_1/left_order.jsonl";
  (void)group.log(1, "ordering", "WARNING", "2 messages leave the order, from seq_no=1 on: .* Saved in " + saved);
  group.shows(1, "[seq=3] node_102: together 3");
  EXPECT_THAT(lines_of(saved), ElementsAre(HasSubstr(R"("text":"alone 1")"), HasSubstr(R"("text":"alone 2")")));
}

TEST(chat_slips, a_transcript_that_is_emptied_under_a_running_node_is_rewritten) {
  for (const std::vector<std::string>& flags : {std::vector<std::string>(), {"--election", "raft"}}) {
    chat_group group(1);
    group.start_all(flags);
    EXPECT_EQ(chat_client(101).say(group.address(1), {"one", "two"}), (numbers{1, 2}));
    group.shows(1, "[seq=2] node_101: two");
    EXPECT_EQ(group.stop(1), 0);
    group.start_all(flags);
    const std::vector<std::string> before = lines_of(group.messages(1), 2);
    std::ofstream(group.messages(1), std::ios::trunc).close();
    const run_result said = run(client_at(group, 1, 101), "/history 2\nthree\n");
    EXPECT_EQ(said.code, 0) << said.err;
    EXPECT_THAT(messages(said.out),
                ElementsAre("[seq=1] node_101: one", "[seq=2] node_101: two", "[seq=3] node_101: three"));
    std::vector<std::string> after = lines_of(group.messages(1), 3);
    ASSERT_EQ(after.size(), 3u);
    after.pop_back();
    EXPECT_EQ(after, before);
    (void)group.node(1).err().wait_for("WARNING - .*messages.jsonl was removed, emptied or changed");
  }
}

TEST(chat_slips, a_start_with_the_other_election_is_refused_unless_the_switch_is_asked_for) {
  chat_group group(1);
  const auto refuses = [&group](const std::vector<std::string>& flags, const std::string& text) {
    EXPECT_THAT([&] { group.start_all(flags); }, testing::ThrowsMessage<std::runtime_error>(HasSubstr(text)));
  };
  group.start_all({"--election", "raft"});
  EXPECT_EQ(chat_client(101).say(group.address(1), {"one", "two"}), (numbers{1, 2}));
  EXPECT_EQ(group.stop(1), 0);
  refuses({}, "has the messages of --election raft");
  std::filesystem::remove(group.log_dir() + "/node_1/parts");  // as an earlier release has left it
  refuses({"--switch-from", "bully"}, "add --switch-from raft");
  group.start_all({"--switch-from", "raft"});
  EXPECT_EQ(chat_client(101).say(group.address(1), {"another"}), numbers{1});
  EXPECT_EQ(group.stop(1), 0);
  refuses({"--election", "raft"}, "has the messages of --election bully");
  group.start_all({"--election", "raft", "--switch-from", "bully"});
  EXPECT_EQ(chat_client(101).say(group.address(1), {"three"}), numbers{3});
  EXPECT_EQ(group.stop(1), 0);
  std::filesystem::remove(group.log_dir() + "/node_1/parts");
  group.start_all();
  (void)group.node(1).err().wait_for("WARNING - .*has the logs of both elections");
}

TEST(chat_slips, the_only_node_does_not_start_without_its_log) {
  for (const auto& [election, part] : {std::pair("bully", "order"), {"bully", "order/log"}, {"raft", "raft"}}) {
    chat_group group(1);
    const std::vector<std::string> flags{"--election", election};
    group.start_all(flags);
    EXPECT_EQ(chat_client(101).say(group.address(1), {"one"}), numbers{1});
    EXPECT_EQ(group.stop(1), 0);
    std::filesystem::remove_all(group.log_dir() + "/node_1/" + part);
    for (int starts = 0; starts != 2; ++starts) {
      EXPECT_THAT([&] { group.start_all(flags); },
                  testing::ThrowsMessage<std::runtime_error>(HasSubstr("is missing or empty")));
    }
    EXPECT_EQ(lines_of(group.messages(1)).size(), 1U);
  }
}

TEST(chat_slips, a_node_whose_directory_is_removed_refuses_messages_and_reports_why) {
  chat_group group(1, 500ms);
  group.start_all();
  EXPECT_EQ(chat_client(101).say(group.address(1), {"one"}), numbers{1});
  // The node may create a file meanwhile.
  for (std::error_code not_empty; std::filesystem::exists(group.log_dir());) {
    std::filesystem::remove_all(group.log_dir(), not_empty);
  }
  const run_result told = health_with(group.address(1), "was removed or replaced");
  EXPECT_EQ(told.code, 1) << told.out;
  EXPECT_THAT(told.out, HasSubstr(group.log_dir() + "/node_1 was removed or replaced while this node used it"));
  (void)group.log(1, "node", "ERROR", "This node no longer accepts messages");
  EXPECT_EQ(group.stop(1), 70) << group.node(1).describe();
}

TEST(chat_slips, nodes_report_different_flags) {
  chat_group group(2);
  group.start(1);
  group.start(2, {"--majority-gate", "--quorum-acks"});
  for (const chat_group::id each : {1u, 2u}) {
    (void)group.log(each, "membership", "WARNING", "node_[12] runs with the flags .* the same on every node");
  }
}

TEST(chat_slips, a_node_missing_from_one_config_does_not_stop_the_others) {
  chat_group group(3, 800ms);
  std::ifstream whole(group.config(1));
  std::string lacking;
  for (std::string line; std::getline(whole, line);) {
    if (!line.starts_with("  3:")) lacking += line + "\n";
  }
  whole.close();
  std::ofstream(group.config(1)) << lacking;
  for (const chat_group::id each : {1u, 2u, 3u}) group.start(each);
  (void)group.log(1, "membership", "WARNING", "seed_nodes differ: node_3 is missing in the file of node_1");
  (void)group.node(2).wait_ready();
  EXPECT_EQ(chat_client(101).say(group.address(2), {"We two go on"}), numbers{1});
  group.shows(3, "[seq=1] node_101: We two go on");
}

TEST(chat_slips, a_client_without_input_shows_the_history_that_it_was_asked_for) {
  chat_group group(1);
  group.start_all();
  EXPECT_EQ(chat_client(101).say(group.address(1), {"one", "two", "three"}), (numbers{1, 2, 3}));
  std::vector<std::string> command = client_at(group, 1, 102);
  command.insert(command.end(), {"--history", "2"});
  for (int attempt = 0; attempt != 5; ++attempt) {
    const run_result shown = run(command, "");
    EXPECT_EQ(shown.code, 0) << shown.err;
    EXPECT_THAT(messages(shown.out), ElementsAre("[seq=2] node_101: two", "[seq=3] node_101: three"));
  }
}

TEST(chat_slips, a_client_whose_output_is_closed_sends_all_its_input) {
  chat_group group(1);
  group.start_all();
  std::string command = "seq 3000 | {";
  for (const std::string& each : client_at(group, 1, 101)) command += " '" + each + "'";
  const run_result said = run({"/bin/bash", "-c", command + "; echo \"rc=$?\" >&2; } | head -n 1"});
  EXPECT_THAT(said.err, HasSubstr("rc=0")) << said.err;
  EXPECT_EQ(lines_of(group.messages(1), 3000).size(), 3000u);
}

TEST(chat_slips, an_unsent_message_is_reported_as_not_delivered) {
  const chat_group group(1);
  start_options options;
  options.write_stdin = true;
  process client(client_at(group, 1, 101), options);
  client.write("hi\n/help\n");
  (void)client.out().wait_for("/quit");  // so both lines were read
  client.signal(SIGINT);
  EXPECT_EQ(client.wait_exit(), 3) << client.describe();
  EXPECT_THAT(client.err().text(), HasSubstr("1 messages are not delivered"));
}

TEST(chat_slips, a_node_goes_on_when_its_output_has_no_room) {
  chat_group group(1);
  const std::string command = "exec \"$0\" --config \"$1\" >/dev/full";
  process node({"/bin/bash", "-c", command, chat_group::program("chat_node"), group.config(1)});
  (void)node.err().wait_for("standard output: No space left on device");
  (void)node.err().wait_for("Became LEADER");
  EXPECT_EQ(chat_client(101).say(group.address(1), {"Hello"}), numbers{1});
  node.signal(SIGTERM);
  EXPECT_EQ(node.wait_exit(), 0) << node.describe();
}

}  // namespace
}  // namespace lockstep::e2e
