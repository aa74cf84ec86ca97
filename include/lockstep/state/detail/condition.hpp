// condition: how far a member's files can be trusted, and what it may therefore do. Each engine derives it from its
// files, in one function named condition_of(), and asks this table.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

namespace lockstep::replicated::detail {

enum class member_is : std::uint8_t {
  whole,        ///< it has all that it has told others
  catching_up,  ///< likewise, but it lags
  waiting,      ///< it may lack records that it has acknowledged, until a leader has sent them
  copying,      ///< it repairs its log from its damaged files and from other members, without a leader
};

/// Why a member waits or copies.
enum class because : std::uint8_t { nothing, damaged, empty, removed };

enum class right : std::uint8_t {
  follow,        ///< take a leader's records, and change its own files for them
  count,         ///< take part in the choice of a leader, and vouch for its log to a damaged member
  be_relied_on,  ///< have a change of the members, or of the leader, depend on it
};

struct condition {
  member_is is = member_is::whole;
  because why = because::nothing;

  [[nodiscard]] constexpr bool may(right wanted) const noexcept {
    constexpr std::array<std::array<bool, 3>, 4> table{{
        // follow, count, be relied on
        {true, true, true},     // whole
        {true, true, false},    // catching up
        {true, false, false},   // waiting
        {false, false, false},  // copying
    }};
    return table[static_cast<std::size_t>(is)][static_cast<std::size_t>(wanted)];
  }
  [[nodiscard]] constexpr bool has_lost_records() const noexcept { return why == because::damaged; }
};

}  // namespace lockstep::replicated::detail
