// chat_node and chat_log, the real programs: the demo guide's steps, then what the programs promise beyond it.
#include "support/chat_clients.hpp"

#include <lockstep/async/task_group.hpp>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <random>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

using numbers = std::vector<index_t>;
using testing::HasSubstr;

constexpr std::uint64_t default_client = 9999;

std::vector<std::string> some(int count) {
  std::vector<std::string> texts;
  for (int i = 1; i <= count; ++i) texts.push_back("Message " + std::to_string(i));
  return texts;
}

run_result verify(const chat_group& of) {
  return run({chat_group::program("chat_log"), "verify", of.messages(1), of.messages(2), of.messages(3)});
}

/// Submits one message at a node.
awaitable<void> submit_one(rpc_peer& at, std::uint64_t since_ns, bool& answered) {
  const byte_buffer text = chat::encode(chat::message{1, "On its way"});
  sequencer::submission of;
  of.sender = std::random_device()();
  of.n = 1;
  of.since_ns = since_ns;
  of.payload = text.view();
  byte_buffer asked;
  chat::encode(asked, of);
  byte_buffer reply;
  const rpc_status told = co_await at.call(chat::submit_method, asked.view(), reply, default_deadline);
  answered = told.ok();
}

/// Submits a message, and kills the leader before it can answer.
awaitable<void> submit_to_dying_leader(rpc_peer& at, real::env& env, process& leader, bool& answered) {
  byte_buffer reply;
  const rpc_status first = co_await at.call(chat::status_method, bytes_view(), reply, default_deadline);
  first.throw_if_failed();
  leader.signal(SIGSTOP);
  task_group submitting(env.get_executor());
  submitting.spawn(submit_one(at, chat::decode_node_status(reply.view()).value().log_time_ns, answered));
  // A node handles requests in order. The first call lets the message be sent, the second proves that it arrived.
  for (int i = 0; i != 2; ++i) {
    const rpc_status handled = co_await at.call(chat::status_method, bytes_view(), reply, default_deadline);
    handled.throw_if_failed();
  }
  leader.kill();
  co_await submitting.join();
}

// --- the demo guide

TEST(chat_demo, all_nodes_show_the_same_messages_in_the_same_order) {  // demo 1
  chat_group group(3);
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  (void)group.log(1, "node", "INFO", "New coordinator: node_3, term=1$");
  (void)group.log(2, "node", "INFO", "New coordinator: node_3, term=1$");
  chat_client client(default_client);
  EXPECT_EQ(client.say(group.address(1), {"Hello from node 1!", "This is message 2", "And message 3"}),
            (numbers{1, 2, 3}));
  for (const chat_group::id each : {1u, 2u, 3u}) {
    group.shows(each, "[seq=1] node_9999: Hello from node 1!");
    group.shows(each, "[seq=2] node_9999: This is message 2");
    group.shows(each, "[seq=3] node_9999: And message 3");
  }
}

TEST(chat_demo, nodes_that_are_started_by_hand_for_the_first_time_wait_for_each_other) {  // demo 1
  constexpr std::chrono::milliseconds leader_timeout = 2500ms;  // a sync that takes longer counts as a failure
  chat_group group(3, leader_timeout);
  group.start(1);
  (void)group.log(1, "membership", "INFO", "Waiting for node_2, node_3 before a leader is elected");
  EXPECT_FALSE(group.node(1).err().try_wait_for("Became LEADER", 0, 2 * leader_timeout));
  group.start(2);
  (void)group.log(1, "membership", "INFO", "Waiting for node_3 before a leader is elected");
  group.start(3);
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
}

