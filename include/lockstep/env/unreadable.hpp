// unreadable: reading files that may have bad sectors, or that were shortened while mapped.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/needs_rtti.hpp"
#include "lockstep/base/errors.hpp"

#include <algorithm>
#include <cstdint>
#include <string>

namespace lockstep {

/// The disk cannot return stored bytes. The code is std::errc::io_error. Unlike a failed write, another copy helps.
class LOCKSTEP_VISIBLE unreadable_file : public system_error {
 public:
  using system_error::system_error;
};

namespace detail {

[[noreturn]] inline void throw_read_error(const error_code& ec, const std::string& what) {
  if (ec == std::errc::io_error) throw unreadable_file(ec, what);
  throw system_error(ec, what);
}

/// Whether stored bytes are corrupt or unreadable.
inline bool needs_other_copy(const system_error& error) noexcept {
  return error.code() == errc::corrupt || dynamic_cast<const unreadable_file*>(&error) != nullptr;
}

/// Returns the front of `part` that can be read without a signal. Other environments report errors when they map.
template <class Mapping>
bytes_view readable_front(const Mapping& mapped, bytes_view part) noexcept {
  if constexpr (requires { mapped.load(part); }) part = mapped.load(part);
  return part;
}

/// Frees the memory of a part that has been read.
template <class Mapping>
void unload([[maybe_unused]] const Mapping& file, [[maybe_unused]] bytes_view piece) {
  if constexpr (requires { file.unload(piece); }) file.unload(piece);
}

/// Maps and loads the first `length` bytes of `file`. Sets io_error if one of them cannot be read.
template <class File>
auto map_readable(const File& file, std::uint64_t length, error_code& ec) {
  auto mapped = file.map(0, length, ec);
  if (!ec && readable_front(mapped, mapped.bytes()).size() != mapped.bytes().size()) {
    ec = generic_error(std::errc::io_error);
  }
  return mapped;
}

/// Offsets in the buffer of read_around_damage().
struct salvaged_bytes {
  std::size_t first_gap = 0;  ///< all bytes before it were read
  std::size_t gaps_end = 0;   ///< all bytes from here on were read
};

/// Fills `into`, with zeros in place of unreadable pages and missing bytes. `ec` gets only other errors.
template <class File>
salvaged_bytes read_around_damage(const File& file, std::uint64_t offset, mutable_bytes into, error_code& ec) {
  constexpr std::size_t page = 4096;
  salvaged_bytes found{into.size(), 0};
  if (file.pread(offset, into, ec) == into.size()) return found;
  if (ec == std::errc::io_error) ec.clear();
  for (std::size_t at = 0; at < into.size() && !ec;) {
    const mutable_bytes part = into.subspan(at, std::min<std::size_t>(into.size() - at, page - (offset + at) % page));
    const std::size_t got = file.pread(offset + at, part, ec);
    if (ec == std::errc::io_error) ec.clear();
    std::fill_n(part.data() + got, part.size() - got, std::byte{0});
    if (got != part.size()) found = {std::min(found.first_gap, at + got), at + part.size()};
    at += part.size();
  }
  return found;
}

}  // namespace detail
}  // namespace lockstep
