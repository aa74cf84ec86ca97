#include "lockstep/service/command_session.hpp"

#include "lockstep/env/real.hpp"
#include "lockstep/service/sessions.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <functional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::raft::command_session_test {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;

// Records each command that it applies.
struct notebook {
  std::vector<std::string> lines;
  void apply(const entry& next, byte_buffer& result) {
    lines.emplace_back(as_text(next.payload));
    result.append(next.payload);
  }
  awaitable<void> snapshot(snapshot_sink&) { co_return; }
  awaitable<void> restore(snapshot_source&) { co_return; }
};

enum class way { there_and_back, there_only, nowhere };

// A group of one node. The test decides which requests and answers get through.
template <class Env>
class unreliable_route final : public basic_leader_route<Env> {
 public:
  using basic_leader_route<Env>::basic_leader_route;

  awaitable<group_answer> ask_once(std::uint32_t, bytes_view request, duration) override {
    group_answer answer;
    const way goes = next_way ? next_way() : way::there_and_back;
    if (goes != way::nowhere) {
      answer.at.index = ++index;
      group->apply(entry{{1, index, 0}, time_ns, request}, answer.result);
    }
    if (goes == way::there_and_back) co_return answer;
    answer.result.clear();
    answer.error = goes == way::nowhere ? errc::not_leader : errc::timed_out;
    answer.outcome_unknown = goes == way::there_only;
    co_return answer;
  }
  awaitable<bool> find_leader(time_point) override {
    co_await asio::post(this->env().get_executor(), use_awaitable);
    co_return true;
  }

  std::function<way()> next_way;
  notebook book;
  std::optional<sessions<notebook>> group{std::in_place, book};
  index_t index = 0;
  std::uint64_t time_ns = 1000;
};

struct raft_command_session : testing::Test {
  group_answer apply(std::string_view command, duration limit = 5s) {
    return lockstep::test::run(io, session.apply(as_bytes(command), env.now() + limit));
  }

  asio::io_context io;
  real::env env{io.get_executor()};
  unreliable_route<real::env> route{env};
  basic_command_session<real::env> session{env, route, session_limits{100, 2, 4, 100}};
};

TEST_F(raft_command_session, a_retried_command_is_applied_once) {
  int calls = 0;
  route.next_way = [&] {
    return ++calls % 3 == 0 ? way::there_and_back : calls % 3 == 1 ? way::there_only : way::nowhere;
  };
  for (const char* const each : {"a", "b", "c"}) {
    const group_answer done = apply(each);
    EXPECT_TRUE(done.ok()) << done.message();
    EXPECT_EQ(as_text(done.result.view()), each);
  }
  EXPECT_THAT(route.book.lines, ElementsAre("a", "b", "c"));
}

TEST_F(raft_command_session, a_lost_session_is_followed_by_another_one) {
  EXPECT_TRUE(apply("a").ok());
  const session_id first = session.id();
  route.time_ns += 101;
  EXPECT_TRUE(apply("b").ok());
  EXPECT_NE(session.id(), first);
  EXPECT_THAT(route.book.lines, ElementsAre("a", "b"));
}

// As under shipping::member after a promotion that loses records, or on a bare node after a restore.
TEST_F(raft_command_session, an_id_that_is_handed_out_again_serves_only_one_client) {
  EXPECT_TRUE(apply("a").ok());
  route.group.emplace(route.book);
  route.index = 0;
  basic_command_session<real::env> other{env, route, session_limits{100, 2, 4, 100}};
  const auto apply_other = [&](std::string_view command) {
    EXPECT_TRUE(lockstep::test::run(io, other.apply(as_bytes(command), env.now() + 5s)).ok());
  };
  apply_other("x");
  apply_other("y");
  ASSERT_EQ(other.id(), session.id());
  EXPECT_EQ(as_text(apply("b").result.view()), "b");
  apply_other("z");
  EXPECT_NE(other.id(), session.id());
  EXPECT_THAT(route.book.lines, ElementsAre("a", "x", "y", "b", "z"));
}

TEST_F(raft_command_session, a_client_that_counts_from_one_cannot_use_the_session_of_another) {
  EXPECT_TRUE(apply("a").ok());
  byte_buffer request;
  encode_session_request(request, session_command{session.id(), 2, 1, as_bytes("x")});
  const group_answer answer = lockstep::test::run(io, route.ask_once(propose_method, request.view(), 1s));
  EXPECT_EQ(decode_session_response(answer.result.view())->status, session_status::unknown_session);
}

