#include "lockstep/service/request_batches.hpp"

#include "lockstep/env/real.hpp"

#include "run.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <string>
#include <vector>

namespace lockstep::raft::request_batches_test {
namespace {

using namespace std::chrono_literals;
using lockstep::test::poll;
using testing::ElementsAre;
using batches_type = request_batches<real::env>;
using call = lockstep::test::started<std::string>;

// The test lets each batch, and each request that goes alone, return when it likes.
struct raft_request_batches : testing::Test {
  raft_request_batches() {
    batches.send_by([this](bytes_view arguments, byte_buffer& answers, duration) { return send(arguments, answers); },
                    batch_target::maybe_remote);
  }
  void TearDown() override {
    batches.close();
    finish();
    lockstep::test::run(io, batches.join());
  }

  awaitable<call_effect> send(bytes_view arguments, byte_buffer& answers) {
    field_reader from(arguments);
    EXPECT_EQ(from.number<std::uint32_t>(), propose_method);
    std::vector<std::string> requests;
    std::string joined;
    while (from.left() != 0) joined += requests.emplace_back(from.text());
    sent.push_back("[" + joined + "]");
    (void)co_await may_return.wait();
    if (effect != call_effect::applied) co_return effect;
    field_writer(answers).number(static_cast<std::uint32_t>(std::min(taken, requests.size())));
    for (std::size_t i = 0; i < std::min(answered, requests.size()); ++i) {
      field_writer(answers).at(position()).text("got " + requests[i]);
    }
    co_return effect;
  }

  awaitable<std::string> ask(std::string request, duration limit) {
    group_answer answer;
    batches_type::seat seat(batches, saturating_add(env.now(), limit), answer);
    seat.enter(as_bytes(request));
    while (seat.must_wait()) co_await seat.wait();
    if (seat.is_answered()) co_return std::string(as_text(answer.result.view()));
    if (seat.is_doubtful()) co_return "doubtful";
    sent.push_back(request.substr(0, 1));
    (void)co_await may_return.wait();
    co_return "alone";
  }

  /// Begins one call for each letter, all in one turn of the loop.
  void begin(std::string_view letters, duration limit = duration::max()) {
    for (const char each : letters) calls.push_back(lockstep::test::start(io, ask(std::string(1, each), limit)));
  }
  void send_one_by_one(std::size_t count) {
    while (sent.size() < count) {
      begin("a");
      ASSERT_TRUE(lockstep::test::run_until(io, [&] { return sent.size() == calls.size(); }));
    }
  }
  std::vector<std::string> finish() {
    for (poll(io); !may_return.empty(); poll(io)) may_return.notify_all();
    std::vector<std::string> results;
    for (call& each : calls) results.push_back(each.failed() ? "cancelled" : each.result());
    calls.clear();
    return results;
  }

  asio::io_context io;
  real::env env{io.get_executor()};
  batches_type batches{env, propose_method};
  wait_list may_return{io.get_executor()};
  std::vector<std::string> sent;
  std::vector<call> calls;
  std::size_t taken = 1000, answered = 1000;
  call_effect effect = call_effect::applied;
};

TEST_F(raft_request_batches, the_first_request_goes_alone_and_the_others_of_its_turn_together) {
  begin("abcd");
  poll(io);
  begin("e");
  poll(io);
  begin("fg");
  EXPECT_THAT(finish(), ElementsAre("alone", "got b", "got c", "got d", "alone", "got f", "got g"));
  EXPECT_THAT(sent, ElementsAre("a", "[bcd]", "e", "[fg]"));
}

TEST_F(raft_request_batches, full_batches_and_large_requests_keep_their_order) {
  begin("a" + std::string(64, 'b') + "cd");
  calls.push_back(lockstep::test::start(io, ask(std::string(100'000, 'L'), 1h)));
  poll(io);
  EXPECT_THAT(sent, ElementsAre("a", "[" + std::string(64, 'b') + "]", "[cd]", "L"));
}

TEST_F(raft_request_batches, a_cancelled_caller_leaves_the_others_their_answers) {
  begin("abcd");
  poll(io);
  calls[2].cancel();
  poll(io);
  EXPECT_EQ(calls[2].error(), asio::error::operation_aborted);
  EXPECT_THAT(finish(), ElementsAre("alone", "got b", "cancelled", "got d"));
}

TEST_F(raft_request_batches, each_caller_keeps_its_own_deadline) {
  begin("ab");
  begin("c", 200ms);
  begin("d");
  ASSERT_TRUE(lockstep::test::run_until(io, [&] { return calls[2].done() || sent.size() > 2; }));
  if (sent.size() > 2) GTEST_SKIP() << "the deadline has passed before the batch was sent";
  EXPECT_THAT(finish(), ElementsAre("alone", "got b", "doubtful", "got d"));
}

TEST_F(raft_request_batches, only_requests_that_were_taken_and_not_answered_are_doubtful) {
  taken = 2;
  answered = 1;
  begin("abcd");
  EXPECT_THAT(finish(), ElementsAre("alone", "got b", "doubtful", "alone"));
}

TEST_F(raft_request_batches, all_requests_of_a_lost_batch_are_doubtful) {
  effect = call_effect::unknown;
  begin("abc");
  EXPECT_THAT(finish(), ElementsAre("alone", "doubtful", "doubtful"));
}

TEST_F(raft_request_batches, the_requests_of_a_refused_batch_go_alone_in_their_order) {
  effect = call_effect::not_applied;
  begin("abc");
  EXPECT_THAT(finish(), ElementsAre("alone", "alone", "alone"));
  EXPECT_THAT(sent, ElementsAre("a", "[bc]", "b", "c"));
}

TEST_F(raft_request_batches, requests_gather_while_too_many_calls_are_under_way) {
  send_one_by_one(100);
  for (int count = 0; count < 3; ++count) {
    begin("b");
    lockstep::test::run_for(io, 2ms);  // longer than a batch is held among fewer calls
  }
  EXPECT_EQ(sent.size(), 100U);
  may_return.notify_one();
  ASSERT_TRUE(lockstep::test::run_until(io, [&] { return sent.size() > 100; }));
  EXPECT_EQ(sent.back(), "[bbb]");
}

TEST_F(raft_request_batches, a_request_that_is_cancelled_while_it_gathers_is_never_sent) {
  send_one_by_one(100);
  begin("bcd");
  poll(io);
  calls[101].cancel();
  poll(io);
  EXPECT_THAT(std::vector(sent.begin() + 100, sent.end()), ElementsAre("b", "d"));
}

}  // namespace
}  // namespace lockstep::raft::request_batches_test
