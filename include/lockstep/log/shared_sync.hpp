// shared_sync: what a log asks of a journal that it shares with other logs. log/journal.hpp implements it.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/bytes.hpp"

#include <cstdint>
#include <span>
#include <string>

namespace lockstep {

/// What a log asks of a journal that it shares with other logs. basic_journal implements it.
/// A log makes one call at a time, from its own executor. The arguments stay valid until the call completes.
/// Cancellation: not honoured.
class shared_sync {
 public:
  /// Makes `written` durable, which the caller has just written at `offset` of the file `path`. Until seal() or
  /// release(), the caller writes to no other segment, and does not sync, rename or rewrite this one.
  virtual awaitable<error_code> make_durable(const std::string& path, std::uint64_t offset,
                                             std::span<const bytes_view> written) = 0;
  /// Makes the log in `directory` durable by itself, and voids the journal's copies of its bytes.
  virtual awaitable<error_code> release(const std::string& directory) = 0;

  // --- optional: these let a segment be removed without ever being synced

  /// The log in `directory` will not write to its segment again. It may remove it, but rewrite it only after release().
  virtual awaitable<error_code> seal(const std::string& directory) { return release(directory); }
  /// Whether some bytes of the sealed segment `path` are durable only in the journal.
  virtual awaitable<bool> covers(const std::string& /*path*/) { co_return false; }
  /// The segment `path` is durably removed.
  virtual awaitable<void> forget(const std::string& /*path*/) { co_return; }

 protected:
  ~shared_sync() = default;
};

}  // namespace lockstep
