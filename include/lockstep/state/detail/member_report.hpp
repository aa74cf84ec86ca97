// member_report: a member's facts in the bytes that Raft sends, and that the other engines sent up to 0.4.0. Pure.
// docs/formats.md has the grammar.
#pragma once

#include "lockstep/state/detail/peer_facts.hpp"

namespace lockstep::replicated::detail {

struct reported_checkpoint {
  index_t first = 0;
  index_t last = 0;
  std::uint64_t period = 0;
  std::uint64_t format = 0;
  std::uint64_t results = 0;
  std::optional<std::uint64_t> state;
};

/// Encoded by base/values.hpp.
struct member_report {
  std::uint64_t serial = 0;
  std::string announcement;
  std::uint64_t wants_states_until = 0;
  std::vector<reported_checkpoint> checkpoints;
  std::string more;  ///< the traits; the room's letters; a clock_reading; the epoch and chain of each checkpoint
};

/// A report gives a disk's slack, with what a snapshot would free, in halves of its margin.
inline constexpr int ample_room_level = 26;

/// The room that a report of this level tells of. Its margin is a guess, unless the disk is the caller's own.
[[nodiscard]] disk_room room_at_level(int level, bool is_making_more, std::int64_t margin);
/// The inverse of room_at_level().
[[nodiscard]] int level_of(const disk_room& room);

/// @param own  its room is a result of room_at_level().
[[nodiscard]] member_report report_of(const member_facts& own, const clock_reading& clock);
/// @param margin  of the receiver's disk.
[[nodiscard]] member_facts facts_in(const member_report& report, std::int64_t margin);

}  // namespace lockstep::replicated::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/state/detail/member_report_impl.hpp"
#endif