TEST(chat_demo, a_new_leader_continues_the_order_and_the_old_one_rejoins_as_a_follower) {  // 2 and 3
  chat_group group(3);
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  chat_client client(default_client);
  EXPECT_EQ(client.say(group.address(1), some(5)), (numbers{1, 2, 3, 4, 5}));
  for (const chat_group::id each : {1u, 2u}) group.shows(each, "[seq=5] node_9999: Message 5");

  EXPECT_EQ(group.stop(3), 0) << group.node(3).describe();
  (void)group.log(2, "failure", "WARNING", "Leader timeout!$");
  (void)group.log(2, "election", "INFO", "Starting election for term 2$");
  (void)group.log(2, "election", "INFO", "Becoming coordinator for term 2$");
  (void)group.log(2, "node", "INFO", "Became LEADER for term 2$");
  EXPECT_EQ(client.say(group.address(1), {"Message after leader change", "Ordering should continue!"}),
            (numbers{6, 7}));

  group.start(3);
  (void)group.log(3, "node", "INFO", "Starting node\\.\\.\\.$");
  (void)group.log(3, "membership", "INFO", "Attempting to join\\.\\.\\.$");
  (void)group.log(3, "election", "INFO", "Received COORDINATOR from node_2$");
  (void)group.log(3, "node", "INFO", "New coordinator: node_2, term=2$");
  (void)group.log(3, "ordering", "INFO", "Requesting catch-up from seq_no=5$");
  (void)group.log(2, "membership", "INFO", "Sent JOIN_ACK");
  group.shows(3, "[seq=7] node_9999: Ordering should continue!");
  EXPECT_EQ(client.say(group.address(3), {"Testing after node 3 rejoined"}), numbers{8});
  for (const chat_group::id each : {1u, 2u, 3u}) group.shows(each, "[seq=8] node_9999: Testing after node 3 rejoined");
}

TEST(chat_demo, messages_survive_the_end_of_all_nodes) {  // demo 6
  chat_group group(3);
  group.start_all();
  chat_client client(default_client);
  EXPECT_EQ(client.say(group.address(2), some(10)).back(), 10u);
  for (const chat_group::id each : {1u, 2u, 3u}) group.shows(each, "[seq=10] node_9999: Message 10");
  for (const chat_group::id each : {1u, 2u, 3u}) EXPECT_EQ(group.stop(each), 0) << group.node(each).describe();
  const run_result proven = verify(group);
  EXPECT_EQ(proven.code, 0) << proven.out << proven.err;
  EXPECT_THAT(proven.out, HasSubstr("OK: all 3 have the same 10 messages in the same order\n"));

  group.start_all();
  for (const chat_group::id each : {1u, 2u, 3u}) {
    (void)group.log(each, "storage", "INFO", "Loaded 10 messages from log$");
    (void)group.log(each, "ordering", "INFO", "Set last_seq=10, next_expected=11$");
  }
  EXPECT_EQ(chat_client(default_client).say(group.address(1), {"And on"}), numbers{11});
  for (const chat_group::id each : {1u, 2u, 3u}) group.shows(each, "[seq=11] node_9999: And on");
  EXPECT_THAT(group.node(1).out().text(), testing::Not(HasSubstr("[seq=10]"))) << "shown before";
}

TEST(chat_demo, nodes_that_are_started_again_by_hand_wait_for_the_one_that_led) {  // demo 6
  chat_group group(3);
  group.start_all();
  EXPECT_EQ(chat_client(default_client).say(group.address(1), some(1)), numbers{1});
  for (const chat_group::id each : {1u, 2u}) group.shows(each, "[seq=1] node_9999: Message 1");
  for (const chat_group::id each : {1u, 2u}) EXPECT_EQ(group.stop(each), 0) << group.node(each).describe();
  EXPECT_EQ(chat_client(101).say(group.address(3), {"Only the leader has this"}), numbers{2});
  EXPECT_EQ(group.stop(3), 0) << group.node(3).describe();

  for (const chat_group::id each : {1u, 2u}) group.start(each);
  for (const chat_group::id each : {1u, 2u}) {
    (void)group.log(each, "membership", "INFO", "Waiting for node_3 before a leader is elected");
  }
  group.start(3);
  (void)group.log(3, "node", "INFO", "Became LEADER for term");
  for (const chat_group::id each : {1u, 2u}) group.shows(each, "[seq=2] node_101: Only the leader has this");
  EXPECT_EQ(chat_client(102).say(group.address(1), {"And on"}), numbers{3});
}

