// violation: the result of a checker. Pure.
//
// A test reports the events of a run to a checker, and the checker returns any guarantee that they break. Checkers do
// no I/O, read no clock and keep no globals. Time is any increasing value, such as virtual nanoseconds or an event
// count. Results depend only on the reported events, so a failing seed always fails with the same message. No checker
// is thread-safe.
#pragma once

#include "lockstep/base/ids.hpp"

#include <cstdint>
#include <optional>
#include <string>

namespace lockstep::sim::check {

/// A broken promise as an English sentence that names the operation, or nothing.
using violation = std::optional<std::string>;

/// The time of an event in a run, in any increasing unit.
using moment = std::uint64_t;

namespace detail {

inline std::string text(std::uint64_t number) { return std::to_string(number); }

inline std::string hex(std::uint64_t number) {
  constexpr const char* digits = "0123456789abcdef";
  std::string result(16, '0');
  for (std::size_t i = result.size(); i-- > 0; number >>= 4) result[i] = digits[number & 0xf];
  return result;
}

inline std::string text(const position& at) {
  return "record " + text(at.index) + " (epoch " + text(at.epoch) + ", chain " + hex(at.chain) + ")";
}

inline std::string node(node_id id) { return "node " + text(id); }

}  // namespace detail
}  // namespace lockstep::sim::check
