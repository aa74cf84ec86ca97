#include "lockstep/rpc/client.hpp"

#include "lockstep/rpc/server.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"
#include "temporary_directory.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

constexpr std::uint32_t name_method = 1;
constexpr std::uint32_t hang_method = 2;
constexpr std::uint32_t busy_method = 3;

class rpc_client_test : public testing::Test {
 protected:
  using env_type = test::manual_time_env;
  using client_type = basic_rpc_client<env_type>;

  // A server that replies with its name and counts its requests.
  struct named_server {
    named_server(rpc_client_test& in, std::string called)
        : of(in), name(std::move(called)), held(in.io.get_executor()) {
      service.on(name_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
        ++calls;
        out.body().append(as_bytes(name));
        co_return;
      });
      service.on(hang_method, [this](const rpc_request&, rpc_reply&) -> awaitable<void> {
        ++calls;
        (void)co_await held.wait();
      });
      service.on(busy_method, [this](const rpc_request&, rpc_reply&) -> awaitable<void> {
        ++calls;
        (void)co_await held.wait();
      });
      begin();
    }
    named_server(const named_server&) = delete;
    ~named_server() { end(); }

    void begin() {
      serving.emplace(of.env, of.at(name), server_options());
      rpc_options few;
      few.max_requests = 1;
      serving->on("names", service, few);
      running = test::start(of.io, serving->run());
    }
    // Stops as a killed process does.
    void end() {
      if (!running || running->done()) return;
      running->cancel();
      EXPECT_TRUE(test::run_until(of.io, [this] { return running->done(); }));
      serving.reset();
    }

    rpc_client_test& of;
    const std::string name;
    wait_list held;
    int calls = 0;
    rpc_service service;
    std::optional<basic_server<env_type>> serving;
    std::optional<test::started<void>> running;
  };

  [[nodiscard]] address at(const std::string& name) const { return address::unix_socket(directory.file(name)); }

  rpc_client_options options(const std::vector<std::string>& names) {
    std::vector<address> where;
    for (const std::string& each : names) where.push_back(at(each));
    return rpc_client_options(where, "names");
  }

  // Time passes while the call is under way.
  rpc_status call(client_type& client, std::uint32_t method, duration timeout,
                  rpc_repeat repeat = rpc_repeat::if_not_begun) {
    auto asked = test::start(io, client.call(method, {}, result, timeout, repeat));
    pass_time([&] { return asked.done(); });
    return asked.result();
  }
  template <class Condition>
  void pass_time(Condition until) {
    for (int i = 0; i < 20'000 && !until(); ++i) {
      for (int turns = 0; turns < 10 && !until(); ++turns) test::poll(io);
      if (!until()) env.advance(1ms);
    }
    ASSERT_TRUE(until());
  }
  [[nodiscard]] std::string answer() const { return std::string(as_text(result.view())); }

  asio::io_context io{1};
  env_type env{io.get_executor()};
  test::temporary_directory directory;
  byte_buffer result;
};

TEST_F(rpc_client_test, asks_whichever_server_is_there) {
  named_server second(*this, "second");
  client_type client(env, options({"first", "second"}));
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(answer(), "second");
}

TEST_F(rpc_client_test, goes_on_with_the_next_server_and_comes_back) {
  named_server first(*this, "first");
  named_server second(*this, "second");
  client_type client(env, options({"first", "second"}));
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(answer(), "first");
  first.end();
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(answer(), "second");
  second.end();
  first.begin();
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(answer(), "first");
}

TEST_F(rpc_client_test, waits_for_a_server_until_the_timeout_and_reports_why) {
  client_type client(env, options({"first", "second"}));
  const time_point began = env.now();
  const rpc_status status = call(client, name_method, 3s);
  EXPECT_EQ(status.code(), errc::timed_out);
  EXPECT_FALSE(status.outcome_unknown());
  EXPECT_GE(env.now() - began, 3s);
  for (const char* const each : {"first", "second"}) {
    EXPECT_THAT(status.message(), HasSubstr("cannot connect to " + at(each).to_string()));
  }
}

