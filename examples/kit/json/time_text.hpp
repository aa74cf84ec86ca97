// Durations and dates as text, converted exactly to the unit of a service's field.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace lockstep::ctl {

/// `num` / `den` seconds.
struct time_unit {
  std::uint64_t num = 1;
  std::uint64_t den = 1;

  /// Reads a name from "ns" to "d", or a shape's "1/60s".
  static std::optional<time_unit> parse(std::string_view text);
  /// What follows a count: "ms", or "*1/60s" for a unit without a name.
  [[nodiscard]] std::string suffix() const;

  bool operator==(const time_unit&) const = default;
};

/// A length of time. Unlike the duration of a flag, it may be negative, and has the range and precision of any field.
struct time_span {
  bool is_negative = false;
  std::string digits;
  std::int64_t exponent = 0;  ///< of 10
  time_unit unit;

  /// Reads "1.5s", "-2h", "5*1/60s" or "0".
  static std::optional<time_span> parse(std::string_view text);
  /// The time from 1970 to "2030-01-31T12:00:00.5+01:00", or to the start of "2030-01-31" in UTC. A time of day needs
  /// its zone.
  static std::optional<time_span> parse_date(std::string_view text);

  /// The magnitude in units of `in`. Empty unless it is a whole number of at most 64 bits.
  [[nodiscard]] std::optional<std::uint64_t> exactly(time_unit in) const;
  [[nodiscard]] double roughly(time_unit in) const;
};

}  // namespace lockstep::ctl
