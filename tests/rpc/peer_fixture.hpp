// The fixtures and helpers that the peer*.cpp tests share.
#pragma once

#include "lockstep/rpc/peer.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"
#include "streams.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::peer_tests {

using manual = test::manual_time_env;
using peer_type = basic_rpc_peer<manual>;
using stream_type = basic_rpc_stream<manual>;
using test::run;
using test::small_buffer;
using test::start;
using namespace std::chrono_literals;

constexpr duration no_timeout{0};

/// The handlers of a test, and their observations.
struct handlers {
  enum method : std::uint32_t { echo = 1, fail, refuse, crash, hold, count, endless, broken_stream, large, order };

  explicit handlers(asio::io_context& io) : held(io.get_executor()) {
    service.on(echo, [](const rpc_request& in, rpc_reply& out) { return do_echo(in, out); });
    service.on(fail, [](const rpc_request&, rpc_reply&) { return do_fail(); });
    service.on(refuse, [](const rpc_request&, rpc_reply& out) { return do_refuse(out); });
    service.on(crash, [](const rpc_request&, rpc_reply&) { return do_crash(); });
    service.on(hold, [this](const rpc_request& in, rpc_reply& out) { return do_hold(*this, in, out); });
    service.on(large, [](const rpc_request&, rpc_reply& out) { return do_large(out); });
    service.on_stream(count, [](const rpc_request& in, rpc_item_writer& out) { return do_count(in, out); });
    service.on_stream(endless,
                      [this](const rpc_request& in, rpc_item_writer& out) { return do_endless(*this, in, out); });
    service.on_stream(broken_stream, [](const rpc_request&, rpc_item_writer& out) { return do_broken(out); });
  }

  static awaitable<void> do_echo(const rpc_request& in, rpc_reply& out) {
    out.body().append(in.arguments);
    co_return;
  }
  static awaitable<void> do_fail() {
    throw rpc_error(404, "no such key");
    co_return;
  }
  static awaitable<void> do_refuse(rpc_reply& out) {
    out.fail(307, "node 3 leads");
    co_return;
  }
  static awaitable<void> do_crash() {
    throw std::runtime_error("out of luck");
    co_return;
  }
  static awaitable<void> do_large(rpc_reply& out) {
    out.body().resize(100'000);
    co_return;
  }
  /// Waits until the test releases it, then echoes.
  static awaitable<void> do_hold(handlers& of, const rpc_request& in, rpc_reply& out) {
    ++of.begun;
    of.deadline = in.deadline;
    const auto ec = co_await of.held.wait();
    if (ec) {
      ++of.cancelled;
      throw system_error(ec);
    }
    out.body().append(in.arguments);
  }
  static awaitable<void> do_count(const rpc_request& in, rpc_item_writer& out) {
    const unsigned long end = std::stoul(std::string(as_text(in.arguments)));
    for (unsigned long i = 0; i < end; ++i) {
      const std::string item = std::to_string(i);
      co_await out.write(as_bytes(item));
    }
  }
  static awaitable<void> do_endless(handlers& of, const rpc_request& in, rpc_item_writer& out) {
    const std::string item(std::stoul(std::string(as_text(in.arguments))), 'x');
    try {
      for (;;) {
        co_await out.write(as_bytes(item));
        ++of.written;
      }
    } catch (const system_error&) {
      ++of.cancelled;
      throw;
    }
  }
  static awaitable<void> do_broken(rpc_item_writer& out) {
    co_await out.write(as_bytes("first"));
    throw rpc_error(5, "the rest is lost");
  }

  rpc_service service;
  wait_list held;
  int begun = 0;
  int cancelled = 0;
  int written = 0;
  time_point deadline{};
};

inline channel_options roomy_channel() {
  channel_options options;
  options.close_timeout = 1s;
  return options;
}

struct two_peers {
  explicit two_peers(rpc_options options = rpc_options(), const channel_options& channels = roomy_channel(),
                     int buffer_bytes = 0)
      : two_peers(options, channels, test::connected_sockets(buffer_bytes)) {}
  two_peers(const rpc_options& options, const channel_options& channels, std::pair<int, int> sockets)
      : here(std::make_unique<peer_type>(basic_channel<manual>(env, test::adopt(io, sockets.first), channels),
                                         here_serves.service, options)),
        there(std::make_unique<peer_type>(basic_channel<manual>(env, test::adopt(io, sockets.second), channels),
                                          there_serves.service, options)),
        here_runs(start(io, here->run())),
        there_runs(start(io, there->run())) {}
  two_peers(const two_peers&) = delete;
  ~two_peers() {
    here->abort();
    there->abort();
    EXPECT_TRUE(test::run_until(io, [this] { return here_runs.done() && there_runs.done(); }));
  }

  asio::io_context io{1};
  manual env{io.get_executor()};
  handlers here_serves{io};
  handlers there_serves{io};
  std::unique_ptr<peer_type> here;
  std::unique_ptr<peer_type> there;
  test::started<void> here_runs;
  test::started<void> there_runs;
};

/// A call with a result of its own.
struct outcome {
  rpc_status status;
  std::string result;
};

inline awaitable<outcome> call(peer_type& from, std::uint32_t method, std::string arguments,
                               duration timeout = no_timeout) {
  outcome got;
  byte_buffer result;
  got.status = co_await from.call(method, as_bytes(arguments), result, timeout);
  got.result = as_text(result.view());
  co_return got;
}

inline awaitable<std::vector<std::string>> read_all(stream_type& from) {
  std::vector<std::string> items;
  while (const auto item = co_await from.next()) items.emplace_back(as_text(*item));
  co_return items;
}

inline std::vector<std::string> numbers_below(int end) {
  std::vector<std::string> numbers;
  for (int i = 0; i < end; ++i) numbers.push_back(std::to_string(i));
  return numbers;
}

}  // namespace lockstep::peer_tests
