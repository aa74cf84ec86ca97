#include "lockstep/sequencer/submitter.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <set>
#include <string>
#include <vector>

namespace lockstep::sequencer::submitters {

using namespace std::chrono_literals;
using lockstep::test::manual_time_env;
using testing::ElementsAre;
using testing::IsEmpty;
using what = fate::what;

/// An order in memory, which knows each sender's messages as nodes do.
struct fake_order final : order_route {
  std::vector<std::string> texts;
  std::map<sender_id, std::uint64_t> newest;  // of each sender
  bool loses_answers = false;
  bool has_leader = true;
  bool is_full = false;
  bool is_reliable = false;
  std::string refused;
  error_code broken;  // the connection's error

  awaitable<outcome> submit(submission of, duration) override {
    if (broken) throw system_error(broken);
    if (is_full) co_return outcome{submit_status::overloaded, 0};
    outcome told;
    const std::string text(as_text(of.payload));
    if (text == refused) throw message_refused("no such word");
    told.status = submit_status::ordered;
    const bool is_known = newest.contains(of.sender);
    if (!is_known && of.n != 1) {
      told.status = submit_status::unknown_sender;
    } else if (of.n > newest[of.sender] + 1) {
      told.status = submit_status::out_of_turn;
    } else if (of.n == newest[of.sender] + 1) {
      newest[of.sender] = of.n;
      texts.push_back(text);
    }
    told.index = texts.size();
    if (loses_answers) told = outcome();
    co_return told;
  }
  awaitable<std::uint64_t> log_time_ns() override { co_return 1; }
  [[nodiscard]] bool takes_messages() const override { return has_leader; }
  [[nodiscard]] bool reports_loss() const override { return is_reliable; }
};

struct sequencer_submitter : testing::Test {
  asio::io_context io;
  manual_time_env env{io.get_executor()};
  fake_order order;
  basic_submitter<manual_time_env> mine{env};
  std::map<std::string, fate> fates;
  std::vector<lockstep::test::started<void>> running;

  ~sequencer_submitter() override {
    for (auto& each : running) each.cancel();
    (void)lockstep::test::poll(io);
  }
  lockstep::test::started<void> run_over(fake_order& to) {
    running.push_back(lockstep::test::start(io, mine.run(to)));
    (void)lockstep::test::poll(io);
    return running.back();
  }
  std::uint64_t say(const std::string& text) {
    return mine.say(as_bytes(text), [this, text](const fate& of) {
      EXPECT_TRUE(fates.emplace(text, of).second) << text << " was told twice";
    });
  }
  void pass(duration time) {
    env.advance(time);
    (void)lockstep::test::poll(io);
  }
  [[nodiscard]] what fate_of(const std::string& text) { return fates.at(text).is; }
};

TEST_F(sequencer_submitter, submits_again_what_was_not_answered_and_it_is_ordered_once) {
  order.loses_answers = true;
  (void)run_over(order);
  say("one");
  say("two");
  pass(0s);
  EXPECT_THAT(order.texts, ElementsAre("one", "two"));
  EXPECT_THAT(fates, IsEmpty());
  order.loses_answers = false;
  pass(2s);
  EXPECT_EQ(fate_of("one"), what::ordered);
  EXPECT_EQ(fate_of("two"), what::ordered);
  EXPECT_THAT(order.texts, ElementsAre("one", "two"));
  EXPECT_EQ(mine.pending(), 0u);
}

TEST_F(sequencer_submitter, withdraws_a_message_only_if_each_attempt_was_refused) {
  order.is_reliable = order.is_full = true;
  (void)run_over(order);
  say("one");
  const std::uint64_t refused = say("two");
  const std::uint64_t unanswered = say("three");
  pass(0s);
  EXPECT_TRUE(mine.withdraw(refused));
  order.is_full = false;
  order.loses_answers = true;
  pass(2s);
  order.is_full = true;
  pass(2s);
  EXPECT_FALSE(mine.withdraw(unanswered));
  order.is_full = order.loses_answers = false;
  pass(2s);
  EXPECT_THAT(order.texts, ElementsAre("one", "three"));
  EXPECT_EQ(fate_of("three"), what::ordered);
  EXPECT_FALSE(fates.contains("two"));
}

TEST_F(sequencer_submitter, continues_over_the_next_route_when_one_breaks) {
  order.broken = errc::closed;
  const auto first = run_over(order);
  say("one");
  pass(0s);
  ASSERT_TRUE(first.done());
  EXPECT_EQ(first.error(), errc::closed);
  EXPECT_EQ(mine.pending(), 1u);
  order.broken.clear();
  (void)run_over(order);
  EXPECT_EQ(fate_of("one"), what::ordered);
}

TEST_F(sequencer_submitter, begins_again_when_it_was_forgotten_and_loses_nothing_that_was_answered) {
  (void)run_over(order);
  say("one");
  pass(0s);
  order.newest.clear();
  say("two");
  say("three");
  pass(0s);
  pass(1s);
  EXPECT_THAT(order.texts, ElementsAre("one", "two", "three"));
  EXPECT_EQ(fate_of("three"), what::ordered);
}

TEST_F(sequencer_submitter, does_not_know_what_became_of_a_message_whose_answer_was_lost_with_its_session) {
  (void)run_over(order);
  say("one");
  pass(0s);
  order.loses_answers = true;
  say("two");
  pass(0s);
  order.loses_answers = false;
  order.newest.clear();
  pass(2s);  // "two" is submitted again, and the nodes have forgotten the sender
  pass(2s);
  EXPECT_EQ(fate_of("two"), what::unknown);
  EXPECT_THAT(order.texts, ElementsAre("one", "two"));
}

TEST_F(sequencer_submitter, a_refused_message_does_not_hold_up_the_others) {
  order.refused = "bad";
  (void)run_over(order);
  for (const char* const each : {"one", "bad", "three"}) say(each);
  pass(0s);
  pass(1s);
  EXPECT_THAT(order.texts, ElementsAre("one", "three"));
  EXPECT_EQ(fate_of("bad"), what::refused);
  EXPECT_EQ(fates.at("bad").why, "no such word");
  EXPECT_EQ(fate_of("three"), what::ordered);
}

TEST_F(sequencer_submitter, a_message_can_be_withdrawn_until_a_node_is_given_it) {
  order.has_leader = false;
  (void)run_over(order);
  const std::uint64_t one = say("one");
  const std::uint64_t two = say("two");
  pass(5s);
  EXPECT_EQ(mine.unsent(), 2u);
  EXPECT_TRUE(mine.withdraw(one));
  order.has_leader = true;
  mine.wake();
  pass(0s);
  EXPECT_FALSE(mine.withdraw(two));
  EXPECT_THAT(order.texts, ElementsAre("two"));
  EXPECT_FALSE(fates.contains("one"));
}

TEST_F(sequencer_submitter, reports_every_pending_message_when_it_is_closed) {
  order.loses_answers = true;
  const auto run = run_over(order);
  say("sent");
  pass(0s);
  order.has_leader = false;
  say("waiting");
  pass(0s);
  mine.close();
  say("too late");
  pass(0s);
  ASSERT_TRUE(run.done());
  EXPECT_FALSE(run.failed());
  EXPECT_EQ(fate_of("sent"), what::unknown);
  EXPECT_EQ(fate_of("waiting"), what::not_ordered);
  EXPECT_EQ(fate_of("too late"), what::not_ordered);
}

}  // namespace lockstep::sequencer::submitters
