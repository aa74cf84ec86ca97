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

}  // namespace
}  // namespace lockstep::examples
