#include "chat/scrollback.hpp"

#include "kit/terminal.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::chat {
namespace {

using testing::ElementsAre;

struct chat_scrollback : testing::Test {
  chat_scrollback() { examples::use_utf8(); }

  void hear(index_t number, std::uint64_t client, std::string_view text) {
    ordered_message more;
    more.at.index = number;
    more.client = client;
    more.text = text;
    shown.heard(more);
  }
  [[nodiscard]] std::vector<std::string> rows(std::size_t width = 80, std::size_t count = 10) const {
    std::vector<std::string> texts;
    for (const scrollback::row& each : shown.last_rows(width, count)) texts.push_back(each.text);
    return texts;
  }

  scrollback shown;
};

TEST_F(chat_scrollback, an_own_message_is_pending_below_everything_until_it_has_its_place) {
  hear(5, 102, "Good morning");
  shown.say(1, "Hello");
  hear(6, 103, "Hi");
  EXPECT_THAT(rows(), ElementsAre("[seq=5] node_102: Good morning", "[seq=6] node_103: Hi", "… Hello"));
  EXPECT_EQ(shown.pending(), 1u);
  shown.on_outcome(1, {outcome::fate::ordered, 8});
  EXPECT_EQ(shown.pending(), 1u) << "not heard yet";
  hear(7, 102, "Earlier");
  EXPECT_EQ(rows().back(), "✓ seq=8 Hello");
  hear(8, 9999, "Hello");
  hear(9, 102, "Later");
  EXPECT_THAT(rows(80, 3), ElementsAre("[seq=7] node_102: Earlier", "✓ seq=8 Hello", "[seq=9] node_102: Later"));
  EXPECT_EQ(shown.pending(), 0u);
}

TEST_F(chat_scrollback, a_message_that_is_heard_before_its_answer_is_there_once) {
  shown.say(1, "Hello");
  hear(1, 9999, "Hello");
  hear(2, 102, "Hi");
  shown.on_outcome(1, {outcome::fate::ordered, 1});
  EXPECT_THAT(rows(), ElementsAre("✓ seq=1 Hello", "[seq=2] node_102: Hi"));
  EXPECT_EQ(shown.pending(), 0u);
}

TEST_F(chat_scrollback, an_undelivered_message_stays_until_it_is_retried) {
  for (std::uint64_t each = 1; each <= 3; ++each) shown.say(each, "text " + std::to_string(each));
  shown.on_outcome(1, {outcome::fate::not_ordered, 0});
  shown.on_outcome(2, {outcome::fate::unknown, 0});
  EXPECT_THAT(rows(), ElementsAre("✗ not delivered, /retry: text 1",
                                  "✗ perhaps not delivered, /retry may repeat it: text 2", "… text 3"));
  EXPECT_EQ(shown.failed(), 2u);
  EXPECT_EQ(shown.pending(), 1u);
  EXPECT_THAT(shown.take_failed(), ElementsAre("text 1", "text 2"));
  EXPECT_THAT(rows(), ElementsAre("… text 3"));
}

TEST_F(chat_scrollback, truncated_messages_are_removed) {
  for (index_t each = 1; each <= 3; ++each) hear(each, 102, "a");
  shown.heard(truncated{1});
  EXPECT_THAT(rows(), ElementsAre("[seq=1] node_102: a", "what came after seq=1 is not in the order any more"));
}

TEST_F(chat_scrollback, own_truncated_messages_stay_for_a_retry) {
  for (std::uint64_t each = 1; each <= 3; ++each) {
    shown.say(each, "text " + std::to_string(each));
    shown.on_outcome(each, {outcome::fate::ordered, each});
  }
  for (index_t each = 1; each <= 2; ++each) hear(each, 9999, "text " + std::to_string(each));
  shown.heard(truncated{1});
  hear(2, 102, "Hi");
  hear(3, 102, "Somebody else");
  EXPECT_THAT(rows(), ElementsAre("✓ seq=1 text 1", "what came after seq=1 is not in the order any more",
                                  "[seq=2] node_102: Hi", "[seq=3] node_102: Somebody else",
                                  "✗ not in the order any more, /retry: text 2",
                                  "✗ not in the order any more, /retry: text 3"));
  EXPECT_EQ(shown.pending(), 0u);
  EXPECT_THAT(shown.take_failed(), ElementsAre("text 2", "text 3"));
}

TEST_F(chat_scrollback, an_answer_that_comes_before_the_news_of_its_place_is_right) {
  hear(1, 102, "Old");
  shown.say(1, "Hello");
  shown.on_outcome(1, {outcome::fate::ordered, 1});
  EXPECT_THAT(rows(), ElementsAre("[seq=1] node_102: Old", "✓ seq=1 Hello"));
  shown.heard(truncated{0});
  hear(1, 9999, "Hello");
  EXPECT_THAT(rows(), ElementsAre("what came after seq=0 is not in the order any more", "✓ seq=1 Hello"));
  EXPECT_EQ(shown.failed() + shown.pending(), 0u);
}

TEST_F(chat_scrollback, a_message_is_lost_when_another_one_gets_its_number) {
  shown.say(1, "Hello");
  shown.on_outcome(1, {outcome::fate::ordered, 1});
  hear(1, 102, "Hi");  // from a node that still has the old order
  EXPECT_THAT(rows(), ElementsAre("[seq=1] node_102: Hi", "✗ not in the order any more, /retry: Hello"));
}

TEST_F(chat_scrollback, shows_the_newest_rows_that_fit) {
  hear(1, 102, "a");
  hear(2, 102, "one two three");
  EXPECT_THAT(rows(18, 2), ElementsAre("[seq=2] node_102:", "one two three"));
  EXPECT_THAT(rows(18, 1), ElementsAre("one two three"));
  EXPECT_THAT(rows(18, 0), ElementsAre());
}

}  // namespace
}  // namespace lockstep::chat