TEST_F(rpc_client_test, can_give_up_when_each_server_has_failed_once) {
  rpc_client_options impatient = options({"first", "second"});
  impatient.waits_for_server = false;
  client_type client(env, impatient);
  const time_point began = env.now();
  for (int i = 0; i < 2; ++i) {
    const rpc_status status = call(client, name_method, 1h);
    EXPECT_EQ(status.code(), errc::closed);
    EXPECT_THAT(status.message(), HasSubstr(at("second").to_string()));
  }
  EXPECT_LT(env.now() - began, 1s);
  named_server second(*this, "second");
  EXPECT_TRUE(call(client, name_method, 1h).ok());
}

TEST_F(rpc_client_test, may_wait_for_a_connection_without_a_limit) {
  // This server accepts the connection and never sends its hello.
  error_code ec;
  const real::acceptor silent = env.listen(at("silent"), ec);
  ASSERT_FALSE(ec);
  for (const bool has_limit : {true, false}) {
    rpc_client_options asking = options({"silent"});
    asking.waits_for_server = false;
    asking.connect_timeout = has_limit ? duration(10s) : duration(0);
    client_type client(env, asking);
    auto connecting = test::start(io, client.connection(time_point::max()));
    const time_point until = env.now() + 11s;
    pass_time([&] { return env.now() >= until; });
    EXPECT_EQ(connecting.done(), has_limit);
    if (!has_limit) continue;
    EXPECT_EQ(connecting.result(), nullptr);
    EXPECT_EQ(client.report().error, errc::timed_out);
  }
}

TEST_F(rpc_client_test, repeats_a_call_that_may_have_taken_effect_only_when_it_may) {
  named_server first(*this, "first");
  named_server second(*this, "second");
  for (const rpc_repeat repeat : {rpc_repeat::if_not_begun, rpc_repeat::always}) {
    client_type client(env, options({"first", "second"}));
    const int before = first.calls;
    auto asked = test::start(io, client.call(hang_method, {}, result, 2s, repeat));
    pass_time([&] { return first.calls == before + 1; });
    first.end();
    pass_time([&] { return asked.done() || second.calls != 0; });
    EXPECT_EQ(second.calls, repeat == rpc_repeat::always ? 1 : 0);
    pass_time([&] { return asked.done(); });
    const rpc_status status = asked.result();
    EXPECT_EQ(status.code(), repeat == rpc_repeat::always ? errc::timed_out : errc::closed);
    EXPECT_TRUE(status.outcome_unknown());
    first.begin();
  }
}

TEST_F(rpc_client_test, waits_while_a_server_is_busy) {
  named_server only(*this, "only");
  client_type client(env, options({"only"}));
  auto slow = test::start(io, client.call(busy_method, {}, result, 1h));
  pass_time([&] { return only.calls == 1; });
  byte_buffer name;
  auto asked = test::start(io, client.call(name_method, {}, name, 1h));
  const time_point until = env.now() + 1s;
  pass_time([&] { return env.now() >= until; });
  EXPECT_FALSE(asked.done());
  EXPECT_EQ(only.calls, 1);
  only.held.notify_all();
  pass_time([&] { return asked.done() && slow.done(); });
  EXPECT_TRUE(asked.result().ok());
}

TEST_F(rpc_client_test, a_silent_address_after_a_redirection_does_not_restart_the_search_for_a_member) {
  named_server first(*this, "first");
  error_code ec;
  const real::acceptor silent = env.listen(at("silent"), ec);
  client_type client(env, options({"first", "former", "present", "silent"}));
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  auto& servers = servers_of(client);
  servers.meet(at("former"), 7);
  EXPECT_EQ(servers.next_way_to(7, at("first")), at("former"));
  servers.fail(at("former"), "refused");
  client.prefer(at("silent"));
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(servers.next_way_to(7, at("first")), at("present"));
}

