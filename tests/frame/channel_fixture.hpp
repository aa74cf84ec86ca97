// The fixtures and helpers that the channel*.cpp tests share.
#pragma once

#include "lockstep/frame/channel.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"
#include "streams.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <array>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::channel_tests {

using test::observed_stream;
using test::observed_writes;
using test::plain_stream;
using test::run;
using test::small_buffer;
using test::start;

inline std::string payload_of(std::size_t number, std::size_t bytes) {
  std::string payload(bytes, '\0');
  for (std::size_t i = 0; i < bytes; ++i) payload[i] = static_cast<char>('a' + (number + i) % 26);
  return payload;
}

/// Two channels over connected sockets.
struct two_channels {
  explicit two_channels(channel_options options = channel_options(), int buffer_bytes = 0)
      : two_channels(options, test::connected_sockets(buffer_bytes)) {}
  two_channels(const channel_options& options, std::pair<int, int> sockets)
      : here(env, test::adopt(io, sockets.first), options), there(env, test::adopt(io, sockets.second), options) {}

  asio::io_context io{1};
  real::env env{io.get_executor()};
  channel here;
  channel there;
};

/// One channel, whose peer sends and receives bytes of the test's choice.
template <class Env = real::env>
struct one_channel {
  explicit one_channel(channel_options options = channel_options(), int buffer_bytes = 0)
      : one_channel(options, test::connected_sockets(buffer_bytes)) {}
  one_channel(const channel_options& options, std::pair<int, int> sockets)
      : here(std::make_unique<basic_channel<Env>>(env, test::adopt(io, sockets.first), options)),
        peer(sockets.second) {}

  asio::io_context io{1};
  Env env{io.get_executor()};
  std::unique_ptr<basic_channel<Env>> here;
  test::raw_peer peer;
};

inline std::string encoded(std::uint8_t kind, std::uint64_t id, const std::string& payload) {
  std::string bytes(frame_header_bytes, '\0');
  encode_frame_header(reinterpret_cast<std::byte*>(bytes.data()), {kind, 0, id}, payload.size(),
                      xxh3_64(as_bytes(payload)));
  return bytes + payload;
}

/// Runs `io` until `bytes` bytes have arrived at the peer, and returns them.
inline std::string receive_raw(asio::io_context& io, const test::raw_peer& peer, std::size_t bytes) {
  std::string received;
  for (int idle = 0; received.size() < bytes && idle < 1000; ++idle) {
    const std::string more = peer.receive();
    if (!more.empty()) idle = 0;
    received += more;
    test::poll(io);
  }
  return received;
}

/// Receives until the channel ends. @return the ids of the frames, in order; `end` is why it ended.
template <class Channel>
awaitable<std::vector<std::uint64_t>> receive_all(Channel& from, error_code& end) {
  std::vector<std::uint64_t> ids;
  try {
    for (;;) {
      for (const frame_view& frame : co_await from.receive_batch()) {
        EXPECT_EQ(as_text(frame.payload), payload_of(frame.id, frame.payload.size()));
        ids.push_back(frame.id);
      }
    }
  } catch (const system_error& error) {
    end = error.code();
  }
  co_return ids;
}

template <class Channel>
awaitable<void> send_numbered(Channel& to, std::size_t count, std::size_t bytes) {
  for (std::size_t i = 0; i < count; ++i) {
    const std::string payload = payload_of(i, bytes);
    co_await to.send(1, i, as_bytes(payload));
  }
}

template <class Channel>
awaitable<void> send_sizes_and_close(Channel& to, std::vector<std::size_t> sizes) {
  for (std::size_t i = 0; i < sizes.size(); ++i) {
    const std::string payload = payload_of(i, sizes[i]);
    co_await to.send(1, i, as_bytes(payload));
  }
  co_await to.close();
}

inline awaitable<void> send_with_size(channel& to, std::uint64_t id, std::size_t bytes) {
  const std::string payload = payload_of(id, bytes);
  co_await to.send(1, id, as_bytes(payload));
}

inline std::vector<std::uint64_t> numbers_below(std::size_t end) {
  std::vector<std::uint64_t> numbers;
  for (std::size_t i = 0; i < end; ++i) numbers.push_back(i);
  return numbers;
}

inline const std::vector<std::size_t> many_sizes = {0,      1,      100,     16384,     16385, 65536,
                                                    262144, 300000, 1 << 20, 3'000'000, 7,     0};

}  // namespace lockstep::channel_tests
