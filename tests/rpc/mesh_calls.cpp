#include "lockstep/rpc/mesh_calls.hpp"

#include "lockstep/rpc/server.hpp"
#include "lockstep/sim/node.hpp"
#include "lockstep/sim/world.hpp"

#include "run.hpp"

#include <gtest/gtest.h>

#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using calls_type = basic_mesh_calls<sim::env>;

/// Two nodes that answer each other.
class mesh_calls_test : public testing::Test {
 protected:
  struct member {
    basic_mesh<sim::env>* mesh = nullptr;
    calls_type* calls = nullptr;
    asio::any_io_executor executor;
  };

  mesh_calls_test() {
    for (const node_id id : {node_id{1}, node_id{2}}) {
      in.add_node("n" + std::to_string(id)).start([this, id](sim::env& on) { return live(on, id); });
    }
    EXPECT_TRUE(in.run_until([this] { return first().mesh && first().mesh->connected(2); }, 30s));
  }

  awaitable<void> live(sim::env& on, node_id id) {
    mesh_options options;
    options.cluster = "c";
    options.id = id;
    basic_mesh<sim::env> mesh(on, options);
    calls_type calls(on, mesh, 20, 21);
    calls.serve(
        [&on](node_id from, bytes_view question, byte_buffer& answer) { return reply(on, from, question, answer); });
    server_options serving;
    serving.channel = mesh.hello();
    basic_server<sim::env> server(on, members.at(id), serving);
    server.on("mesh", [&mesh](basic_channel<sim::env>& from) { return mesh.serve(from); });
    if (knows_members) mesh.set_members(members);
    nodes[id] = {&mesh, &calls, on.get_executor()};
    co_await server.run();
  }

  static awaitable<void> reply(sim::env& on, node_id from, bytes_view question, byte_buffer& answer) {
    const std::string text(as_text(question));
    if (text == "bad") throw std::runtime_error(text);
    sim::env::timer thinking(on);
    thinking.expires_after(text == "hard" ? 5s : 10ms);
    (void)co_await thinking.wait();
    answer.append(as_bytes(text + " for " + std::to_string(from)));
  }

  member& first() { return nodes[1]; }
  test::started<error_code> ask(node_id whom, const char* question, byte_buffer& answer, duration limit = 10s) {
    return test::start(first().executor, first().calls->ask(whom, as_bytes(question), answer, limit));
  }
  error_code result_of(test::started<error_code>& asked) {
    EXPECT_TRUE(in.run_until([&] { return asked.done(); }, 30s));
    return asked.result();
  }

  const std::map<node_id, address> members = {{1, address("n1", 5001)}, {2, address("n2", 5001)}};
  std::map<node_id, member> nodes;
  bool knows_members = true;  // at a start
  sim::world in{1};
};

TEST_F(mesh_calls_test, an_easy_question_is_answered_before_a_hard_one) {
  byte_buffer late;
  byte_buffer soon;
  auto hard = ask(2, "hard", late);
  auto easy = ask(2, "easy", soon);
  EXPECT_EQ(result_of(easy), error_code());
  EXPECT_EQ(as_text(soon.view()), "easy for 1");
  EXPECT_FALSE(hard.done());
  EXPECT_EQ(result_of(hard), error_code());
  EXPECT_EQ(as_text(late.view()), "hard for 1");
}

TEST_F(mesh_calls_test, an_error_reports_why_there_is_no_answer) {
  byte_buffer answer;
  auto stranger = ask(3, "easy", answer);
  EXPECT_EQ(result_of(stranger), std::errc::not_connected);
  auto bad = ask(2, "bad", answer, 1s);
  EXPECT_EQ(result_of(bad), errc::timed_out);
  auto easy = ask(2, "easy", answer);
  EXPECT_EQ(result_of(easy), error_code()) << "a handler that threw holds up no other question";
  answer.clear();
  auto impatient = ask(2, "hard", answer, 1s);
  EXPECT_EQ(result_of(impatient), errc::timed_out);
  in.run_for(10s);
  EXPECT_TRUE(answer.empty()) << "an answer that comes too late is dropped";
}

