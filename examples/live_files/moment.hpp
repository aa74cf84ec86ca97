// A moment of the history, as users type and read it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace lockstep::live_files {

struct moment {
  std::optional<std::uint64_t> index;  ///< nothing: time_ns decides
  std::uint64_t time_ns = 0;
};

/// "1234", an index; "10m" or "10m ago"; "14:30[:05]", today; "2026-03-01[ 14:30[:05]]", also with T and with Z or an
/// offset. Times are local unless they say otherwise, and include their whole second. @throws invalid_argument.
moment parse_moment(std::string_view text, std::uint64_t now_ns);

/// "2026-03-01 14:30:05", local time.
std::string format_moment(std::uint64_t time_ns);

}  // namespace lockstep::live_files