TEST(chat_demo, a_restarted_node_finds_the_leader_while_another_node_is_down) {
  chat_group group(3);
  group.start_all();
  EXPECT_EQ(chat_client(default_client).say(group.address(1), some(1)), numbers{1});
  group.node(2).kill();
  EXPECT_EQ(group.stop(1), 0) << group.node(1).describe();
  group.start(1);
  (void)group.log(1, "node", "INFO", "New coordinator: node_3, term=1$");
  EXPECT_EQ(chat_client(101).say(group.address(1), {"And on"}), numbers{2});
}

TEST(chat_demo, two_of_three_find_a_leader_after_the_one_they_had_has_started_again) {
  const std::vector<std::string> gate{"--majority-gate"};
  chat_group group(3, 1000ms);
  group.start_all(gate);
  (void)group.log(2, "node", "INFO", "New coordinator: node_3, term=1$");
  group.node(3).kill();
  (void)group.log(1, "node", "INFO", "New coordinator: node_2, term=[0-9]+$");
  EXPECT_EQ(group.stop(2), 0) << group.node(2).describe();
  group.start(2, gate);
  EXPECT_EQ(chat_client(default_client).say(group.address(1), some(1)), numbers{1});
}

TEST(chat_demo, heartbeats_are_in_the_log_when_it_is_asked_for_them) {  // demo 7
  chat_group group(3);
  group.start_all({"--log-level", "debug"});
  (void)group.log(3, "failure", "DEBUG", "Sent heartbeat to 2 peers$");
  (void)group.log(1, "failure", "DEBUG", "Heartbeat received from leader, term=1$");
  (void)group.log(2, "failure", "DEBUG", "Heartbeat received from leader, term=1$");
}

TEST(chat_demo, a_client_continues_at_another_node) {  // demo 8
  chat_group group(3);
  group.start_all();
  chat_client client(default_client);
  EXPECT_EQ(client.say(group.address(1), {"Test message 1"}), numbers{1});
  EXPECT_EQ(client.say(group.address(2), {"Test message 2"}), numbers{2});
  EXPECT_EQ(chat_client(default_client).say(group.address(3), {"Test message 3"}), numbers{3}) << "in a new session";
  for (const chat_group::id each : {1u, 2u, 3u}) group.shows(each, "[seq=3] node_9999: Test message 3");
}

// --- beyond the guide

TEST(chat_node_program, with_the_majority_gate_and_quorum_acks_a_killed_leader_takes_nothing_with_it) {
  chat_group group(3);
  const std::vector<std::string> safe{"--majority-gate", "--quorum-acks"};
  group.start_all(safe);
  chat_client client(101);
  EXPECT_EQ(client.say(group.address(1), some(5)).back(), 5u);
  group.node(3).kill();
  EXPECT_EQ(client.say(group.address(1), {"After"}), numbers{6});
  group.start(3, safe);
  group.shows(3, "[seq=6] node_101: After");
}

TEST(chat_node_program, a_message_that_a_dead_leader_did_not_answer_goes_to_the_next_leader) {
  chat_group group(3);
  group.start_all();
  bool answered = false;
  // A node waits two seconds for an answer. On a loaded machine the election may take longer.
  for (int attempt = 0; attempt != 3 && !answered; ++attempt) {
    chat_client client(default_client);
    (void)client.say(group.address(1), {"Hello"});
    const auto leader = static_cast<chat_group::id>(client.status().leader);
    const examples::contact with{address::parse(group.address(leader == 1 ? 2 : 1)).value(), chat::cluster_name,
                                 chat::client_purpose, default_deadline};
    real::env* on = nullptr;
    const examples::conversation talk = [&](rpc_peer& at) {
      return submit_to_dying_leader(at, *on, group.node(leader), answered);
    };
    examples::run_client([&](real::env& env) {
      on = &env;
      return examples::converse(env, with, talk);
    });
    (void)group.start(leader).wait_ready();
  }
  EXPECT_TRUE(answered);
}

