// The fixture for the tests of sim/disk.hpp. Every crash test relies on that model, so each of its rules has a test.
// env/file_contract.cpp checks that its files behave like real ones.
#pragma once

#include "lockstep/sim/disk.hpp"

#include "support/faulty_env.hpp"
#include "support/run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <algorithm>
#include <array>
#include <bit>
#include <functional>
#include <limits>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::test::disk_tests {

using file = faulty_env::file;
inline constexpr auto none = survives::nothing;
inline constexpr auto all = survives::everything;
inline constexpr power_cut nothing_survives{none, none, none, 0};
inline constexpr power_cut everything_survives{all, all, all, 0};

inline std::string page_of(char letter) { return std::string(page_size, letter); }

// A program and its disk.
struct disk_test : testing::Test {
  sim::disk disk;
  asio::io_context io;
  faulty_env env{io.get_executor(), disk};

  file open(const std::string& path, open_mode mode = open_mode::create) {
    error_code ec;
    file opened = env.open(path, mode, ec);
    if (ec) throw system_error(ec, "open " + path);
    return opened;
  }
  static error_code write(file& to, std::uint64_t offset, std::string_view text) {
    const std::array<bytes_view, 1> gather = {as_bytes(text)};
    error_code ec;
    to.pwrite(offset, gather, ec);
    return ec;
  }
  static error_code truncate(file& to, std::uint64_t length) {
    error_code ec;
    to.truncate(length, ec);
    return ec;
  }
  error_code sync(file& of) { return run(io, of.datasync(sync_on::caller)); }
  error_code sync_directory(const std::string& path = "/") {
    return run(io, env.sync_directory(path, sync_on::caller));
  }
  error_code create_directory(const std::string& path) {
    error_code ec;
    env.create_directory(path, ec);
    return ec;
  }
  error_code rename(const std::string& from, const std::string& to) {
    error_code ec;
    env.rename(from, to, ec);
    return ec;
  }
  error_code remove(const std::string& path) {
    error_code ec;
    env.remove(path, ec);
    return ec;
  }
  std::optional<std::string> read(file& from, std::uint64_t offset, std::size_t count) {
    std::string text(count, '?');
    error_code ec;
    text.resize(from.pread(offset, {reinterpret_cast<std::byte*>(text.data()), count}, ec));
    return ec ? std::nullopt : std::optional(text);
  }

  // Creates a file whose content and name are durable.
  file durable_file(const std::string& path, std::string_view content) {
    disk.replace(path, as_bytes(content));
    return open(path, open_mode::read_write);
  }

  static std::optional<std::string> text(const sim::disk& of, const std::string& path, view which = view::cached) {
    const auto bytes = of.bytes(path, which);
    if (!bytes) return std::nullopt;
    return std::string(as_text(*bytes));
  }
  std::optional<std::string> cached(const std::string& path) const { return text(disk, path); }
  std::optional<std::string> durable(const std::string& path) const { return text(disk, path, view::durable); }
  std::optional<std::string> after(const power_cut& cut, const std::string& path) const {
    return text(disk.power_loss(cut), path);
  }

  // The contents that many random power losses leave in a file.
  std::set<std::optional<std::string>> seeded_outcomes(const std::string& path, std::uint64_t seeds = 300) const {
    std::set<std::optional<std::string>> outcomes;
    for (std::uint64_t seed = 1; seed <= seeds; ++seed) outcomes.insert(text(disk.power_loss(seed), path));
    return outcomes;
  }
};

}  // namespace lockstep::test::disk_tests
