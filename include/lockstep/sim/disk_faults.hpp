// The operations, faults and power cuts of a simulated disk. See sim/disk.hpp.
#pragma once

#include "lockstep/base/asio_flavor.hpp"
#include "lockstep/base/detail/process_wide.hpp"

#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::sim {

inline constexpr std::size_t page_size = 4096;
inline constexpr std::size_t sector_size = 512;

enum class op_kind {
  open,    ///< of a file that exists
  create,  ///< open() that makes the file
  pread,
  pwrite,    ///< also the first half of pwrite_datasync
  datasync,  ///< counted when it begins
  truncate,  ///< also open() that empties an existing file: `open`, then `truncate`
  allocate,
  map,
  rename,
  remove,
  create_directory,
  list,
  sync_directory,  ///< counted when it begins
  lock,
};

inline constexpr std::size_t op_kinds = static_cast<std::size_t>(op_kind::lock) + 1;

/// The enumerator's name, as it appears in disk::story().
inline const char* to_string(op_kind kind) {
  constexpr std::array<const char*, op_kinds> names = {
      "open", "create", "pread",  "pwrite",           "datasync", "truncate",       "allocate",
      "map",  "rename", "remove", "create_directory", "list",     "sync_directory", "lock"};
  return names[static_cast<std::size_t>(kind)];
}

/// One operation that a program asked of the disk.
struct op {
  std::uint64_t number = 0;  ///< 0 for the disk's first operation
  op_kind kind{};
  std::string path;
  std::string to;  ///< of a rename
  std::uint64_t offset = 0;
  std::uint64_t length = 0;
  error_code error;  ///< how it ended

  /// "12 pwrite /log/1.seg [4096, +100): No space left on device"
  [[nodiscard]] std::string description() const {
    std::string text = std::to_string(number) + " " + to_string(kind) + " " + path;
    if (!to.empty()) text += " -> " + to;
    if (kind == op_kind::truncate) text += " to " + std::to_string(length);
    if (kind == op_kind::pread || kind == op_kind::pwrite || kind == op_kind::allocate || kind == op_kind::map) {
      text += " [" + std::to_string(offset) + ", +" + std::to_string(length) + ")";
    }
    return error ? text + ": " + error.message() : text;
  }
};

/// An errno value as the real files report it.
inline error_code disk_error(int number) { return os_error(number); }

namespace detail {

class crash_category final : public error_category {
 public:
  const char* name() const noexcept override { return "lockstep.sim.disk"; }
  std::string message(int) const override { return "simulated crash"; }
};

}  // namespace detail

/// The error of every operation after a crash. No real file reports it.
LOCKSTEP_PROCESS_WIDE inline error_code crashed_error() {
  static const detail::crash_category category;
  return {1, category};
}

enum class times { once, from_then_on };

/// Where a misdirected write lands: at the same place within another page.
struct elsewhere {
  std::string path = {};   ///< empty: the file that was meant
  std::uint64_t page = 0;  ///< number of the page where its first byte lands
};

/// A fault to inject. Name the fields: `disk.inject({.nth = 2, .kinds = {op_kind::datasync}})`.
struct fault {
  std::uint64_t nth = 0;            ///< which of the matching operations from now on; 0 is the next
  std::vector<op_kind> kinds = {};  ///< empty: all
  std::string path_contains = {};   ///< empty: any path
  error_code error = disk_error(EIO);
  times how_often = times::once;
  std::uint64_t short_write = 0;  ///< bytes that a failing pwrite still puts into the cache
  /// Models a bad sector: matches only a pread, pwrite, allocate or map whose range contains this byte.
  std::optional<std::uint64_t> touching = {};
  /// Misdirects a pwrite instead of failing it. The intended file grows as requested but keeps its old bytes. The new
  /// bytes overwrite the other location, in the cache and on the disk at once, up to the end of that file. If that file
  /// does not exist, the write is lost.
  std::optional<elsewhere> misdirect = {};
};

/// How much of the unsynced state survives a power loss.
enum class survives { nothing, everything, something };

/// Selects which unsynced data, file sizes and directory entries survive a power loss. By default none do.
struct power_cut {
  survives data = survives::nothing;
  survives size = survives::nothing;
  survives directory = survives::nothing;
  std::uint64_t seed = 0;  ///< decides every `something`

  /// A cut in which `seed` chooses a part of each to survive.
  static power_cut seeded(std::uint64_t seed) {
    return {survives::something, survives::something, survives::something, seed};
  }
};

/// Selects the bytes and names that reads return, or those that are certain to survive a power loss.
enum class view { cached, durable };

}  // namespace lockstep::sim
