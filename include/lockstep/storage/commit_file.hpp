// [building material] commit_file: remembers across restarts the last record that a node applied, and so knew to be
// committed, with its log time.
//
//   basic_commit_file<Env> file(env, "/var/lib/me/committed");
//   ... file.last() ...                      // noted by the previous process
//   file.note(applied, log_time);            // before a client sees the result
//
//    0        8       16      24      32         40
//   +--------+-------+-------+-------+----------+-------+
//   | magic  | index | epoch | chain | log time | check |   u64 each, little-endian; check: XXH3-64 of the bytes before
//   +--------+-------+-------+-------+----------+-------+
//
// Version 1 has no log time.
//
// note() does not sync, so it costs one system call and survives any crash of the process. A power loss may leave an
// older position or none, which is still correct.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/env/unreadable.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace lockstep::replicated {

namespace commit_format {

inline constexpr std::string_view file_name = "committed";
inline constexpr std::uint64_t magic_1 = 0x31544d43'4b434f4c;  // "LOCKCMT1"
inline constexpr std::uint64_t magic = 0x32544d43'4b434f4c;    // "LOCKCMT2"
inline constexpr std::size_t bytes_1 = 40;
inline constexpr std::size_t bytes = 48;

struct noted {
  position at;
  std::uint64_t log_time = 0;  ///< 0: not known
};

inline std::array<std::byte, bytes> encode(const noted& what) noexcept {
  std::array<std::byte, bytes> to;
  store_le(to.data(), magic);
  store_le(to.data() + 8, what.at.index);
  store_le(to.data() + 16, what.at.epoch);
  store_le(to.data() + 24, what.at.chain);
  store_le(to.data() + 32, what.log_time);
  store_le(to.data() + 40, xxh3_64({to.data(), 40}));
  return to;
}

/// @return position 0 if the bytes are invalid: no record is then known to be committed.
inline noted decode(bytes_view from) noexcept {
  noted what;
  if (from.size() < bytes_1) return what;
  const bool is_first = load_le<std::uint64_t>(from.data()) == magic_1;
  const std::size_t size = is_first ? bytes_1 : bytes;
  const bool is_sound = from.size() >= size && (is_first || load_le<std::uint64_t>(from.data()) == magic) &&
                        load_le<std::uint64_t>(from.data() + size - 8) == xxh3_64(from.first(size - 8));
  if (!is_sound) return what;
  what.at.index = load_le<index_t>(from.data() + 8);
  what.at.epoch = load_le<epoch_t>(from.data() + 16);
  what.at.chain = load_le<std::uint64_t>(from.data() + 24);
  if (!is_first) what.log_time = load_le<std::uint64_t>(from.data() + 32);
  return what;
}

}  // namespace commit_format

/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_commit_file {
 public:
  /// Opens or creates the file. @throws system_error: the file system's error.
  basic_commit_file(Env& env, std::string path) : path_(std::move(path)) {
    error_code ec;
    file_ = env.open(path_, open_mode::create, ec);
    std::array<std::byte, commit_format::bytes> found;
    std::size_t got = 0;
    if (!ec) got = file_.pread(0, found, ec);
    if (ec) lockstep::detail::throw_read_error(ec, "cannot open " + path_);
    last_ = commit_format::decode(bytes_view(found).first(got));
    if (got != found.size()) note(last_.at, last_.log_time);  // allocate the space now, at startup
  }

  [[nodiscard]] const position& last() const noexcept { return last_.at; }
  [[nodiscard]] std::uint64_t log_time() const noexcept { return last_.log_time; }

  /// Records `at`. On a full disk the file keeps its earlier position, or none.
  /// @throws system_error: the file system's error.
  void note(const position& at, std::uint64_t log_time) {
    const commit_format::noted next{at, log_time};
    const auto encoded = commit_format::encode(next);
    const bytes_view whole(encoded);
    error_code ec;
    file_.pwrite(0, {&whole, 1}, ec);
    if (ec && !is_disk_full(ec)) throw system_error(ec, "cannot write " + path_);
    last_ = next;
  }

  /// Makes the noted position durable. @return the file system's error.
  awaitable<error_code> sync(sync_on where = sync_on::disk_thread) { return file_.datasync(where); }

 private:
  std::string path_;
  typename Env::file file_;
  commit_format::noted last_;
};

}  // namespace lockstep::replicated
