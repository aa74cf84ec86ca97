// The library's known faults. Ordinary seeds of `lifetime` leave out the step that provokes each. A seed from
// N * 1,000,000,000 on draws the Nth of them too, and tests/scenarios/expected_failures.txt lists seeds that then fail.
#pragma once

#include <cstdint>

namespace lockstep::scenarios::lifetime_scenario {

enum class open_fault : std::uint8_t {
  none,
  running_edit_of_rule,   ///< shipping's members restart with another min_followers while writes go on
  running_edit_of_list,   ///< shipping's members restart with other lists
  hasty_lost_disk,        ///< shipping: the operator does not wait before and after a start on an older or empty disk
  repeated_promotion,     ///< the operator believes the answer of a promotion that is repeated after a restart
  watch_from_stale_read,  ///< with min_followers above 0
};

inline open_fault open_fault_of(std::uint64_t seed) {
  const std::uint64_t number = seed / 1'000'000'000;
  return number > static_cast<std::uint64_t>(open_fault::watch_from_stale_read) ? open_fault::none : open_fault(number);
}

}  // namespace lockstep::scenarios::lifetime_scenario
