// commit_file: remembers across restarts the last record that a node applied, and so knew to be committed, with its log
// time.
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
#include "lockstep/env/detail/disk_jobs.hpp"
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

/// The content of the file: the last applied record and its log time.
struct noted {
  position at;
  std::uint64_t log_time = 0;  ///< 0: not known
};

/// Returns the whole file in the newest version, with its checksum.
inline std::array<std::byte, bytes> encode(const noted& content) noexcept {
  std::array<std::byte, bytes> to;
  store_le(to.data(), magic);
  store_le(to.data() + 8, content.at.index);
  store_le(to.data() + 16, content.at.epoch);
  store_le(to.data() + 24, content.at.chain);
  store_le(to.data() + 32, content.log_time);
  store_le(to.data() + 40, xxh3_64({to.data(), 40}));
  return to;
}

/// @return position 0 if the bytes are invalid: no record is then known to be committed.
inline noted decode(bytes_view input) noexcept {
  noted what;
  if (input.size() < bytes_1) return what;
  const bool is_first = load_le<std::uint64_t>(input.data()) == magic_1;
  const std::size_t size = is_first ? bytes_1 : bytes;
  const bool is_sound = input.size() >= size && (is_first || load_le<std::uint64_t>(input.data()) == magic) &&
                        load_le<std::uint64_t>(input.data() + size - 8) == xxh3_64(input.first(size - 8));
  if (!is_sound) return what;
  what.at.index = load_le<index_t>(input.data() + 8);
  what.at.epoch = load_le<epoch_t>(input.data() + 16);
  what.at.chain = load_le<std::uint64_t>(input.data() + 24);
  if (!is_first) what.log_time = load_le<std::uint64_t>(input.data() + 32);
  return what;
}

}  // namespace commit_format

/// Remembers across restarts the last record that a node applied, and so knew to be committed.
///
/// @code
/// basic_commit_file<Env> file(env, "/var/lib/me/committed");
/// ... file.last() ...                      // noted by the previous process
/// file.note(applied, log_time);            // before a client sees the result
/// @endcode
///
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

  /// The position last noted, by this process or an earlier one. A power loss may leave an older one, or index 0.
  [[nodiscard]] const position& last() const noexcept { return last_.at; }
  /// The log time that was noted with last(); 0 if it is not known.
  [[nodiscard]] std::uint64_t log_time() const noexcept { return last_.log_time; }

  /// Records `applied`. On a full disk the file keeps its earlier position, or none.
  /// @throws system_error: the file system's error.
  void note(const position& applied, std::uint64_t log_time) {
    const commit_format::noted next{applied, log_time};
    const auto encoded = commit_format::encode(next);
    const bytes_view whole(encoded);
    error_code ec;
    file_.pwrite(0, {&whole, 1}, ec);
    accept(next, ec);
  }

  /// Like note(), but on a disk thread, so that a frozen file system blocks no other coroutine. It is for a note that
  /// no client waits for. If note() is called meanwhile, that position stays. Not cancellable.
  awaitable<void> note_aside(position applied, std::uint64_t log_time) {
    using lockstep::detail::write_aside;
    const commit_format::noted next{applied, log_time};
    const auto encoded = commit_format::encode(next);
    const std::uint64_t notes_before = notes_;
    const error_code ec = co_await write_aside(file_, bytes_view(encoded));
    if (notes_ == notes_before) {
      accept(next, ec);
    } else {
      note(last_.at, last_.log_time);
    }
  }

  /// Makes the noted position durable. @return the file system's error.
  awaitable<error_code> sync(sync_on thread = sync_on::disk_thread) { return file_.datasync(thread); }

 private:
  void accept(const commit_format::noted& written, const error_code& ec) {
    if (ec && !is_disk_full(ec)) throw system_error(ec, "cannot write " + path_);
    last_ = written;
    ++notes_;
  }

  std::string path_;
  typename Env::file file_;
  commit_format::noted last_;
  std::uint64_t notes_ = 0;
};

}  // namespace lockstep::replicated