TEST(chat_node_program, on_raft_messages_go_on_when_the_leader_is_killed_and_survive_the_end_of_all_nodes) {
  chat_group group(3);
  const std::vector<std::string> raft{"--election", "raft"};
  group.start_all(raft);
  chat_client client(101);
  EXPECT_EQ(client.say(group.address(1), some(3)), (numbers{1, 2, 3}));
  EXPECT_EQ(client.say(group.address(2), {"Another"}), numbers{4});
  const auto leader = static_cast<chat_group::id>(client.status().leader);
  const chat_group::id other = leader == 1 ? 2 : 1;
  group.node(leader).kill();
  EXPECT_EQ(client.say(group.address(other), {"After"}), numbers{5});
  group.start(leader, raft);
  for (const chat_group::id each : {1u, 2u, 3u}) group.shows(each, "[seq=5] node_101: After");

  for (const chat_group::id each : {1u, 2u, 3u}) EXPECT_EQ(group.stop(each), 0) << group.node(each).describe();
  const run_result proven = verify(group);
  EXPECT_EQ(proven.code, 0) << proven.out << proven.err;
  EXPECT_THAT(proven.out, HasSubstr("OK: all 3 have the same 5 messages in the same order\n"));
  group.start_all(raft);
  EXPECT_EQ(client.say(group.address(other), {"And on"}), numbers{6});
}

TEST(chat_node_program, a_torn_or_missing_transcript_is_rewritten) {
  chat_group group(1);
  group.start_all();
  EXPECT_EQ(chat_client(default_client).say(group.address(1), some(3)), (numbers{1, 2, 3}));
  EXPECT_EQ(group.stop(1), 0);
  const auto content = [&group] {
    std::ostringstream all;
    all << std::ifstream(group.messages(1)).rdbuf();
    return all.str();
  };
  const std::string whole = content();
  for (const std::size_t left : {whole.size() - 10, std::size_t{0}}) {
    std::filesystem::resize_file(group.messages(1), left);
    group.start_all();
    EXPECT_EQ(chat_client(default_client).say(group.address(1), {}), numbers());
    (void)group.log(1, "node", "INFO", "Became LEADER");
    EXPECT_TRUE(eventually([&] { return content() == whole; }));
    EXPECT_EQ(group.stop(1), 0);
    EXPECT_EQ(content(), whole);
  }
}

TEST(chat_node_program, each_way_to_elect_keeps_its_own_order_in_one_directory) {
  chat_group group(1);
  for (const index_t number : {1u, 2u, 3u}) {
    for (const std::string election : {"bully", "raft"}) {
      group.start_all({"--election", election, "--switch-from", election == "raft" ? "bully" : "raft"});
      const std::string text = "Message " + std::to_string(number) + " of " + election;
      EXPECT_EQ(chat_client(default_client).say(group.address(1), {text}), numbers{number});
      EXPECT_EQ(group.stop(1), 0) << group.node(1).describe();
      const run_result proven = run({chat_group::program("chat_log"), "verify", group.messages(1)});
      EXPECT_THAT(proven.out, HasSubstr("OK: " + std::to_string(number) + " messages in one order")) << proven.out;
    }
  }
}

TEST(chat_node_program, a_second_process_with_its_directory_is_refused_and_changes_nothing) {
  chat_group group(1);
  group.start_all();
  EXPECT_EQ(chat_client(default_client).say(group.address(1), {"Hello"}), numbers{1});
  group.shows(1, "[seq=1] node_9999: Hello");
  group.node(1).signal(SIGSTOP);  // it would repair the file
  std::ofstream(group.messages(1), std::ios::app) << "half a line, as it is while the first one writes";
  const auto size = std::filesystem::file_size(group.messages(1));
  group.write_config(2, 1, group.free_port(), group.log_dir());
  const run_result refused = run({chat_group::program("chat_node"), "--config", group.config(2)});
  EXPECT_EQ(refused.code, 6) << refused.err;
  EXPECT_THAT(refused.err, testing::ContainsRegex("is locked by pid [0-9]+"));
  EXPECT_EQ(std::filesystem::file_size(group.messages(1)), size);
}

