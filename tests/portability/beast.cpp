// A replicated service and a Beast server share one io_context.
#include <lockstep/raft/service.hpp>

#include <gtest/gtest.h>
#include <boost/asio.hpp>
#include <boost/beast/core.hpp>
#include <boost/beast/http.hpp>

#include "support/run.hpp"
#include "support/temporary_directory.hpp"

// As a program on Boost writes them.
namespace asio = boost::asio;
namespace http = boost::beast::http;
using asio::ip::tcp;
using namespace lockstep;
using namespace std::chrono_literals;

namespace {

struct visit_page {
  std::string page;
};
struct visit_counts {
  std::map<std::string, std::uint64_t> all;
  std::uint64_t apply(const visit_page& it, const raft::context&) { return ++all[it.page]; }
};
using visits = raft::service<visit_counts, visit_page>;
using visits_member = raft::service_member<real::env, visits>;

asio::awaitable<void> serve_http(tcp::acceptor& listening, visits_member& member, const duration& limit) {
  for (;;) {
    boost::beast::tcp_stream stream(co_await listening.async_accept(asio::use_awaitable));
    boost::beast::flat_buffer buffer;
    http::request<http::empty_body> request;
    co_await http::async_read(stream, buffer, request, asio::use_awaitable);
    http::response<http::string_body> response(http::status::ok, request.version());
    try {
      const visit_page wanted{std::string(request.target())};
      const std::uint64_t count = co_await member.apply(wanted, limit);
      response.body() = std::to_string(count);
    } catch (const boost::system::system_error& error) {
      if (error.code() != errc::not_leader && error.code() != errc::timed_out) throw;
      response.result(http::status::service_unavailable);
    }
    response.prepare_payload();
    co_await http::async_write(stream, response, asio::use_awaitable);
  }
}

/// Returns the status and the body.
asio::awaitable<std::string> post_to(tcp::endpoint server, std::string page) {
  boost::beast::tcp_stream stream(co_await asio::this_coro::executor);
  co_await stream.async_connect(server, asio::use_awaitable);
  const http::request<http::empty_body> request(http::verb::post, page, 11);
  co_await http::async_write(stream, request, asio::use_awaitable);
  boost::beast::flat_buffer buffer;
  http::response<http::string_body> response;
  co_await http::async_read(stream, buffer, response, asio::use_awaitable);
  co_return std::to_string(response.result_int()) + " " + response.body();
}

struct web_node {
  web_node(asio::io_context& io, real::env& env, const raft::cluster& of, node_id id, const std::string& directory)
      : member(test::run(io, visits::open(env, of, id, state, directory))),
        listening(io, {asio::ip::address_v4::loopback(), 0}),
        replicating(test::start(io.get_executor(), member->run())),
        serving(test::start(io.get_executor(), serve_http(listening, *member, limit))) {}

  void stop(asio::io_context& io) {
    serving.cancel();
    replicating.cancel();
    ASSERT_TRUE(test::run_until(io, [this] { return serving.done() && replicating.done(); }));
    EXPECT_EQ(serving.error(), asio::error::operation_aborted);
  }

  visit_counts state;
  duration limit = test::patience;
  std::unique_ptr<visits_member> member;
  tcp::acceptor listening;
  test::started<void> replicating;
  test::started<void> serving;
};

TEST(beast, each_member_serves_the_replicated_state_over_http) {
  const test::temporary_directory directory;
  asio::io_context io;
  real::env env(io.get_executor());
  raft::cluster cluster("visits", {});
  for (node_id id = 1; id <= 3; ++id) cluster.members[id] = "unix:" + directory.file(std::to_string(id) + ".socket");
  std::deque<web_node> nodes;
  for (node_id id = 1; id <= 3; ++id) nodes.emplace_back(io, env, cluster, id, directory.file(std::to_string(id)));
  const auto visit_at = [&](std::size_t node, const std::string& page) {
    return test::run(io, post_to(nodes[node].listening.local_endpoint(), page));
  };

  EXPECT_EQ(visit_at(0, "/home"), "200 1");
  EXPECT_EQ(visit_at(1, "/home"), "200 2");
  EXPECT_EQ(visit_at(2, "/about"), "200 1");
  nodes[0].stop(io);
  EXPECT_EQ(visit_at(2, "/home"), "200 3");
  nodes[1].stop(io);
  nodes[2].limit = 100ms;
  EXPECT_EQ(visit_at(2, "/home"), "503 ");
  nodes[2].stop(io);
}

TEST(beast, a_code_compares_in_both_error_libraries) {
  const boost::system::error_code pending = errc::change_pending;
  const std::error_code converted = pending;
  EXPECT_TRUE(pending == errc::overloaded && converted == errc::overloaded && converted != errc::closed);
  EXPECT_EQ(generic_error(std::errc::invalid_argument), boost::system::errc::invalid_argument);
  EXPECT_EQ(os_error(ENOENT), std::errc::no_such_file_or_directory);
}

}  // namespace
