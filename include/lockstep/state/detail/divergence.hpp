// divergence_check: compares a node's results and state with those of the other members. Pure.
//
// Log time is cut into periods. At the end of each, every member makes a *checkpoint*: a hash of that period's results,
// and usually one of its whole state. The log's own times decide where a period ends, so all members choose the same
// record without a message or a record for it. An idle group ends its period by the clock, at its last record.
//
// Members send each other their newest checkpoints in a member_report, which also announces what a member supports.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/quorum/config.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::replicated::detail {

struct checkpoint {
  index_t first = 0;  ///< `results` covers the records from here; 0: none
  index_t last = 0;   ///< the last record that was applied
  std::uint64_t period = 0;
  std::uint64_t format = 0;  ///< hashes of different formats are not compared
  std::uint64_t results = 0;
  std::optional<std::uint64_t> state;
};

/// Encoded by base/values.hpp. A later release adds data to `announcement` or `more`, because unknown fields are
/// invalid.
struct member_report {
  std::uint64_t serial = 0;  ///< rises with each report of a process
  std::string announcement;
  std::uint64_t wants_states_until = 0;  ///< asks for hashes of the state, whatever its size, up to this period
  std::vector<checkpoint> checkpoints;   ///< ascending
  std::string more;  ///< a letter for each ability, then a clock_reading's numbers, each after a space
};

/// A member's log time when it sent its report, and the end of its log. See state/detail/log_clock.hpp.
struct clock_reading {
  position last;
  std::uint64_t time_ns = 0;  ///< 0: there is no reading
};

enum class ability : char { supplies_records = 'r', has_full_priority = 'p', catches_up = 'c', makes_room = 'm' };

/// What a member reports about a disk that is nearly full; see node/space.hpp.
struct room_report {
  static constexpr int ample = 26;
  int level = ample;  ///< its slack, in halves of the margin. Below `ample` it is a capital letter among the abilities
  bool is_making_more = false;

  friend bool operator==(const room_report&, const room_report&) = default;
};

struct divergence {
  enum class whose : std::uint8_t { none, another_node, undecided, this_node };  ///< in rising order of harm
  whose is = whose::none;
  std::string text;
};

/// Thread safety: none.
class divergence_check {
 public:
  divergence_check(node_id self, std::uint64_t period_ns) noexcept : self_(self), period_ns_(period_ns) {}

  // --- this node's records

  /// Whether a record with this log time ends the current period. Then call make_checkpoint() and end_period().
  [[nodiscard]] bool ends_period(std::uint64_t time_ns) const noexcept { return first_ != 0 && time_ns >= end_ns_; }
  void end_period() noexcept { first_ = 0; }
  void add_result(index_t index, std::uint64_t time_ns, std::uint64_t format, std::uint64_t hash) noexcept {
    if (first_ == 0 || format != format_) begin_period(index, time_ns, format);
    results_ = (results_ ^ hash) * 0x9e3779b97f4a7c15U;
    results_ ^= results_ >> 29;
  }
  /// The state was replaced.
  void restart();

  /// Does nothing if there is one at `last` already.
  void make_checkpoint(index_t last, std::uint64_t format);
  void add_state(index_t last, std::uint64_t hash);
  /// Whether the current period is so old, by this log time or by the reports, that the others no longer have it.
  [[nodiscard]] bool is_outdated(std::uint64_t newest_time_ns) const;
  /// Whether another member has a checkpoint at `last`.
  [[nodiscard]] bool is_expected_at(index_t last) const;
  /// Whether found() covers this node's checkpoint at `last`, against those of all connected members.
  [[nodiscard]] bool is_judged_at(index_t last) const;
  /// Whether a member has asked for a hash of the state in the current period.
  [[nodiscard]] bool is_asked() const;
  /// Asks all members for hashes of their states at the next checkpoints.
  void ask_for_states(std::uint64_t newest_time_ns);
  void stop_asking();
  [[nodiscard]] bool is_asking() const noexcept { return own_.wants_states_until != 0; }

  // --- reports

  void announce(std::string what);
  void set_ability(ability own, bool has_it);
  [[nodiscard]] bool has_own_ability(ability wanted) const {
    return own_.more.find(static_cast<char>(wanted)) != std::string::npos;
  }
  /// False unless that node is connected and has reported it.
  [[nodiscard]] bool has_ability(node_id id, ability wanted) const {
    const auto found = others_.find(id);
    return found != others_.end() && found->second.more.find(static_cast<char>(wanted)) != std::string::npos;
  }
  /// @return whether the report has changed.
  bool set_room(room_report own);
  /// Ample, unless that is another node which has reported less.
  [[nodiscard]] room_report room_of(node_id id) const;
  [[nodiscard]] bool is_another_short() const noexcept { return !short_of_room_.empty(); }
  [[nodiscard]] std::uint64_t serial() const noexcept { return own_.serial; }
  [[nodiscard]] byte_buffer encode_report(const clock_reading& clock = {}) const;
  /// @return false if the bytes are no report.
  bool take_report(node_id from, bytes_view bytes);
  [[nodiscard]] clock_reading clock_of(node_id id) const;
  void forget(node_id disconnected);
  /// Null unless that node is connected and has announced something.
  [[nodiscard]] const std::string* announcement_of(node_id id) const;
  /// Rises whenever announcement_of() may have changed.
  [[nodiscard]] std::uint64_t announcements() const noexcept { return announcements_; }

  // --- verdicts

  /// Whether a checkpoint or a report has changed since judge().
  [[nodiscard]] bool must_judge() const noexcept { return must_judge_; }
  const divergence& judge(const configuration& members);
  [[nodiscard]] const divergence& found() const noexcept { return found_; }
  /// The newest record at which all members had the state of this node; 0: none is known.
  [[nodiscard]] index_t equal_at() const noexcept { return equal_at_; }

 private:
  static constexpr std::size_t kept_checkpoints = 4;
  enum class aspect : bool { results, state };

  void begin_period(index_t index, std::uint64_t time_ns, std::uint64_t format) noexcept;
  void note_change() noexcept;
  [[nodiscard]] std::map<std::uint64_t, id_set> hashes_at(const checkpoint& own, aspect of,
                                                          const configuration& members) const;
  [[nodiscard]] divergence judge(const checkpoint& own, aspect of, const configuration& members);

  const node_id self_;
  const std::uint64_t period_ns_;
  index_t first_ = 0;  // of the current period's records that this process has applied; 0: none
  std::uint64_t end_ns_ = 0;
  std::uint64_t format_ = 0;
  std::uint64_t results_ = 0;

  member_report own_;
  std::map<node_id, member_report> others_;  // of the connected nodes
  std::map<node_id, room_report> short_of_room_;
  std::uint64_t announcements_ = 0;
  bool must_judge_ = false;
  divergence found_;
  index_t disputed_ = 0;  // the checkpoint of `found_`, which is kept for as long as a member disputes it
  index_t equal_at_ = 0;
};

}  // namespace lockstep::replicated::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/state/detail/divergence_impl.hpp"
#endif
