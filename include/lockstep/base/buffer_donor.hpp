// buffer_donor: a reader that can give its buffer away, so that what it has received is kept without a copy. A channel
// gives, and a log takes.
#pragma once

#include "lockstep/base/bytes.hpp"

#include <cstddef>

namespace lockstep {

/// A reader that can give its buffer away, so that a log keeps the received bytes without a copy.
class buffer_donor {
 public:
  /// The size of the buffer that holds the last received bytes. 0: it cannot be given away now.
  [[nodiscard]] virtual std::size_t offered_bytes() const noexcept = 0;
  /// Swaps that buffer with `spare`, which has at least half of offered_bytes(). The received bytes do not move.
  virtual void exchange(byte_buffer& spare) noexcept = 0;

 protected:
  ~buffer_donor() = default;
};

}  // namespace lockstep
