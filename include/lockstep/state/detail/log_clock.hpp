// log_clock: the log time of a member in any way of replication, as entry::time_ns specifies it.
//
// The rule: the clock never shows more than the time of the log's last command, plus the time that has really passed
// since that command was written. So each command that the log takes sets the clock, even back.
//
// A reading that keeps the rule for one log also keeps it for any log that has no later command. A member
// takes the readings of other members, and of its own earlier incarnation, together with the position that they are
// for. That keeps time running in an idle group whose members restart one after the other.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/env/env.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <optional>

namespace lockstep::detail {

/// Except under the sequencer, the payload of a data record is its log time, followed by the command.
inline constexpr std::size_t timestamp_bytes = sizeof(std::uint64_t);

inline std::optional<std::uint64_t> timestamp_of(bytes_view payload) noexcept {
  if (payload.size() < timestamp_bytes) return std::nullopt;
  return load_le<std::uint64_t>(payload.data());
}

template <environment Env>
class log_clock {
 public:
  /// @param has_one_leader_per_epoch  as under Raft. The other engines let a new leader fetch the longest log instead.
  log_clock(Env& env, bool follows_calendar, bool has_one_leader_per_epoch = false)
      : env_(env), has_one_leader_per_epoch_(has_one_leader_per_epoch), may_jump_to_calendar_(follows_calendar) {}

  /// The time of the last command.
  [[nodiscard]] std::uint64_t last_ns() const noexcept { return last_ns_; }
  /// The log time at `now`; 0: it is not known.
  [[nodiscard]] std::uint64_t read(time_point now) const noexcept { return shown_.at(now); }

  /// The log has no command after `index`, and the last one has this time; 0: it is not known.
  void set(index_t index, std::uint64_t time_ns) {
    last_command_ = index;
    last_ns_ = time_ns;
    covered_epoch_ = 0;
    shown_ = {time_ns, env_.now()};
  }
  /// As set(), for a command that has just arrived from the leader.
  void follow(index_t index, std::uint64_t time_ns) {
    set(index, time_ns);
    may_jump_to_calendar_ = false;
  }
  /// The clock has followed all commands of the log, whose last record has this epoch.
  void cover(epoch_t epoch) noexcept { covered_epoch_ = epoch; }
  /// Whether the clock has followed the command at `at`, or a later one.
  [[nodiscard]] bool covers(const position& at) const noexcept {
    return at.epoch <= covered_epoch_ && at.index <= last_command_;
  }
  /// For a command that is being applied. One that is covered would only set the clock back by the time of its commit.
  void follow_applied(const position& at, std::uint64_t time_ns, bool is_replayed) {
    if (!covers(at)) is_replayed ? set(at.index, time_ns) : follow(at.index, time_ns);
  }
  void truncate_after(index_t index) noexcept { last_command_ = std::min(last_command_, index); }
  /// Takes a reading for this log up to `index`. An outdated one is still better than the wall clock.
  void advance(index_t index, std::uint64_t time_ns) {
    const time_point now = env_.now();
    if (index < last_command_ && read(now) != 0) return;
    if (time_ns > read(now)) shown_ = {time_ns, now};
  }

  // --- the readings of other members

  /// Keeps the reading until the log has reached its position.
  void offer(node_id from, const position& last, std::uint64_t time_ns) {
    offers_[from] = {last, {time_ns, env_.now()}};
  }
  [[nodiscard]] bool has_offers() const noexcept { return !offers_.empty(); }
  /// @param end  the clock has followed the log's commands up to here.
  template <class Log>
  void take_offers(Log& log, const position& end) {
    for (auto each = offers_.begin(); each != offers_.end();) {
      const auto& [last, theirs] = each->second;
      if (last.index > end.index) {
        // A longer log of the same leader contains this one, which may become the next leader's before it has grown.
        if (has_one_leader_per_epoch_ && last.epoch == end.epoch) advance(end.index, theirs.at(env_.now()));
        ++each;
        continue;
      }
      if (last.index >= last_command_ && holds(log, last)) advance(last.index, theirs.at(env_.now()));
      each = offers_.erase(each);
    }
  }
  /// Takes the offer of the member whose snapshot has just replaced the log.
  void take_offer_of(node_id sender) {
    const auto found = offers_.find(sender);
    if (found != offers_.end()) advance(found->second.last.index, found->second.theirs.at(env_.now()));
  }

  // --- the leader

  /// The time that this leader would give a record at `now`.
  std::uint64_t time_at(time_point now) {
    if (std::exchange(may_jump_to_calendar_, false) || read(now) == 0) {
      shown_ = {std::max(read(now), static_cast<std::uint64_t>(env_.wall_now().time_since_epoch().count())), now};
    }
    return read(now);
  }

  /// This leader has given its commands up to `index` a result of time_at().
  void note_own(index_t index, std::uint64_t time_ns) noexcept {
    last_command_ = index;
    last_ns_ = time_ns;
  }
  /// Returns the encoded time for this leader's new commands up to `index`.
  std::array<std::byte, timestamp_bytes> stamp(index_t index) {
    note_own(index, time_at(env_.now()));
    std::array<std::byte, timestamp_bytes> encoded;
    store_le(encoded.data(), last_ns_);
    return encoded;
  }

 private:
  struct running_time {
    std::uint64_t time_ns = 0;
    time_point since{};

    [[nodiscard]] std::uint64_t at(time_point now) const noexcept {
      return time_ns == 0 ? 0 : time_ns + static_cast<std::uint64_t>((now - since).count());
    }
  };
  struct offered {
    position last;
    running_time theirs;
  };

  template <class Log>
  static bool holds(Log& log, const position& at) {
    try {
      return at == log.last() || log.position_at(at.index) == at;
    } catch (const system_error&) {  // the readers that need this record report it
      return false;
    }
  }

  Env& env_;
  const bool has_one_leader_per_epoch_;
  bool may_jump_to_calendar_;  // until this process has written or received a command
  index_t last_command_ = 0;
  epoch_t covered_epoch_ = 0;
  std::uint64_t last_ns_ = 0;
  running_time shown_;
  std::map<node_id, offered> offers_;
};

}  // namespace lockstep::detail