TEST_F(mesh_calls_test, questions_and_answers_wait_for_room_on_a_slow_connection) {
  in.run_for(1s);
  in.net().limit_bandwidth(*in.nodes()[0], *in.nodes()[1], 4'000'000);
  in.net().limit_bandwidth(*in.nodes()[1], *in.nodes()[0], 500'000);
  const std::string question(600'000, 'q');
  std::vector<byte_buffer> answers(5);
  std::vector<test::started<error_code>> asked;
  asked.reserve(answers.size());
  for (byte_buffer& each : answers) asked.push_back(ask(2, question.c_str(), each, duration::max()));
  for (auto& each : asked) EXPECT_EQ(result_of(each), error_code());
}

TEST_F(mesh_calls_test, a_reply_that_found_no_connection_does_not_cost_a_long_limit) {
  knows_members = false;
  in.nodes()[1]->crash();
  in.nodes()[1]->start();
  in.run_for(3s);
  byte_buffer answer;
  auto dropped = ask(2, "easy", answer, 1h);
  in.run_for(1s);
  ASSERT_FALSE(dropped.done());
  asio::post(nodes[2].executor, [this] { nodes[2].mesh->set_members(members); });
  ASSERT_TRUE(in.run_until([&] { return dropped.done(); }, 11s));
  EXPECT_EQ(dropped.result(), errc::closed);
}

TEST_F(mesh_calls_test, answers_to_later_questions_do_not_hide_a_lost_one_for_ever) {
  in.run_for(1s);
  byte_buffer answer;
  auto unanswered = ask(2, "bad", answer, duration::max());
  for (int minute = 0; minute != 7; ++minute) {
    EXPECT_TRUE(minute >= 5 || !unanswered.done());
    auto easy = ask(2, "easy", answer);
    in.run_for(60s);
  }
  ASSERT_TRUE(unanswered.done());
  EXPECT_EQ(unanswered.result(), errc::closed);
}

TEST_F(mesh_calls_test, a_question_without_a_limit_ends_after_90_s_in_which_nothing_is_answered_or_moves) {
  in.run_for(1s);
  byte_buffer answer;
  auto unanswered = ask(2, "bad", answer, duration::max());
  in.run_for(80s);
  auto easy = ask(2, "easy", answer);
  in.run_for(80s);
  EXPECT_FALSE(unanswered.done());
  in.net().limit_bandwidth(*in.nodes()[0], *in.nodes()[1], 20'000);
  const std::string question(400'000, 'q');
  auto slow = ask(2, question.c_str(), answer, duration::max());
  EXPECT_EQ(result_of(slow), error_code());
  in.run_for(89s);
  EXPECT_FALSE(unanswered.done());
  in.run_for(2s);
  ASSERT_TRUE(unanswered.done());
  EXPECT_EQ(unanswered.result(), errc::closed);
}

TEST_F(mesh_calls_test, a_question_ends_with_its_connection_and_with_its_node) {
  byte_buffer answer;
  auto lost = ask(2, "hard", answer, 1h);
  in.run_for(100ms);
  in.nodes()[1]->crash();
  EXPECT_EQ(result_of(lost), errc::closed);
  in.nodes()[1]->start([this](sim::env& on) { return live(on, 2); });
  ASSERT_TRUE(in.run_until([this] { return first().mesh->connected(2); }, 30s));
  auto given_up = ask(2, "hard", answer, 1h);
  in.run_for(100ms);
  auto closing = test::start(first().executor, first().calls->close());
  EXPECT_EQ(result_of(given_up), errc::closed);
  EXPECT_TRUE(in.run_until([&] { return closing.done(); }, 1s));
  auto after = ask(2, "easy", answer);
  EXPECT_EQ(result_of(after), errc::closed);
}

}  // namespace
}  // namespace lockstep
