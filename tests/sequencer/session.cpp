#include "lockstep/sequencer/session.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::sequencer {
namespace {

using namespace std::chrono_literals;

answer answered(std::uint64_t n, submit_status status, index_t index = 0, sender_id sender = 7) {
  answer of;
  of.sender = sender;
  of.n = n;
  of.status = status;
  of.index = index;
  return of;
}

std::vector<std::uint64_t> sent(session& of, instant now) {
  std::vector<std::uint64_t> numbers;
  while (const auto next = of.next(now)) numbers.push_back(next->n);
  return numbers;
}
using numbers = std::vector<std::uint64_t>;

TEST(sequencer_session, an_unanswered_attempt_is_repeated_soon_and_may_still_be_ordered) {
  session mine(7, 5);
  (void)mine.say(as_bytes("one"));
  mine.unanswered(mine.next(0ms).value(), 10ms);
  EXPECT_EQ(sent(mine, 59ms), numbers{});
  EXPECT_EQ(sent(mine, 60ms), numbers{1});
  (void)mine.heard(answered(1, submit_status::unknown_sender), 70ms);
  EXPECT_EQ(mine.begin_again(8, 6), numbers{1});
}

TEST(sequencer_session, numbers_messages_and_sends_each_once_while_answers_come) {
  session mine(7, 5);
  EXPECT_EQ(mine.say(as_bytes("one")), 1u);
  EXPECT_EQ(mine.say(as_bytes("two")), 2u);
  const auto first = mine.next(0ms);
  ASSERT_TRUE(first);
  EXPECT_EQ(first->sender, 7u);
  EXPECT_EQ(first->since_ns, 5u);
  EXPECT_EQ(as_text(first->payload), "one");
  EXPECT_EQ(sent(mine, 0ms), numbers{2});
  const auto done = mine.heard(answered(2, submit_status::ordered, 11), 1ms);
  ASSERT_TRUE(done);
  EXPECT_EQ(done->n, 2u);
  EXPECT_EQ(done->index, 11u);
  EXPECT_FALSE(mine.heard(answered(2, submit_status::ordered, 11), 1ms)) << "a result is reported once";
  EXPECT_EQ(mine.pending(), 1u);
  EXPECT_TRUE(mine.heard(answered(1, submit_status::forgotten), 1ms)) << "ordered, but its number is forgotten";
  EXPECT_EQ(mine.pending(), 0u);
  EXPECT_EQ(mine.deadline(), instant::max());
}

TEST(sequencer_session, backs_off_while_the_nodes_are_overloaded) {
  session mine(7, 0);
  (void)mine.say({});
  instant now{};
  for (const instant least : {50ms, 100ms, 200ms, 400ms, 800ms, 1000ms, 1000ms}) {
    ASSERT_EQ(sent(mine, now), numbers{1});
    (void)mine.heard(answered(1, submit_status::overloaded), now);
    EXPECT_GE(mine.deadline() - now, least);
    EXPECT_LT(mine.deadline() - now, 2 * least);
    now = mine.deadline();
  }
  ASSERT_EQ(sent(mine, now), numbers{1});
  EXPECT_TRUE(mine.heard(answered(1, submit_status::ordered, 1), now));
  (void)mine.say({});
  ASSERT_EQ(sent(mine, now), numbers{2});
  (void)mine.heard(answered(2, submit_status::not_leader), now);
  EXPECT_EQ(mine.deadline() - now, 50ms) << "the backoff is reset";
}

TEST(sequencer_session, shrinks_its_window_when_answers_are_late_and_grows_it_when_they_arrive) {
  session_options options;
  options.most_in_flight = 8;
  session mine(7, 0, options);
  for (int i = 0; i != 100; ++i) (void)mine.say({});
  EXPECT_EQ(sent(mine, 0ms).size(), 8u);
  EXPECT_EQ(sent(mine, 1s), (numbers{1, 2, 3, 4})) << "half as many";
  EXPECT_EQ(sent(mine, 2s), (numbers{1, 2}));
  EXPECT_EQ(sent(mine, 3s), numbers{1});
  EXPECT_EQ(sent(mine, 4s), numbers{1}) << "never none";
  for (index_t n = 1; n != 60; ++n) {
    (void)mine.heard(answered(n, submit_status::ordered, n), 4s);
    (void)sent(mine, 4s);
  }
  mine.reconnected();
  EXPECT_EQ(sent(mine, 4s).size(), 8u) << "and a new connection says nothing of load";
}

TEST(sequencer_session, resends_unanswered_messages_and_does_so_at_once_after_reconnecting) {
  session mine(7, 0);
  for (int i = 0; i < 3; ++i) (void)mine.say({});
  EXPECT_EQ(sent(mine, 0ms), (numbers{1, 2, 3}));
  EXPECT_EQ(mine.deadline(), 1s);
  (void)mine.heard(answered(2, submit_status::ordered, 1), 0ms);
  EXPECT_EQ(sent(mine, 999ms), numbers{});
  EXPECT_EQ(sent(mine, 1s), (numbers{1, 3}));
  mine.reconnected();
  EXPECT_EQ(sent(mine, 1s), (numbers{1, 3}));
}

TEST(sequencer_session, waits_a_little_after_a_refusal_and_then_sends_all_in_order) {
  session mine(7, 0);
  for (int i = 0; i < 3; ++i) (void)mine.say({});
  (void)sent(mine, 0ms);
  EXPECT_FALSE(mine.heard(answered(2, submit_status::out_of_turn), 10ms));
  EXPECT_EQ(sent(mine, 59ms), numbers{});
  EXPECT_EQ(sent(mine, 60ms), (numbers{1, 2, 3}));
}

TEST(sequencer_session, never_exceeds_its_window) {
  session_options options;
  options.most_in_flight = 2;
  session mine(7, 0, options);
  for (int i = 0; i < 4; ++i) (void)mine.say({});
  EXPECT_EQ(sent(mine, 0ms), (numbers{1, 2}));
  (void)mine.heard(answered(1, submit_status::ordered, 1), 0ms);
  EXPECT_EQ(sent(mine, 0ms), numbers{3});
}

TEST(sequencer_session, continues_as_a_new_sender_with_the_unordered_messages_after_it_expires) {
  session mine(7, 0);
  (void)mine.say(as_bytes("lost"));
  EXPECT_EQ(sent(mine, 0ms), numbers{1});
  EXPECT_EQ(sent(mine, 1s), numbers{1});  // the first answer may be lost
  (void)mine.say(as_bytes("refused"));
  EXPECT_EQ(sent(mine, 1s), numbers{2});
  (void)mine.say(as_bytes("new"));
  (void)mine.heard(answered(1, submit_status::unknown_sender), 1s);
  (void)mine.heard(answered(2, submit_status::unknown_sender), 1s);
  EXPECT_TRUE(mine.has_ended());
  EXPECT_EQ(sent(mine, 9s), numbers{});
  EXPECT_EQ(mine.begin_again(8, 100), numbers{1});
  const auto first = mine.next(9s);
  ASSERT_TRUE(first);
  EXPECT_EQ(first->sender, 8u);
  EXPECT_EQ(first->n, 1u);
  EXPECT_EQ(as_text(first->payload), "refused");
  EXPECT_EQ(sent(mine, 9s), numbers{2});
  EXPECT_FALSE(mine.heard(answered(1, submit_status::ordered, 1, 7), 9s)) << "of its former life";
}

TEST(sequencer_session, goes_on_when_a_later_message_came_before_the_first_one) {
  session mine(7, 0);
  for (int i = 0; i < 2; ++i) (void)mine.say({});
  EXPECT_EQ(sent(mine, 0ms), (numbers{1, 2}));
  (void)mine.heard(answered(1, submit_status::not_leader), 0ms);
  (void)mine.heard(answered(2, submit_status::unknown_sender), 0ms);
  EXPECT_FALSE(mine.has_ended());
  EXPECT_EQ(sent(mine, 50ms), (numbers{1, 2}));
}

// The session's first message is ordered as number 5. A node whose order ends at `known` refuses the second one at
// these times.
session refused_at(std::initializer_list<instant> times, submit_status status, index_t known) {
  session mine(7, 0);
  (void)mine.say({});
  (void)sent(mine, 0ms);
  (void)mine.heard(answered(1, submit_status::ordered, 5), 0ms);
  (void)mine.say({});
  for (const instant now : times) {
    EXPECT_FALSE(mine.has_ended());
    EXPECT_EQ(sent(mine, now), numbers{2});
    (void)mine.heard(answered(2, status, known), now);
  }
  return mine;
}

TEST(sequencer_session, ends_when_an_up_to_date_node_rejects_it) {
  for (const submit_status status : {submit_status::out_of_turn, submit_status::unknown_sender}) {
    EXPECT_TRUE(refused_at({1s}, status, 5).has_ended());
  }
}

TEST(sequencer_session, ends_for_a_shorter_order_only_after_the_doubt_period) {
  for (const submit_status status : {submit_status::out_of_turn, submit_status::unknown_sender}) {
    EXPECT_FALSE(refused_at({1s, 2s, 3s, 3900ms}, status, 4).has_ended()) << "a leader that was cut off says that";
    EXPECT_TRUE(refused_at({1s, 2s, 3s, 4s}, status, 4).has_ended());
    session mine = refused_at({1s, 3s}, status, 4);
    EXPECT_EQ(sent(mine, 3500ms), numbers{2});
    (void)mine.heard(answered(2, submit_status::not_leader), 3500ms);
    EXPECT_EQ(sent(mine, 4s), numbers{2});
    (void)mine.heard(answered(2, status, 4), 4s);
    EXPECT_FALSE(mine.has_ended()) << "it has noticed";
    EXPECT_EQ(sent(mine, 5s), numbers{2});
    EXPECT_TRUE(mine.heard(answered(2, submit_status::ordered, 6), 5s));
  }
}

}  // namespace
}  // namespace lockstep::sequencer
