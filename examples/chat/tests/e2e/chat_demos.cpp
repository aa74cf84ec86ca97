// The demo guide's demos with several clients at once: real chat_node and chat_client_tui processes.
#include "support/chat_clients.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <csignal>
#include <iterator>
#include <list>
#include <string>
#include <vector>

namespace lockstep::e2e {
namespace {

/// Clients 101, 102 and 103, each at a node of its own, in terminals of their own.
class three_clients {
 public:
  explicit three_clients(const chat_group& group) {
    start_options options;
    options.write_stdin = true;
    for (unsigned each = 1; each <= 3; ++each) clients_.emplace_back(client_at(group, each, 100 + each), options);
    for (const process& each : clients_) (void)each.err().wait_for("at node_[123] .*, leader node_3$");
  }

  void say(unsigned client, const std::string& text) { at(client).write(text + "\n"); }
  /// The clients exit when all their messages are ordered.
  void leave() {
    for (process& each : clients_) each.close_stdin();
    for (process& each : clients_) EXPECT_EQ(each.wait_exit(), 0) << each.describe();
  }

 private:
  process& at(unsigned client) { return *std::next(clients_.begin(), client - 1); }

  std::list<process> clients_;
};

TEST(chat_demo, messages_of_several_clients_at_once_have_one_order_on_all_nodes) {  // demo 4
  chat_group group(3);
  group.start_all();
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  three_clients clients(group);
  clients.say(1, "Message from client 1");
  clients.say(2, "Message from client 2");
  clients.say(3, "Message from client 3");
  clients.say(1, "Another from client 1");
  clients.say(2, "Another from client 2");
  clients.leave();

  for (const chat_group::id each : {1u, 2u, 3u}) (void)group.node(each).out().wait_for("^\\[seq=5\\] ");
  const std::vector<std::string> order = messages(group.node(1).out().text());
  EXPECT_EQ(messages(group.node(2).out().text()), order);
  EXPECT_EQ(messages(group.node(3).out().text()), order);
  std::vector<std::string> texts;
  for (const std::string& each : order) {
    const std::string number = "[seq=" + std::to_string(texts.size() + 1) + "] ";
    ASSERT_TRUE(each.starts_with(number)) << "no gaps: " << each;
    texts.push_back(each.substr(number.size()));
  }
  EXPECT_THAT(texts, testing::UnorderedElementsAre("node_101: Message from client 1", "node_102: Message from client 2",
                                                   "node_103: Message from client 3", "node_101: Another from client 1",
                                                   "node_102: Another from client 2"));
  for (const std::string client : {"1", "2"}) {
    const auto place = [&](const std::string& text) {
      return std::find(texts.begin(), texts.end(), "node_10" + client + ": " + text + " from client " + client);
    };
    EXPECT_LT(place("Message"), place("Another")) << "each client's are in the order in which it said them";
  }
}

TEST(chat_demo, an_early_message_waits_in_the_buffer) {  // demo 5
  const std::vector<std::string> debug{"--log-level", "debug"};
  chat_group group(3);
  group.start_all(debug);
  (void)group.log(3, "node", "INFO", "Became LEADER for term 1$");
  three_clients clients(group);
  for (const char* const text : {"First", "Second"}) {
    for (const unsigned each : {1u, 2u, 3u}) clients.say(each, text);
  }
  for (const chat_group::id each : {1u, 2u, 3u}) (void)group.node(each).out().wait_for("^\\[seq=6\\] ");
  // Number 7 is lost on its way to node 1, which receives number 8 first.
  group.node(1).signal(SIGSTOP);
  clients.say(2, "Lost on its way");
  for (const chat_group::id each : {2u, 3u}) group.shows(each, "[seq=7] node_102: Lost on its way");
  group.node(1).kill();
  clients.say(3, "Too early");
  for (const chat_group::id each : {2u, 3u}) group.shows(each, "[seq=8] node_103: Too early");
  group.start(1, debug);

  const auto ordering = [&](const std::string& text) { return group.log(1, "ordering", "DEBUG", text).number; };
  const std::size_t buffered = ordering("Buffered out-of-order message seq_no=8 \\(expected 7\\)$");
  const std::size_t missing = ordering("Delivering seq_no=7$");
  const std::size_t next = ordering("Delivering seq_no=8 from buffer$");
  EXPECT_LT(buffered, missing);
  EXPECT_LT(missing, next);
  group.shows(1, "[seq=8] node_103: Too early");
  clients.leave();
}

}  // namespace
}  // namespace lockstep::e2e