TEST_F(rpc_client_test, connects_to_the_preferred_server) {
  named_server first(*this, "first");
  named_server second(*this, "second");
  client_type client(env, options({"first"}));
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  client.prefer(at("second"));
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(answer(), "second");
  second.end();
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(answer(), "first");
  client.set_servers({at("second")});
  first.end();
  second.begin();
  EXPECT_TRUE(call(client, name_method, 5s).ok());
  EXPECT_EQ(answer(), "second");
}

TEST_F(rpc_client_test, chooses_the_first_server_that_will_do_or_else_the_first_that_is_there) {
  named_server first(*this, "first");
  named_server second(*this, "second");
  for (const char* const wanted : {"second", "third"}) {
    client_type client(env, options({"missing", "first", "first", "second"}));  // a repeated address counts once
    std::vector<std::string> asked;
    const auto is_wanted = [&](client_type::peer_type& server) -> awaitable<bool> {
      byte_buffer name;
      const rpc_status status = co_await server.call(name_method, {}, name, 1s);
      EXPECT_TRUE(status.ok()) << status.message();
      asked.emplace_back(as_text(name.view()));
      co_return asked.back() == wanted;
    };
    auto choosing = test::start(io, client.choose(is_wanted, env.now() + 10s));
    pass_time([&] { return choosing.done(); });
    EXPECT_TRUE(choosing.result());
    EXPECT_THAT(asked, testing::IsSupersetOf({"first", "second"}));
    EXPECT_TRUE(call(client, name_method, 5s).ok());
    EXPECT_EQ(answer(), std::string_view(wanted) == "second" ? "second" : "first");
  }
  client_type alone(env, options({"missing"}));
  auto choosing = test::start(io, alone.choose([](auto&) -> awaitable<bool> { co_return true; }, env.now() + 1s));
  pass_time([&] { return choosing.done(); });
  EXPECT_FALSE(choosing.result());
  EXPECT_THAT(alone.why_down(), HasSubstr("missing"));
}

TEST_F(rpc_client_test, servers_that_end_each_connection_are_not_asked_more_and_more_often) {
  int connections = 0;
  std::vector<std::unique_ptr<basic_server<env_type>>> rude;
  std::vector<test::started<void>> running;
  for (const char* const name : {"first", "second"}) {
    rude.push_back(std::make_unique<basic_server<env_type>>(env, at(name), server_options()));
    rude.back()->on("names", [&connections](basic_channel<env_type>&) -> awaitable<void> {
      ++connections;
      co_return;
    });
    running.push_back(test::start(io, rude.back()->run()));
  }
  client_type client(env, options({"first", "second"}));
  EXPECT_EQ(call(client, name_method, 10s, rpc_repeat::always).code(), errc::timed_out);
  EXPECT_GT(connections, 10);
  EXPECT_LT(connections, 60);
  for (const auto& each : rude) test::run(io, each->close());
}

TEST_F(rpc_client_test, closing_it_lets_the_calls_under_way_end) {
  named_server only(*this, "only");
  client_type client(env, options({"only"}));
  auto asked = test::start(io, client.call(hang_method, {}, result, 1h));
  pass_time([&] { return only.calls == 1; });
  auto closing = test::start(io, client.close());
  for (int i = 0; i < 100; ++i) test::poll(io);
  EXPECT_FALSE(closing.done());
  only.held.notify_all();
  pass_time([&] { return closing.done(); });
  EXPECT_TRUE(asked.result().ok());
  EXPECT_EQ(call(client, name_method, 1h).code(), errc::closed);
}

TEST_F(rpc_client_test, calls_end_with_it) {
  named_server only(*this, "only");
  std::optional<client_type> client(std::in_place, env, options({"only"}));
  auto asked = test::start(io, client->call(hang_method, {}, result, 1h));
  pass_time([&] { return only.calls == 1; });
  client.reset();
  pass_time([&] { return asked.done(); });
  EXPECT_EQ(asked.result().code(), errc::closed);
}

TEST_F(rpc_client_test, needs_an_address) { EXPECT_THROW(client_type(env, options({})), std::invalid_argument); }

}  // namespace
}  // namespace lockstep
