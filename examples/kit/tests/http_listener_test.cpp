#include "kit/http/http_listener.hpp"

#include <gtest/gtest.h>
#include <asio/ip/tcp.hpp>
#include <asio/read_until.hpp>
#include <asio/write.hpp>

namespace lockstep::examples {
namespace {

using namespace std::chrono_literals;

/// Sends 20 pieces of content, one each 50 ms, to a listener whose timeout is 400 ms. Returns the status line.
std::string upload_slowly(std::size_t piece_bytes) {
  asio::io_context io;
  real::env env(io.get_executor());
  const auto answer = [](const std::shared_ptr<http_exchange>& with) { with->respond(200, "{}"); };
  auto listener = http_listener::open(env, address("127.0.0.1:0"), answer, {.read_timeout = 400ms});

  asio::ip::tcp::socket client(io);
  client.connect({asio::ip::make_address("127.0.0.1"), listener->local.port});
  client.set_option(asio::ip::tcp::no_delay(true));
  std::string piece = "PUT / HTTP/1.1\r\nContent-Length: " + std::to_string(20 * piece_bytes) + "\r\n\r\n";
  std::error_code ec;
  for (int i = 0; i <= 20 && !ec; ++i, piece.assign(piece_bytes, ' ')) {
    asio::write(client, asio::buffer(piece), ec);
    io.run_for(50ms);
  }
  std::string received;
  bool has_ended = false;
  asio::async_read_until(client, asio::dynamic_buffer(received), '\r', [&](auto, auto) { has_ended = true; });
  while (!has_ended) io.run_one();
  client.close();
  listener.reset();
  io.run();
  return received.substr(0, received.find('\r'));
}

TEST(http_listener, an_upload_that_flows_outlasts_the_timeout) { EXPECT_EQ(upload_slowly(1000), "HTTP/1.1 200 OK"); }
TEST(http_listener, an_upload_that_trickles_is_ended) { EXPECT_EQ(upload_slowly(1), ""); }

/// A listener whose answers are larger than a socket's buffers.
struct large_answers {
  large_answers(std::size_t bytes, duration read_timeout) {
    const auto answer = [this, bytes](const std::shared_ptr<http_exchange>& with) {
      last = with;
      with->respond(200, std::string(with->target() == "/short" ? 1 : bytes, ' '));
    };
    listener = http_listener::open(env, address("127.0.0.1:0"), answer, {.read_timeout = read_timeout});
  }
  ~large_answers() {
    clients.clear();
    listener.reset();
    io.run();
  }

  /// Returns the status, and reads no further.
  std::string get(const std::string& path) { return ask("GET " + path + " HTTP/1.1\r\n\r\n"); }
  std::string ask(const std::string& request) {
    asio::ip::tcp::socket& client = clients.emplace_back(io);
    client.connect({asio::ip::make_address("127.0.0.1"), listener->local.port});
    bool is_sent = false;
    asio::async_write(client, asio::buffer(request), [&](auto, auto) { is_sent = true; });
    while (!is_sent || client.available() == 0) io.run_one();
    std::string head(12, ' ');
    client.read_some(asio::buffer(head));
    return head.substr(9);
  }

  asio::io_context io;
  real::env env{io.get_executor()};
  std::unique_ptr<http_listener> listener;
  std::shared_ptr<http_exchange> last;
  std::vector<asio::ip::tcp::socket> clients;
};

TEST(http_listener, a_download_that_flows_outlasts_the_timeout) {
  large_answers server(32 << 20, 400ms);
  EXPECT_EQ(server.get("/"), "200");
  asio::ip::tcp::socket& client = server.clients.back();
  client.non_blocking(true);
  std::string piece(256 << 10, ' ');
  std::size_t received = 0;
  for (std::error_code ec; received < (32 << 20) && (!ec || ec == asio::error::would_block); server.io.run_for(8ms)) {
    received += client.read_some(asio::buffer(piece), ec);
  }
  EXPECT_GE(received, 32U << 20);
}

TEST(http_listener, a_silent_client_is_cut_off_during_a_response_and_after_it) {
  large_answers server(16 << 20, 200ms);
  for (const char* const path : {"/", "/short"}) {
    EXPECT_EQ(server.get(path), "200");
    for (int i = 0; i < 200 && !server.last->has_client_left(); ++i) server.io.run_for(50ms);
    EXPECT_TRUE(server.last->has_client_left()) << path;
  }
}

TEST(http_listener, slow_readers_together_hold_a_bounded_number_of_bytes) {
  large_answers server(32 << 20, 1min);
  for (int i = 0; i < 8; ++i) EXPECT_EQ(server.get("/"), "200");
  EXPECT_EQ(server.get("/"), "503");
  EXPECT_EQ(server.get("/short"), "200");
  server.clients.clear();
  std::string status;
  for (int i = 0; i < 100 && status != "200"; ++i) status = server.get("/");
  EXPECT_EQ(status, "200");
}

TEST(http_listener, uploads_together_hold_a_bounded_number_of_bytes) {
  large_answers server(1, 1min);
  const std::string put = "PUT / HTTP/1.1\r\n";
  const std::string large = put + "Expect: 100-continue\r\nContent-Length: 16777216\r\n\r\n";
  for (int i = 0; i < 15; ++i) EXPECT_EQ(server.ask(large), "100");
  EXPECT_EQ(server.ask(put + "Content-Length: 16777216\r\n\r\n" + std::string(16 << 20, ' ')), "200");
  EXPECT_EQ(server.ask(large), "503");  // the handler still holds that content
  server.last.reset();
  EXPECT_EQ(server.ask(large), "100");
  const std::string chunks = "20000\r\n" + std::string(0x20000, ' ') + "\r\n0\r\n\r\n";
  EXPECT_EQ(server.ask(put + "Transfer-Encoding: chunked\r\n\r\n" + chunks), "503");
  EXPECT_EQ(server.ask(put + "Content-Length: 2\r\n\r\n{}"), "200");
  server.clients.clear();
  std::string status;
  for (int i = 0; i < 100 && status != "100"; ++i) status = server.ask(large);
  EXPECT_EQ(status, "100");
}

}  // namespace
}  // namespace lockstep::examples
