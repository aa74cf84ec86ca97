// The condition of a sequencer node, from its hard state or from its answer to a takeover.
#pragma once

#include "lockstep/state/detail/condition.hpp"

namespace lockstep::sequencer::detail {

/// @param counts_empty  a node that has never held an order is new. Otherwise it may have lost its disk.
template <class Log>
constexpr replicated::detail::condition condition_of(const Log& log, bool counts_empty) noexcept {
  using replicated::detail::because;
  using replicated::detail::member_is;
  if (log.lost) return {member_is::waiting, because::damaged};
  if (log.accepted == 0 && !counts_empty) return {member_is::waiting, because::empty};
  return {};
}

}  // namespace lockstep::sequencer::detail
