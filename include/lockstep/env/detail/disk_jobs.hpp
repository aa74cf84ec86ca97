// Work that real::file does on a disk thread, by overloads of its own. These serve all other files.
#pragma once

#include "lockstep/env/env.hpp"

namespace lockstep::detail {

/// Writes and syncs `buffers`. Only if that succeeds, it writes `note` to the front of `second`, without a sync.
/// @param unnoted  gets the error of that last write.
template <environment_file File>
awaitable<error_code> sync_then_write(File& first, std::uint64_t offset, std::span<const bytes_view> buffers,
                                      sync_on thread, File& second, bytes_view note, error_code& unnoted) {
  const error_code ec = co_await first.pwrite_datasync(offset, buffers, thread);
  if (!ec) second.pwrite(0, {&note, 1}, unnoted);
  co_return ec;
}

/// Writes `note` to the front of a file, without a sync.
template <environment_file File>
awaitable<error_code> write_aside(File& to, bytes_view note) {
  error_code ec;
  to.pwrite(0, {&note, 1}, ec);
  co_return ec;
}

/// Brings a range into the page cache, so that the caller's pread() does not wait for the device.
template <environment_file File>
awaitable<void> read_ahead(const File& /*of*/, std::uint64_t /*offset*/, std::size_t /*bytes*/) {
  co_return;
}

}  // namespace lockstep::detail
