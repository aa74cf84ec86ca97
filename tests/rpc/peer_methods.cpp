// Tests of methods with types.
#include "lockstep/rpc/method.hpp"

#include "peer_fixture.hpp"

#include <gmock/gmock.h>

namespace lockstep::peer_tests {
namespace {

using testing::HasSubstr;

struct greeting {
  std::string name;
  std::uint32_t times = 1;
};
struct older_greeting {
  std::string name;
};
struct newer_greeting {
  std::string name;
  std::uint32_t times = 1;
  bool is_loud = false;
};

constexpr rpc_method<greeting, std::string> greet{100};
constexpr rpc_stream_method<greeting, greeting> count_down{101};

struct rpc_typed : testing::Test, two_peers {
  rpc_typed() {
    there_serves.service.on(greet, [this](const greeting& asked) -> awaitable<std::string> {
      ++there_serves.begun;
      if (asked.name.empty()) throw rpc_error(7, "no name");
      co_return asked.name + std::string(asked.times, '!');
    });
    there_serves.service.on(count_down, [](greeting asked, rpc_writer<greeting>& out) -> awaitable<void> {
      for (; asked.times != 0; --asked.times) co_await out.write(asked);
    });
  }

  template <class Item>
  awaitable<std::size_t> count_items(rpc_stream_method<greeting, Item> method, greeting asked, rpc_status& ended) {
    auto items = co_await here->open_stream(method, asked);
    std::size_t count = 0;
    for (int attempts = 0; attempts < 10; ++attempts) {
      const std::optional<Item> next = co_await items.next();
      if (next && next->name == asked.name) ++count;
    }
    ended = items.status();
    co_return count;
  }
};

TEST_F(rpc_typed, a_spawned_call_outlives_its_arguments) {
  awaitable<rpc_result<std::string>> calling = here->call(greet, {std::string(100, 'a'), 2}, no_timeout);
  EXPECT_EQ(run(io, std::move(calling)).value(), std::string(100, 'a') + "!!");
}

TEST_F(rpc_typed, the_error_of_a_handler_is_the_status_and_value_throws_it) {
  const auto got = run(io, here->call(greet, {"", 1}, no_timeout));
  EXPECT_EQ(got.code(), errc::remote_failure);
  EXPECT_EQ(got.remote_code(), 7u);
  EXPECT_THROW((void)got.value(), system_error);
}

TEST_F(rpc_typed, older_arguments_are_completed_and_newer_ones_never_reach_the_handler) {
  const auto newer = run(io, here->call(rpc_method<newer_greeting, std::string>{100}, {"ann", 1, true}, no_timeout));
  EXPECT_THAT(newer.message(), HasSubstr("cannot decode the arguments of method 100"));
  EXPECT_EQ(there_serves.begun, 0);
  EXPECT_EQ(run(io, here->call(rpc_method<older_greeting, std::string>{100}, {"ann"}, no_timeout)).value(), "ann!");
}

TEST_F(rpc_typed, a_result_of_another_type_does_not_claim_that_the_call_had_no_effect) {
  const auto got = run(io, here->call(rpc_method<greeting, std::uint8_t>{100}, {"ann", 1}, no_timeout));
  EXPECT_EQ(got.code(), errc::remote_failure);
  EXPECT_THAT(got.message(), HasSubstr("cannot decode the result of method 100"));
}

TEST_F(rpc_typed, a_handler_without_arguments_and_result_may_ask_for_the_request) {
  constexpr rpc_method<rpc_nothing> ping{102};
  there_serves.service.on(ping, [this](rpc_nothing, const rpc_request& in) -> awaitable<void> {
    there_serves.deadline = in.deadline;
    co_return;
  });
  EXPECT_TRUE(run(io, here->call(ping, {}, 3s)).ok());
  EXPECT_EQ(there_serves.deadline, env.now() + 3s);
}

TEST_F(rpc_typed, the_bytes_are_those_of_write_value) {
  EXPECT_EQ(run(io, here->call(rpc_method<greeting, greeting>{handlers::echo}, {"ann", 3}, no_timeout)).value().times,
            3u);
  const outcome got = run(io, call(*here, greet.number, std::string("\1\0\0\0a\0\0\0\0", 9)));
  EXPECT_EQ(got.result, std::string("\1\0\0\0a", 5));
}

TEST_F(rpc_typed, a_stream_gives_all_its_items) {
  rpc_status ended;
  EXPECT_EQ(run(io, count_items(count_down, {"ann", 3}, ended)), 3u);
  EXPECT_TRUE(ended.ok());
}

TEST_F(rpc_typed, a_stream_ends_at_an_item_of_another_type) {
  rpc_status ended;
  EXPECT_EQ(run(io, count_items(rpc_stream_method<greeting, older_greeting>{101}, {"ann", 3}, ended)), 0u);
  EXPECT_THAT(ended.message(), HasSubstr("cannot decode an item of method 101"));
}

}  // namespace
}  // namespace lockstep::peer_tests
