// Payloads that a channel sends from a file.
#include "lockstep/frame/channel.hpp"

#include "channel_fixture.hpp"
#include "temporary_directory.hpp"

#include <fstream>

namespace lockstep::channel_tests {
namespace {

struct frame_from_file : testing::Test {
  frame_from_file() { std::ofstream(path) << "before" << payload << "after"; }

  awaitable<void> send(channel& to, const std::string& in_memory, const char* from) {
    const place_in_file place{from, 6};
    co_await to.send(1, 0, as_bytes("first"));
    co_await to.send_from_file(1, 1, as_bytes(in_memory), place, frame_flag::self_checked);
    co_await to.send(1, 2, as_bytes("last"));
  }
  std::string transfer(const std::string& in_memory, const char* from, int buffer_bytes = 0) {
    two_channels c(channel_options(), buffer_bytes);
    auto sending = start(c.io, send(c.here, in_memory, from));
    EXPECT_EQ(as_text(run(c.io, c.there.receive()).payload), "first");
    std::string received(as_text(run(c.io, c.there.receive()).payload));
    EXPECT_EQ(as_text(run(c.io, c.there.receive()).payload), "last");
    EXPECT_TRUE(test::run_until(c.io, [&] { return sending.done(); }));
    return received;
  }

  const test::temporary_directory directory;
  const std::string path = directory.file("bytes");
  const std::string payload = payload_of(0, 100'000);
};

TEST_F(frame_from_file, the_bytes_come_from_the_file_and_not_from_memory) {
  if (lockstep::detail::os::is_portable) GTEST_SKIP() << "only Linux sends from files";
  EXPECT_TRUE(transfer(std::string(payload.size(), '?'), path.c_str()).starts_with(payload.substr(0, 20'000)));
}

TEST_F(frame_from_file, arrives_whole_through_a_socket_that_is_often_full) {
  EXPECT_TRUE(transfer(payload, path.c_str(), small_buffer) == payload);
}

TEST_F(frame_from_file, memory_replaces_a_file_that_is_missing_or_too_short) {
  EXPECT_TRUE(transfer(payload, directory.file("missing").c_str()) == payload);
  std::filesystem::resize_file(path, 30'000);
  EXPECT_TRUE(transfer(payload, path.c_str()) == payload);
}

TEST_F(frame_from_file, a_peer_that_is_gone_is_an_error_and_no_signal) {
  if (lockstep::detail::os::is_portable) GTEST_SKIP() << "only Linux sends from files";
  asio::io_context io;
  auto [here, there] = test::connected_streams(io);
  there.close();
  error_code ec;
  EXPECT_EQ(here.send_file_now(here.open_to_send(path.c_str()).get(), 0, 1000, ec), 0U);
  EXPECT_EQ(ec, asio::error::broken_pipe);
}

}  // namespace
}  // namespace lockstep::channel_tests
