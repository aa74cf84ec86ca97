// io_vector: as many buffers and bytes as every system takes in one write.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/os/system.hpp"

#include <sys/uio.h>

#include <algorithm>
#include <array>
#include <climits>

namespace lockstep::detail::os {

/// Linux shortens a longer read or write, but macOS refuses it.
inline constexpr std::size_t most_io_bytes = INT_MAX;

/// Leaves out empty buffers, because a call that writes nothing looks like a failed one.
struct io_vector {
  /// @param skip  bytes to leave out of the first buffer.
  explicit io_vector(std::span<const bytes_view> buffers, std::size_t skip = 0) noexcept {
    std::size_t room = most_io_bytes;
    for (const bytes_view each : buffers) {
      const std::size_t bytes = std::min(each.size() - skip, room);
      if (bytes != 0) parts[count++] = {const_cast<std::byte*>(each.data()) + skip, bytes};
      if (count == parts.size()) break;
      room -= bytes;
      skip = 0;
    }
  }

  std::array<iovec, 64> parts;
  std::uint16_t count = 0;  // converts to the int or size_t that a call takes
};

}  // namespace lockstep::detail::os