TEST(chat_node_program, it_continues_when_its_output_is_closed) {
  chat_group group(1);
  const std::string command = "exec \"$0\" --config \"$1\" > >(head -n 1)";
  process node({"/bin/bash", "-c", command, chat_group::program("chat_node"), group.config(1)});
  (void)node.wait_ready();
  chat_client client(default_client);
  for (const index_t number : {1u, 2u, 3u}) EXPECT_EQ(client.say(group.address(1), {"Hello"}), numbers{number});
  (void)node.err().wait_for("Standard output was closed; messages are still written to " + group.messages(1));
  EXPECT_EQ(client.say(group.address(1), {"Hello"}), numbers{4});
  node.signal(SIGINT);
  EXPECT_EQ(node.wait_exit(), 0) << node.describe();
}

TEST(chat_node_program, it_stops_soon_while_a_client_is_frozen) {
  chat_group group(1);
  group.start_all();
  start_options options;
  options.write_stdin = true;
  const process client(client_at(group, 1, 101), options);
  client.write("Hello\n");
  (void)client.out().wait_for("✓ seq=1$");
  client.signal(SIGSTOP);
  group.node(1).signal(SIGINT);
  EXPECT_EQ(group.node(1).wait_exit(3s), 0) << group.node(1).describe();
}

TEST(chat_node_program, a_node_that_the_others_do_not_name_is_refused_and_the_chat_goes_on) {
  chat_group group(3);
  group.start_all();
  (void)group.log(2, "node", "INFO", "New coordinator: node_3, term=1$");
  const std::uint16_t port = group.free_port();
  group.write_config(4, 4, port, group.path("other"));
  std::ofstream(group.config(4), std::ios::app) << "  4: " << group.host() << ":" << port << "\n";
  process& stranger = group.start(4);
  EXPECT_EQ(stranger.wait_exit(), 2) << stranger.describe();
  EXPECT_THAT(stranger.err().text(), HasSubstr("refused node 4: one of the two is not admitted by the other"));
  EXPECT_THAT(stranger.err().text(), HasSubstr("seed_nodes must name the same nodes and addresses"));
  EXPECT_EQ(group.stop(3), 0);
  EXPECT_EQ(chat_client(default_client).say(group.address(1), {"And on"}), numbers{1});
}

TEST(chat_node_program, a_node_whose_data_was_removed_gets_it_from_the_others) {
  chat_group group(3);
  group.start_all();
  chat_client client(default_client);
  EXPECT_EQ(client.say(group.address(2), some(3)), (numbers{1, 2, 3}));
  group.node(1).kill();
  std::filesystem::remove_all(group.log_dir() + "/node_1");
  std::filesystem::remove(group.messages(1));
  group.start(1);
  group.shows(1, "[seq=3] node_9999: Message 3");
  EXPECT_EQ(client.say(group.address(1), {"And on"}), numbers{4});
}

TEST(chat_node_program, a_node_whose_data_was_removed_needs_a_leader_if_others_rely_on_it) {
  chat_group group(3);
  const std::vector<std::string> safe{"--majority-gate", "--quorum-acks"};
  group.start_all(safe);
  EXPECT_EQ(chat_client(default_client).say(group.address(2), some(3)), (numbers{1, 2, 3}));
  group.node(1).kill();
  group.node(3).kill();
  (void)group.log(2, "failure", "WARNING", "Leader timeout!$");
  std::filesystem::remove_all(group.log_dir() + "/node_1");
  process& without = group.start(1, safe);
  EXPECT_EQ(without.wait_exit(), 2) << without.describe();
  EXPECT_THAT(without.err().text(), HasSubstr("If this is the same node and its data was removed"));
  // Follow the advice of the error message.
  (void)group.start(3, safe).wait_ready();
  EXPECT_EQ(chat_client(default_client).say(group.address(2), {"With two"}), numbers{4});
  (void)group.start(1, safe).wait_ready();
  EXPECT_EQ(chat_client(default_client).say(group.address(1), {"And on"}), numbers{5});
  group.shows(1, "[seq=5] node_9999: And on");
}

