// The function bodies of lockstep/state/detail/member_report.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/state/detail/member_report.hpp"

#include <algorithm>
#include <charconv>

namespace lockstep::replicated::detail {

inline constexpr char makes_room_letter = 'm';

// A follower's room begins half a margin before its leader's, so that of equal disks the leader's is full first.
LOCKSTEP_DECL disk_room room_at_level(int level, bool is_making_more, std::int64_t margin) {
  const std::int64_t possible = level == ample_room_level ? disk_room::ample : (level - 1) * (margin / 2);
  if (is_making_more) return {0, std::max<std::int64_t>(possible, 1), 0, margin};
  return {possible, 0, 0, margin};
}

LOCKSTEP_DECL int level_of(const disk_room& room) {
  const std::int64_t level = (room.spare + room.freeable) / (room.margin / 2) + 1;
  return static_cast<int>(std::clamp<std::int64_t>(level, 0, ample_room_level));
}

LOCKSTEP_DECL member_report report_of(const member_facts& own, const clock_reading& clock) {
  member_report made{own.serial, own.announcement, own.wants_states_until, {}, own.traits};
  for (const checkpoint& each : own.checkpoints) {
    made.checkpoints.push_back({each.first, each.last.index, each.period, each.format, each.results, each.state});
  }
  if (const int level = level_of(own.room); level != ample_room_level) made.more += static_cast<char>('A' + level);
  if (own.room.freeable != 0) made.more += makes_room_letter;
  const auto put = [&made](std::initializer_list<std::uint64_t> numbers) {
    for (const std::uint64_t each : numbers) made.more.append(" ").append(std::to_string(each));
  };
  if (clock.time_ns == 0 && own.checkpoints.empty()) return made;
  put({clock.last.epoch, clock.last.index, clock.last.chain, clock.time_ns});
  for (const checkpoint& each : own.checkpoints) put({each.last.epoch, each.last.chain});
  return made;
}

/// Removes the next number from `text`, with what precedes its space. @return 0 if there is none.
inline std::uint64_t take_number(std::string_view& text) {
  const std::size_t space = text.find(' ');
  text.remove_prefix(space == std::string_view::npos ? text.size() : space + 1);
  std::uint64_t number = 0;
  (void)std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

LOCKSTEP_DECL member_facts facts_in(const member_report& report, std::int64_t margin) {
  member_facts found;
  found.serial = report.serial;
  found.announcement = report.announcement;
  found.wants_states_until = report.wants_states_until;
  std::string_view numbers = report.more;
  found.clock = {{take_number(numbers), take_number(numbers), take_number(numbers)}, take_number(numbers)};
  for (const reported_checkpoint& each : report.checkpoints) {
    const position last{take_number(numbers), each.last, take_number(numbers)};
    found.checkpoints.push_back({each.first, last, each.period, each.format, each.results, each.state});
  }
  int level = ample_room_level;
  bool is_making_more = false;
  for (const char each : report.more.substr(0, report.more.find(' '))) {
    if (each >= 'A' && each <= 'Z') {
      level = each - 'A';
    } else if (each == makes_room_letter) {
      is_making_more = true;
    } else {
      found.traits += each;
    }
  }
  found.room = room_at_level(level, is_making_more, margin);
  return found;
}

}  // namespace lockstep::replicated::detail
