// Verifies records that were read with read_unverified(), and tests a single record for damage.
#pragma once

#include "lockstep/base/errors.hpp"
#include "lockstep/env/unreadable.hpp"
#include "lockstep/log/batch.hpp"
#include "lockstep/log/codec.hpp"

#include <optional>
#include <string>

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
      throw system_error(errc::corrupt, directory + ": record " + std::to_string(next.index));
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

/// Whether a log returns record `index` undamaged, or does not hold it. A damaged predecessor counts too.
template <class Log>
bool is_intact(Log& log, index_t index) {
  if (index <= log.base().index || index > log.acked().index) return true;
  try {
    const std::optional<position> before = log.position_at(index - 1);
    typename Log::read_place place;
    place.next = index;
    const record_batch one = log.read_unverified(place, 1);
    return walk_intact_records(one.bytes(), index, before->chain).sound;
  } catch (const system_error& error) {
    if (!needs_other_copy(error)) throw;
    return false;
  }
}

}  // namespace lockstep::detail
