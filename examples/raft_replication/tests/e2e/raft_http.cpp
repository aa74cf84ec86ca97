// What raft_node serves over HTTP, to monitoring and to browsers.
#include "support/raft_group.hpp"
#include "support/web.hpp"

#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/read.hpp>
#include <asio/read_until.hpp>
#include <asio/write.hpp>

#include <chrono>
#include <filesystem>
#include <stdexcept>
#include <string>
#include <utility>

namespace lockstep::e2e {
namespace {

/// Parses the last event of a stream that ends with a complete event.
json last_event(const std::string& stream) {
  const std::size_t begin = stream.rfind("data: ") + 6;
  return json::parse(stream.substr(begin, stream.find('\n', begin) - begin));
}

/// Reads a page's events until one satisfies `enough`.
template <class Condition>
json watch_events(const std::string& host, std::uint16_t port, Condition enough) {
  asio::io_context io;
  asio::ip::tcp::socket socket(io);
  send_get(socket, host, port, "/events");
  std::string text;
  // Events arrive continuously, so the read never blocks for long.
  for (const auto until = std::chrono::steady_clock::now() + default_deadline;;) {
    const std::size_t size = asio::read_until(socket, asio::dynamic_buffer(text), "\n\n\r\n");
    json shown = last_event(text.substr(0, size));
    text.erase(0, size);
    if (enough(shown)) return shown;
    if (std::chrono::steady_clock::now() > until) throw std::runtime_error("not in time, at last: " + shown.dump());
  }
}

int count_reached(const json& event) {
  int count = 0;
  for (const json& node : event["nodes"]) count += node["reached"] == true ? 1 : 0;
  return count;
}

TEST(raft_http, reports_the_state_of_the_group) {
  raft_group group(3);
  group.start_all({"--http", "0"});
  const std::uint16_t port = group.ready(1).port("http");
  const raft_group::id leader = group.leader(all_three);
  group.wait_until_connected(all_three);
  (void)group.type(1, "PUT k v", "^OK");
  EXPECT_EQ(http_get(group.host(), port, "/healthz").status, 200);
  EXPECT_EQ(http_get(group.host(), port, "/readyz").status, 200);
  EXPECT_EQ(http_get(group.host(), port, "/nothing").status, 404);
  const json status = json::parse(http_get(group.host(), port, "/status").body);
  EXPECT_EQ(status["id"], 1);
  EXPECT_EQ(status["leader"], leader);
  EXPECT_EQ(status["applied"], status["commit"]);
  const std::string metrics = http_get(group.host(), port, "/metrics").body;
  EXPECT_THAT(metrics, AllOf(HasSubstr("# TYPE raft_term gauge"), HasSubstr("raft_leader " + std::to_string(leader)),
                             HasSubstr("raft_requests_total{command=\"put\",outcome=\"ok\"} 1")));
  EXPECT_THAT(http_get(group.host(), port, "/").body, HasSubstr("new EventSource('events')"));
  const http_answer events = http_get(group.host(), port, "/events", "\n\n\r\n");
  EXPECT_EQ(events.status, 200);
  EXPECT_EQ(last_event(events.body)["nodes"].size(), 3U);
  (void)watch_events(group.host(), port, [](const json& now) { return count_reached(now) == 3; });
  // A viewer that has disconnected does no harm.
  (void)group.type(1, "PUT k w", "^OK");
  EXPECT_EQ(http_get(group.host(), port, "/events", "\n\n\r\n").status, 200);

  group.node(2).kill();
  group.node(3).kill();
  (void)group.wait_until({1}, [](auto& told) { return told.at(1)["leader"].is_null(); });
  const http_answer not_ready = http_get(group.host(), port, "/readyz");
  EXPECT_EQ(not_ready.status, 503);
  EXPECT_THAT(not_ready.body, StartsWith("no leader: this node is connected to "));
  EXPECT_EQ(http_get(group.host(), port, "/healthz").status, 200);
  group.node(1).signal(SIGTERM);
  EXPECT_EQ(group.node(1).wait_exit(), 0) << group.node(1).describe();
}

/// All that comes back for `requests`, the last of which closes the connection.
std::string answers_to(const std::string& host, std::uint16_t port, const std::string& requests) {
  asio::io_context io;
  asio::ip::tcp::socket socket(io);
  socket.connect({asio::ip::make_address(host), port});
  asio::write(socket, asio::buffer(requests));
  std::string text;
  std::error_code ended;
  asio::read(socket, asio::dynamic_buffer(text), ended);
  return text;
}

// RFC 9110, 9.3.2 and 15.5.6.
TEST(raft_http, head_has_no_content_and_a_refused_method_lists_the_allowed_ones) {
  raft_group group(1);
  group.start(1, {"--http", "0"});
  const std::uint16_t port = group.ready(1).port("http");
  const std::string close = " HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
  for (const std::string path : {"/healthz", "/readyz", "/status", "/metrics", "/", "/nothing"}) {
    const std::string both =
        answers_to(group.host(), port, "HEAD " + path + " HTTP/1.1\r\nHost: x\r\n\r\nGET /healthz" + close);
    const std::size_t end = both.find("\r\n\r\n");
    EXPECT_THAT(both.substr(0, end), testing::ContainsRegex("Content-Length: [1-9]")) << path;
    EXPECT_THAT(both.substr(end), StartsWith("\r\n\r\nHTTP/1.1 200 OK")) << path;
    EXPECT_THAT(both, testing::EndsWith("\r\n\r\nok\n"));
  }
  for (const std::string method : {"POST", "DELETE"}) {
    EXPECT_THAT(answers_to(group.host(), port, method + " /healthz" + close),
                AllOf(StartsWith("HTTP/1.1 405"), HasSubstr("Allow: GET, HEAD\r\n")));
  }
  EXPECT_THAT(answers_to(group.host(), port, "HEAD /events" + close),
              AllOf(StartsWith("HTTP/1.1 405"), HasSubstr("Allow: GET\r\n"), testing::EndsWith("\r\n\r\n")));
}

TEST(raft_http, a_node_that_was_not_added_yet_is_not_ready) {
  raft_group group(1);
  group.add_address(4);
  group.start(4, {"--http", "0"});
  const http_answer not_ready = http_get(group.host(), group.ready(4).port("http"), "/readyz");
  EXPECT_EQ(not_ready.status, 503);
  EXPECT_EQ(not_ready.body, "this node belongs to no group yet\n");
}

TEST(raft_http, events_show_the_new_leader_and_its_election) {
  raft_group group(3);
  group.start_all({"--http", "0"});
  const raft_group::id killed = group.leader(all_three);
  const std::uint64_t term = group.status(killed)["term"];
  const raft_group::id watcher = killed == 1 ? 2 : 1;
  bool began = false;
  const json shown = watch_events(group.host(), group.ready(watcher).port("http"), [&](const json& now) {
    if (!std::exchange(began, true)) group.node(killed).kill();
    for (const json& node : now["nodes"]) {
      if (node["reached"] == true && node["role"] == "leader" && node["term"] > term) return count_reached(now) == 2;
    }
    return false;
  });
  for (const json& node : shown["nodes"]) {
    EXPECT_EQ(node["reached"], node["id"] != killed);
    if (node["reached"] == false || node["role"] != "leader") continue;
    EXPECT_THAT(node["last_election"].get<std::string>(), HasSubstr("did not hear from a leader"));
    const std::string leads = "node " + node["id"].dump() + " leads term " + node["term"].dump();
    (void)watch_events(group.host(), group.ready(watcher).port("http"),
                       [&](const json& now) { return now["events"].dump().find(leads) != std::string::npos; });
  }
}

TEST(raft_http, a_hostile_name_ends_no_page) {
  raft_group group(1);
  group.start(1, {"--http", "0"});
  (void)group.leader({1});
  const std::uint16_t port = group.ready(1).port("http");
  const std::string cluster = "\xff\xfe\x1b[2J</script>";
  const run_result refused = raft_group::ctl_at(group.address(1), {"--cluster", cluster, "-o", "json", "status"});
  EXPECT_EQ(refused.code, 3) << refused.err;
  EXPECT_THAT(json::parse(refused.out)[0]["error"].get<std::string>(), HasSubstr("raft_replication"));
  const json shown = watch_events(group.host(), port, [](const json& now) {
    return now["events"].dump().find("refused a connection of ") != std::string::npos;
  });
  EXPECT_EQ(shown["nodes"].size(), 1U);
  EXPECT_THAT(group.node(1).err().text(), AllOf(HasSubstr("\\xff\\xfe\\x1b[2J"), testing::Not(HasSubstr("\x1b[2J"))));
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(http_get(group.host(), port, "/").status, 200);
    EXPECT_EQ(http_get(group.host(), port, "/events", "\n\n\r\n").status, 200);
  }
  group.node(1).signal(SIGTERM);
  EXPECT_EQ(group.node(1).wait_exit(), 0) << group.node(1).describe();
}

TEST(raft_http, a_browser_shows_the_group) {
  if (chromium().empty()) GTEST_SKIP() << "there is no chromium here to look at the page with";
  raft_group group(3);
  group.start_all({"--http", "0"});
  const raft_group::id leader = group.leader(all_three);
  group.wait_until_connected(all_three);
  run_result page;  // a busy browser may print the page before its scripts have filled it
  (void)eventually([&] {
    page = rendered_page(group.host(), group.ready(1).port("http"));
    return page.out.find("3 of 3 nodes reached") != std::string::npos;
  });
  EXPECT_THAT(page.out, AllOf(HasSubstr("node " + std::to_string(leader) + " leads term"),
                              HasSubstr("3 of 3 nodes reached"), HasSubstr("node 2"), HasSubstr("node 3")))
      << page.err;
}

}  // namespace
}  // namespace lockstep::e2e
