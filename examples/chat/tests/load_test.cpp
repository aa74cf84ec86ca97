#include "chat/load.hpp"

#include "kit/exit_codes.hpp"
#include "run.hpp"

#include "fake_chat.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

namespace lockstep::chat {
namespace {

using namespace std::chrono_literals;

TEST(chat_load, percentiles_are_latencies_that_were_measured) {
  std::vector<duration> took;
  for (int i = 1000; i != 0; --i) took.emplace_back(i * 1ms);
  const percentiles found = summarize(took);
  EXPECT_EQ(found.p50, 500ms);
  EXPECT_EQ(found.p90, 900ms);
  EXPECT_EQ(found.p99, 990ms);
  EXPECT_EQ(found.p999, 999ms);
  EXPECT_EQ(found.most, 1000ms);
  std::vector<duration> one{7ms};
  EXPECT_EQ(summarize(one).p50, 7ms);
  EXPECT_EQ(summarize(one).most, 7ms);
}

TEST(chat_load, a_message_carries_its_number_at_every_size) {
  EXPECT_EQ(load_text(17, 0), "Load test message 17");
  EXPECT_EQ(load_text(17, 100).size(), 100u);
  EXPECT_EQ(parse_load_text(load_text(17, 0)), std::optional<std::uint64_t>(17));
  EXPECT_EQ(parse_load_text(load_text(17, 100)), std::optional<std::uint64_t>(17));
  for (const char* const other :
       {"", "Hello", "Load test message ", "Load test message 1 or so", "Load test message .."}) {
    EXPECT_FALSE(parse_load_text(other)) << other;
  }
}

struct chat_load_at_a_node : testing::Test {
  ~chat_load_at_a_node() override { test::run(io, node.die()); }

  load_options options() const {
    load_options made;
    made.nodes = {node.where()};
    made.count = 1'000'000;
    made.patience = 1s;
    return made;
  }
  /// Returns the error that ends the load.
  examples::exit_error ended(test::started<void> running) {
    EXPECT_TRUE(test::run_until(io, [&] { return running.done(); }));
    try {
      running.result();
    } catch (const examples::exit_error& error) {
      return error;
    }
    return {examples::exit_code::ok, ""};
  }

  asio::io_context io;
  real::env env{io.get_executor()};
  fake_order order{env};
  fake_node node{env, order, 1};
};

TEST_F(chat_load_at_a_node, ends_when_answers_stop_and_reports_how_many_are_missing) {
  load all(env, options());
  const auto running = test::start(io, all.run());
  ASSERT_TRUE(test::run_until(io, [&] { return order.all.size() > 100; }));
  node.loses_answers = true;
  const examples::exit_error error = ended(running);
  EXPECT_EQ(error.code(), examples::exit_code::outcome_unknown);
  EXPECT_THAT(error.what(), testing::MatchesRegex("64 of [0-9]+ messages have no answer: .*"));
}

TEST_F(chat_load_at_a_node, ends_when_a_message_is_refused) {
  order.refused = load_text(3, 0);
  load all(env, options());
  const examples::exit_error error = ended(test::start(io, all.run()));
  EXPECT_EQ(error.code(), examples::exit_code::failure);
  EXPECT_STREQ(error.what(), "message 3 was refused: too long for this node");
}

}  // namespace
}  // namespace lockstep::chat
