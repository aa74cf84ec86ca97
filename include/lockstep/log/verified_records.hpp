// Opening a log verifies only its end. A node verifies the older records when it first uses them.
#pragma once

#include "lockstep/base/errors.hpp"
#include "lockstep/log/batch.hpp"
#include "lockstep/log/codec.hpp"

#include <string>
#include <system_error>

namespace lockstep::detail {

/// Verifies the records of one batch, in order.
class record_verifier {
 public:
  /// @param before    the position before the batch.
  /// @param last_old  the log's last index when it was opened. Later records were verified when they were appended.
  record_verifier(const record_batch& batch, const position& before, index_t last_old) noexcept
      : rest_(batch.bytes()), before_(before), last_old_(last_old) {}

  /// @throws system_error: corrupt, which names the log's `directory` and the record.
  void verify(const record& next, const std::string& directory) {
    record found;
    if (next.index <= last_old_ && log_codec::decode_record(rest_, before_, found) != log_codec::record_verdict::ok) {
      throw std::system_error(errc::corrupt, directory + ": record " + std::to_string(next.index));
    }
    skip(next);
  }

  /// Steps over a record without verifying it.
  void skip(const record& next) noexcept {
    rest_ = rest_.subspan(log_format::record_bytes(next.payload.size()));
    before_ = next.position();
  }

 private:
  bytes_view rest_;
  position before_;
  index_t last_old_;
};

}  // namespace lockstep::detail
