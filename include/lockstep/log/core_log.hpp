// core_log: the read-only view of a log that the pure cores of Raft and the sequencer need.
#pragma once

#include "lockstep/base/ids.hpp"

#include <concepts>
#include <optional>

namespace lockstep {

/// basic_append_log models this concept. Only the driver changes the log, and only as the core's effects direct.
template <class L>
concept core_log = requires(L& log, index_t index) {
  { log.base() } -> std::convertible_to<position>;                      // the position before the first record
  { log.last() } -> std::convertible_to<position>;                      // the last staged record
  { log.acked() } -> std::convertible_to<position>;                     // the last durable one, per the sync policy
  { log.position_at(index) } -> std::same_as<std::optional<position>>;  // for an index in [base, last]
};

}  // namespace lockstep