TEST_F(raft_command_session, a_command_that_may_have_been_applied_is_not_retried_in_another_session) {
  EXPECT_TRUE(apply("a").ok());
  int calls = 0;
  route.next_way = [&] {
    if (++calls > 1) route.time_ns += 101;  // it expires before the command is sent again
    return calls == 1 ? way::there_only : way::there_and_back;
  };
  const group_answer lost = apply("b");
  EXPECT_EQ(lost.error, errc::session_lost);
  EXPECT_TRUE(lost.outcome_unknown);
  EXPECT_THAT(lost.message(), testing::HasSubstr("outcome unknown"));
  route.next_way = nullptr;
  EXPECT_TRUE(apply("c").ok());
  EXPECT_THAT(route.book.lines, ElementsAre("a", "b", "c"));
}

TEST_F(raft_command_session, gives_up_in_time_when_no_session_lasts) {
  route.next_way = [&] {
    route.time_ns += 101;
    return way::there_and_back;
  };
  const group_answer none = apply("a", 20ms);
  EXPECT_EQ(none.error, errc::not_leader);
  EXPECT_FALSE(none.outcome_unknown);
  EXPECT_TRUE(route.book.lines.empty());
}

TEST_F(raft_command_session, a_timeout_reports_whether_the_command_may_have_been_applied) {
  EXPECT_TRUE(apply("a").ok());
  route.next_way = [] { return way::nowhere; };
  EXPECT_EQ(apply("b", 10ms).error, errc::not_leader);
  route.next_way = [] { return way::there_only; };
  const group_answer doubtful = apply("c", 10ms);
  EXPECT_EQ(doubtful.error, errc::timed_out);
  EXPECT_TRUE(doubtful.outcome_unknown);
}

TEST_F(raft_command_session, a_command_waits_while_another_client_has_made_the_shared_window_too_small) {
  EXPECT_TRUE(apply("a").ok());
  basic_command_session<real::env> other{env, route, session_limits{100, 2, 1, 100}};
  EXPECT_TRUE(lockstep::test::run(io, other.apply(as_bytes("b"), env.now() + 5s)).ok());
  int calls = 0;
  route.next_way = [&] { return ++calls == 1 ? way::nowhere : way::there_and_back; };
  auto first = lockstep::test::start(io, session.apply(as_bytes("c"), env.now() + 5s));
  const group_answer second = apply("d");
  EXPECT_TRUE(second.ok()) << second.message();
  EXPECT_TRUE(first.result().ok());
  EXPECT_THAT(route.book.lines, ElementsAre("a", "b", "c", "d"));
  EXPECT_EQ(calls, 4);
}

TEST_F(raft_command_session, an_answer_too_long_to_be_kept_may_be_lost) {
  const std::string large(200, 'x');
  EXPECT_TRUE(apply(large).ok());
  int calls = 0;
  route.next_way = [&] { return ++calls == 1 ? way::there_only : way::there_and_back; };
  const group_answer lost = apply(large);
  EXPECT_TRUE(lost.outcome_unknown);
  EXPECT_EQ(route.book.lines.size(), 2U);
}

// As on Linux: neither now() nor a timer advances during a suspend.
struct laptop_env : lockstep::test::manual_time_env {
  using manual_time_env::manual_time_env;
  [[nodiscard]] duration time_suspended() const { return suspended; }
  duration suspended = 100h;
};

struct raft_suspended_session : testing::Test {
  static constexpr duration expiry = 1h;

  raft_suspended_session() {
    EXPECT_TRUE(lockstep::test::run(io, session.apply(as_bytes("a"), env.now() + 5s)).ok());
    tasks.spawn(session.lost(session.id()));
    pass(0s);
  }
  ~raft_suspended_session() override {
    tasks.cancel();
    lockstep::test::run(io, tasks.join());
  }
  void pass(duration awake) {
    env.advance(awake);
    for (int turns = 0; turns < 10; ++turns) lockstep::test::poll(io);
  }

  asio::io_context io;
  laptop_env env{io.get_executor()};
  unreliable_route<laptop_env> route{env};
  basic_command_session<laptop_env> session{env, route, session_limits{expiry.count(), 2, 4, 100}};
  task_group tasks{io.get_executor()};
};

TEST_F(raft_suspended_session, is_lost_within_a_second_after_a_sleep_as_long_as_its_expiry) {
  pass(1s);
  EXPECT_NE(session.id(), 0U);
  env.suspended += expiry;
  pass(1s);
  EXPECT_EQ(session.id(), 0U);
}

TEST_F(raft_suspended_session, is_renewed_within_a_second_after_each_shorter_sleep) {
  tasks.spawn(session.keep_alive());
  pass(0s);
  for (int sleeps = 0; sleeps < 3; ++sleeps) {
    const index_t before = route.index;
    env.suspended += expiry - 1min;
    pass(1s);
    pass(1s);
    EXPECT_EQ(route.index, before + 1);
    EXPECT_NE(session.id(), 0U);
  }
}

}  // namespace
}  // namespace lockstep::raft::command_session_test
