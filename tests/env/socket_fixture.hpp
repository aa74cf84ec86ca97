// The fixtures and helpers that the socket*.cpp tests share.
#pragma once

#include "lockstep/env/socket.hpp"

#include "lockstep/env/real.hpp"

#include "support/full_listener.hpp"
#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/read.hpp)
#include LOCKSTEP_ASIO(asio/write.hpp)

#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::real::socket_tests {

using namespace std::chrono_literals;
using test::full_listener;
using test::run;
using test::start;
using test::started;

constexpr duration patience = 20s;

// Asio 1.22's system category is not the standard's, and its codes do not equal std::errc's.
inline error_code asio_error(int number) { return {number, asio::error::get_system_category()}; }

inline awaitable<std::string> read_all(stream& from) {
  std::string text;
  error_code ec;
  co_await asio::async_read(from, asio::dynamic_buffer(text), asio::redirect_error(use_awaitable, ec));
  if (ec != asio::error::eof) throw system_error(ec);
  co_return text;
}

inline awaitable<std::string> read_exactly(stream& from, std::size_t count) {
  std::string text(count, '\0');
  co_await asio::async_read(from, asio::buffer(text), use_awaitable);
  co_return text;
}

inline awaitable<void> write_all(stream& to, std::string text) {
  co_await asio::async_write(to, asio::buffer(text), use_awaitable);
}

inline std::size_t write_text(stream& to, std::string_view text, error_code& ec) {
  const std::array<bytes_view, 1> gather = {as_bytes(text)};
  return to.write_now(gather, ec);
}

struct socket_test : testing::Test {
  test::temporary_directory directory;
  asio::io_context io;
  env world{io.get_executor()};

  acceptor listen(const address& where) {
    error_code ec;
    acceptor result = world.listen(where, ec);
    if (ec) throw system_error(ec, "listen on " + where.to_string());
    return result;
  }
  error_code listen_error(const address& where) {
    error_code ec;
    (void)world.listen(where, ec);
    return ec;
  }
  stream connect(const address& where) { return run(io, world.connect(where, patience)); }

  struct pair {
    stream client, server;
  };
  pair connected(const address& where) {
    acceptor listening = listen(where);
    auto accepted = start(io, listening.accept());
    stream client = connect(listening.local_address());
    test::run_until(io, [&] { return accepted.done(); });
    return {std::move(client), accepted.result()};
  }
  address unix_address() { return address::unix_socket(directory.file("socket")); }
};

}  // namespace lockstep::real::socket_tests