TEST(chat_node_program, on_raft_it_logs_heartbeats_and_catch_up_too) {
  chat_group group(3);
  group.start_all({"--election", "raft", "--log-level", "debug"});
  chat_client client(default_client);
  EXPECT_EQ(client.say(group.address(1), {"Hello"}), numbers{1});
  const auto leader = static_cast<chat_group::id>(client.status().leader);
  const chat_group::id other = leader == 1 ? 2 : 1;
  (void)group.log(leader, "election", "INFO", "Becoming coordinator for term [0-9]+$");
  (void)group.log(leader, "failure", "DEBUG", "Sent heartbeat to 2 peers$");
  (void)group.log(other, "failure", "DEBUG", "Heartbeat received from leader, term=[0-9]+$");
  (void)group.log(other, "ordering", "INFO", "Requesting catch-up from seq_no=0$");
  (void)group.log(other, "ordering", "DEBUG", "Delivering seq_no=1$");
}

TEST(chat_node_program, a_port_in_use_is_named) {
  chat_group group(1);
  group.start_all();
  group.write_config(2, 1,
                     static_cast<std::uint16_t>(std::stoi(group.address(1).substr(group.address(1).rfind(':') + 1))),
                     group.path("other"));
  const run_result refused = run({chat_group::program("chat_node"), "--config", group.config(2)});
  EXPECT_EQ(refused.code, 5);
  EXPECT_THAT(refused.err, HasSubstr("cannot listen on " + group.address(1) + ": address already in use"));
}

TEST(chat_node_program, a_second_node_with_the_same_id_is_refused_with_a_reason) {
  chat_group group(3);
  group.start_all();
  (void)group.log(2, "node", "INFO", "New coordinator: node_3, term=1$");
  group.write_config(4, 2, group.free_port(), group.path("other"));
  process& twin = group.start(4);
  EXPECT_EQ(twin.wait_exit(), 2) << twin.describe();
  EXPECT_THAT(twin.err().text(), testing::ContainsRegex("node 2: .*(id|process)")) << twin.describe();
}

TEST(chat_node_program, a_peer_that_cannot_be_reached_is_named_once) {
  chat_group group(3, 500ms);
  group.start(1);
  (void)group.node(1).err().wait_for("Failed to connect to .*" + group.address(2) + ": Connection refused");
  (void)group.log(1, "node", "INFO", "Became LEADER for term 1$");  // alone, after a while
  const std::string log = group.node(1).err().text();
  std::size_t told = 0;
  for (std::size_t at = 0; (at = log.find(group.address(2) + ": Connection refused", at)) != std::string::npos; ++at) {
    ++told;
  }
  EXPECT_LE(told, 2u) << log;  // as a seed, and as a member
}

TEST(chat_node_program, its_health_is_that_of_a_node_that_takes_messages) {
  chat_group group(3, 500ms);
  const std::vector<std::string> ask{chat_group::program("chat_node"), "health", "--config", group.config(1)};
  EXPECT_EQ(run(ask).code, 3) << "no node is running";
  group.start(1, {"--majority-gate"});
  (void)group.node(1).wait_ready();
  const run_result alone = run(ask);
  EXPECT_EQ(alone.code, 1) << alone.err;
  EXPECT_EQ(alone.out, "unhealthy: node_1: no leader is known\n");
  const run_result as_json = run({ask[0], "-o", "json", "health", "--endpoints", group.address(1)});
  EXPECT_EQ(as_json.code, 1) << as_json.err;
  EXPECT_EQ(as_json.out, R"({"node":1,"leader":0,"term":0,"last_seq":0,"not_ready":"no leader is known"})"
                         "\n");
  group.start(2, {"--majority-gate"});
  (void)group.log(1, "node", "INFO", "New coordinator: node_2|Became LEADER");
  run_result led;  // the node may still be taking over or catching up
  const auto is_healthy = [&] {
    led = run(ask);
    return led.code == 0;
  };
  EXPECT_TRUE(eventually(is_healthy)) << led.out << led.err;
  EXPECT_THAT(led.out, HasSubstr("healthy: node_1, leader=node_"));
}

}  // namespace
}  // namespace lockstep::e2e
