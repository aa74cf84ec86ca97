// What a member reports about itself and its state machine, however that is replicated.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/member_event.hpp"
#include "lockstep/env/env.hpp"

#include <optional>
#include <stdexcept>
#include <string>

namespace lockstep::replicated {

using lockstep::member_event;

/// How the members of a group compare their results and states; see docs/changing.md.
struct check_options {
  /// A difference is found within two periods. Use the same value on every node. 0: never compare.
  duration period = std::chrono::seconds(10);
  /// A larger state is hashed only by check_state(). So is any state if node_options::snapshot_after_bytes is 0.
  std::uint64_t max_state_bytes = 16U << 20;
  /// Whether a difference stops the node even if no majority shows which member is right. Unset: only in the simulator.
  std::optional<bool> stops_without_majority;
};

/// The state machine cannot apply a committed record: it threw, or the record is of a later version of the program. The
/// node has stopped before that record, and tries it again at each start. A system_error of the machine keeps its
/// code instead.
struct LOCKSTEP_VISIBLE apply_failed : std::runtime_error {
  /// Sets `index` to the record that could not be applied, and what() to `reason`.
  apply_failed(index_t record_index, const std::string& reason) : runtime_error(reason), index(record_index) {}
  index_t index;
};

/// This node's results or state differ from those of a majority. The text says where.
struct LOCKSTEP_VISIBLE state_diverged : std::runtime_error {
  using runtime_error::runtime_error;
};

}  // namespace lockstep::replicated
