// The fixtures and helpers that the file_contract*.cpp tests share.
#pragma once

#include "lockstep/env/env.hpp"

#include "lockstep/base/errors.hpp"
#include "lockstep/env/real.hpp"

#include "support/faulty_env.hpp"
#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

// The contract of an environment's files, tested on real files and on the model that crash tests use.

namespace lockstep::file_contract_tests {

using test::run;

struct real_world {
  using env_type = real::env;
  test::temporary_directory directory;
  asio::io_context io;
  real::env env{io.get_executor()};
  [[nodiscard]] std::string at(const std::string& name) const { return directory.file(name); }
};

struct faulty_world {
  using env_type = test::faulty_env;
  test::faulty_disk disk;
  asio::io_context io;
  test::faulty_env env{io.get_executor(), disk};
  [[nodiscard]] std::string at(const std::string& name) const { return name.empty() ? "/" : "/" + name; }
};

template <class World>
struct file_contract : testing::Test {
  using env_type = typename World::env_type;
  using file = typename env_type::file;

  World world;
  env_type& env = world.env;

  std::string at(const std::string& name) const { return world.at(name); }

  file open(const std::string& name, open_mode mode = open_mode::create) {
    error_code ec = make_error_code(errc::corrupt);
    file opened = env.open(at(name), mode, ec);
    if (ec) throw system_error(ec, "open " + name);
    return opened;
  }
  error_code open_error(const std::string& name, open_mode mode) {
    error_code ec;
    const file opened = env.open(at(name), mode, ec);
    EXPECT_NE(opened.is_open(), static_cast<bool>(ec));
    return ec;
  }
  void make_directory(const std::string& name) {
    error_code ec = make_error_code(errc::corrupt);
    env.create_directory(at(name), ec);
    if (ec) throw system_error(ec, "create_directory " + name);
  }
  std::vector<std::string> list(const std::string& name = "") {
    error_code ec = make_error_code(errc::corrupt);
    auto names = env.list(at(name), ec);
    if (ec) throw system_error(ec, "list " + name);
    std::sort(names.begin(), names.end());
    return names;
  }

  static error_code write(file& to, std::uint64_t offset, std::string_view text) {
    const std::array<bytes_view, 1> gather = {as_bytes(text)};
    error_code ec = make_error_code(errc::corrupt);
    to.pwrite(offset, gather, ec);
    return ec;
  }
  static std::string read(const file& from, std::uint64_t offset, std::size_t count) {
    std::string text(count, '?');
    error_code ec = make_error_code(errc::corrupt);
    const std::size_t got = from.pread(offset, {reinterpret_cast<std::byte*>(text.data()), count}, ec);
    if (ec) throw system_error(ec, "pread");
    text.resize(got);
    return text;
  }
  static std::string all(const file& from) { return read(from, 0, static_cast<std::size_t>(size(from))); }
  static std::uint64_t size(const file& of) {
    error_code ec = make_error_code(errc::corrupt);
    const std::uint64_t result = of.size(ec);
    if (ec) throw system_error(ec, "size");
    return result;
  }
  void put(const std::string& name, std::string_view content) {
    file to = open(name, open_mode::truncate);
    if (const error_code ec = write(to, 0, content)) throw system_error(ec, "pwrite " + name);
  }
  std::string content(const std::string& name) { return all(open(name, open_mode::read)); }
};

using worlds = testing::Types<real_world, faulty_world>;
struct world_names {
  template <class World>
  static std::string GetName(int) {
    return std::is_same_v<World, real_world> ? "real" : "faulty";
  }
};
TYPED_TEST_SUITE(file_contract, worlds, world_names);

}  // namespace lockstep::file_contract_tests
