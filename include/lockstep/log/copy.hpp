// log_copy: another node's copy of a log, from which damaged records are replaced.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/ids.hpp"

#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep {

/// Another node's copy of a log, from which damaged records are repaired.
///
/// Records are the same bytes on every node, and their chain shows that a copy is the right one. So any node may supply
/// them, and none has to be trusted.
class log_copy {
 public:
  /// @param kept_by  names the other node in messages: "node 2".
  explicit log_copy(std::string kept_by) : owner(std::move(kept_by)) {}
  virtual ~log_copy() = default;

  /// Returns some encoded records that continue `previous`; none if the owner lacks them, or does not answer in time.
  /// Calls do not overlap.
  virtual awaitable<byte_buffer> records_after(position previous) = 0;

  const std::string owner;
};

using log_copies = std::vector<std::shared_ptr<log_copy>>;

}  // namespace lockstep
